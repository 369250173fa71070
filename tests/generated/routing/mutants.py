"""Defects that tests plant in gossip's routing, to show that the judge detects them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links.accusations import Accusations
from podwire.agents.gossip.core.links.monitor import LinkMonitor
from podwire.agents.gossip.core.links.queues import Queue
from podwire.agents.gossip.core.links.sizes import SizeMonitor

if TYPE_CHECKING:
    import pytest


def delay_failover(patch: pytest.MonkeyPatch) -> None:
    """Treat the silence of a relay like that of any neighbor, which waits for SWIM's verdict."""
    patch.setattr(LinkMonitor, "_is_urgent", lambda *_: False)
    patch.setattr(Accusations, "links_reported", lambda *_: None)


def ignore_black_holes(patch: pytest.MonkeyPatch) -> None:
    """Never test a link with full-sized packets."""
    patch.setattr(SizeMonitor, "neighbor_is_unbalanced", lambda *_: None)


def forget_queues(patch: pytest.MonkeyPatch) -> None:
    """Let a link attract traffic again as soon as its queue has drained."""
    patch.setattr(Queue, "applied_to", lambda queue, cost, **_: cost)
