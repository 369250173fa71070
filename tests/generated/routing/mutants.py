"""Defects that tests plant in gossip's routing, to show that the judge detects them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links import estimator, sizes
from podwire.agents.gossip.core.links.accusations import Accusations
from podwire.agents.gossip.core.links.sizes import SizeMonitor
from podwire.agents.gossip.core.links.states import TRANSITIONS, Event, State

if TYPE_CHECKING:
    import pytest


def delay_failover(patch: pytest.MonkeyPatch) -> None:
    """Treat the silence of a relay like that of any neighbor, which waits for SWIM's verdict."""
    for state in (State.UP, State.WITHHELD):
        patch.delitem(TRANSITIONS[state], Event.URGENCY)
    patch.setattr(Accusations, "links_reported", lambda *_: None)


def ignore_black_holes(patch: pytest.MonkeyPatch) -> None:
    """Never test a link with full-sized packets."""
    patch.setattr(SizeMonitor, "responses_are_missing", lambda *_, **__: None)


def forget_queues(patch: pytest.MonkeyPatch) -> None:
    """Let a link attract traffic again as soon as its queue has drained."""
    patch.setattr(estimator, "HOLD_S", 0.0)


def hurry_size_tests(patch: pytest.MonkeyPatch) -> None:
    """Send full-sized pings beside a one-way flow every 2 s, however narrow its link."""
    patch.setattr(sizes, "ROUTINE_PAUSE_S", 0.0)
    patch.setattr(sizes, "MAX_SIZE_PAUSE_S", 0.0)
