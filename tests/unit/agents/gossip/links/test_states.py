"""What holds for a link's state after any sequence of events."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.gossip.core.links.states import ADVERTISED, Event, LinkStates, State

EVENTS = st.lists(st.sampled_from(Event))


def after(events: list[Event], state: State = State.UP) -> LinkStates:
    states = LinkStates()
    states[2] = state
    for event in events:
        states.apply(2, event)
    return states


def since_last(kinds: set[Event], events: list[Event]) -> list[Event]:
    last = max((index for index, event in enumerate(events) if event in kinds), default=-1)
    return events[last + 1 :]


@given(EVENTS)
def test_a_link_is_down_from_a_verdict_to_the_next_answer(events: list[Event]) -> None:
    assert (2 in after(events).down) == (Event.VERDICT in since_last({Event.ANSWER}, events))


@given(EVENTS)
def test_a_link_that_is_down_is_advertised_for_a_reason_in_any_order(events: list[Event]) -> None:
    states, reasons = after(events), since_last({Event.ANSWER, Event.DEATH}, events)
    has_reason = Event.URGENCY in reasons or Event.SIGN_OF_LIFE in reasons
    assert states.peers_in(*ADVERTISED) == (states.down if has_reason else set())
    assert (states[2] in (State.VOUCHED, State.CONFIRMED)) == (Event.SIGN_OF_LIFE in reasons)


@given(EVENTS)
def test_a_missing_link_stays_missing(events: list[Event]) -> None:
    states = after(events, State.MISSING)
    assert (states[2], states.down) == (State.MISSING, {2})
