"""The first machine waits only briefly, and only for members that have not linked yet."""

from __future__ import annotations

import logging
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from podwire.cluster.multihost.first import shutdown
from podwire.cluster.multihost.sharing.peers import Peers

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


async def test_only_a_member_that_never_linked_delays_the_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(shutdown, "RECONNECT_GRACE_S", 0.01)
    monkeypatch.setattr(shutdown, "supervisor_socket", lambda _, name: tmp_path / name)
    members = [SimpleNamespace(name=name, is_first=name == "a") for name in ("a", "lost", "absent")]
    plan: Any = SimpleNamespace(member=members[0], roster=SimpleNamespace(members=members))
    peers = Peers(lambda: plan, lambda: None)
    for route in ("direct", "down"):
        links: Any = [{"machine": "lost", "route": route}, {"machine": "absent", "route": "down"}]
        peers.set_links(links)
    with caplog.at_level(logging.INFO):
        await shutdown.end_members(plan, peers, logging.getLogger("test"))
    assert caplog.messages == [
        "waiting for machine absent to reconnect",
        "machine absent has not reconnected; if it is running, stop it there",
    ]
