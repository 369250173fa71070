"""The lines about BGP in ``podwire status``."""

from __future__ import annotations

from typing import Any

from podwire.cli.lifecycle.bgp_sessions import MAX_LINES, bgp_lines
from podwire.emulator.host.control.wants import session


def node(name: str, peer: str, state: str = "Established", **more: Any) -> Any:
    end = session("bird", "BGP", "10.0.0.1", state, up=state == "Established", peer=peer, **more)
    return {"name": name, "bgp_sessions": [end]}


def test_a_session_between_two_nodes_counts_once() -> None:
    assert bgp_lines([node("a", "b"), node("b", "a")]) == ["BGP sessions: 1 of 1 established"]
    assert bgp_lines([{"name": "a"}]) == []


def test_a_session_is_down_if_either_side_is() -> None:
    down = node("b", "a", "Idle", error="Hold timer expired", timer=("BGP error wait", 12))
    assert bgp_lines([node("a", "b"), down]) == [
        "BGP sessions: 0 of 1 established",
        "  b to a (10.0.0.1): Idle, Hold timer expired; BGP error wait expires in 12 s",
    ]


def test_many_failed_sessions_are_summarized() -> None:
    lines = bgp_lines([node(f"n{number}", "a", "Active") for number in range(MAX_LINES + 3)])
    assert lines[MAX_LINES + 1 :] == ["  and 3 more (podwire status -o json)"]
