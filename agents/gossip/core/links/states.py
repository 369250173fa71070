"""The state of each of a node's links, which decides whether the node advertises it as down.

A link is also silent when its peer has died, which SWIM tells everyone with one message.  A report
from each neighbor would only repeat that.  So a link that goes down is advertised only for a
reason, and that reason can arrive before the verdict or after it::

                      before the verdict        after it
    no reason         UP                        WITHHELD
    urgency           NEEDED                    URGENT
    a sign of life    VOUCHED                   CONFIRMED
"""

from __future__ import annotations

import enum
from typing import Final


class State(enum.Enum):
    """What a node knows about one link; see the table above."""

    UP = enum.auto()
    NEEDED = enum.auto()
    VOUCHED = enum.auto()
    WITHHELD = enum.auto()
    URGENT = enum.auto()
    CONFIRMED = enum.auto()
    # The topology lacks the link, so it is advertised as down without any ping.
    MISSING = enum.auto()


class Event(enum.Enum):
    """What changes the state of a link."""

    # The link works: an ack has arrived, and enough of them if the link was down.
    ANSWER = enum.auto()
    # The link's pings have timed out.
    VERDICT = enum.auto()
    # Packets need another path, even if the peer has died.
    URGENCY = enum.auto()
    # The peer runs, or so many links are silent that deaths do not explain it.
    SIGN_OF_LIFE = enum.auto()
    # SWIM has declared the peer failed before the link was advertised.
    DEATH = enum.auto()


# An event that is not listed leaves the state as it is.
TRANSITIONS: Final = {
    State.UP: {
        Event.VERDICT: State.WITHHELD,
        Event.URGENCY: State.NEEDED,
        Event.SIGN_OF_LIFE: State.VOUCHED,
    },
    State.NEEDED: {
        Event.ANSWER: State.UP,
        Event.VERDICT: State.URGENT,
        Event.SIGN_OF_LIFE: State.VOUCHED,
        Event.DEATH: State.UP,
    },
    State.VOUCHED: {Event.ANSWER: State.UP, Event.VERDICT: State.CONFIRMED, Event.DEATH: State.UP},
    State.WITHHELD: {
        Event.ANSWER: State.UP,
        Event.URGENCY: State.URGENT,
        Event.SIGN_OF_LIFE: State.CONFIRMED,
    },
    State.URGENT: {
        Event.ANSWER: State.UP,
        Event.SIGN_OF_LIFE: State.CONFIRMED,
        Event.DEATH: State.WITHHELD,
    },
    State.CONFIRMED: {Event.ANSWER: State.UP, Event.DEATH: State.WITHHELD},
    State.MISSING: {},
}
ADVERTISED: Final = (State.URGENT, State.CONFIRMED, State.MISSING)
DOWN: Final = (State.WITHHELD, *ADVERTISED)


class LinkStates:
    """The states by the peer's address; ``down`` is an index of the peers in a ``DOWN`` state."""

    def __init__(self) -> None:
        self.down: set[int] = set()
        self._states: dict[int, State] = {}

    def __getitem__(self, address: int) -> State:
        return self._states.get(address, State.UP)

    def __setitem__(self, address: int, state: State) -> None:
        self.down.discard(address)
        self._states.pop(address, None)
        if state in DOWN:
            self.down.add(address)
        if state is not State.UP:
            self._states[address] = state

    def apply(self, address: int, event: Event) -> None:
        """Make the transition for an event."""
        if state := TRANSITIONS[self[address]].get(event):
            self[address] = state

    def peers_in(self, *states: State) -> set[int]:
        """Return the peers whose links are in one of some states other than ``UP``."""
        return {address for address, state in self._states.items() if state in states}
