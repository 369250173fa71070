"""The BGP sessions that ``podwire status`` shows."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.storage_health import RESPONSE_TIMEOUT_S
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.notices import format_time
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.host.control.supervisor_messages import ComponentStatus

# One failed node of a large mesh takes a session from each of the others.
MAX_LINES: Final = 20


async def add_bgp_sessions(nodes: Iterable[ComponentStatus]) -> None:
    """Give each responding node or router that has a BGP speaker its ``bgp_sessions``."""
    speakers = (node for node in nodes if "bgp" in node or node.get("bird_ctl"))
    await asyncio.gather(*(_add(node) for node in speakers if node.get("responding", True)))


async def _add(node: ComponentStatus) -> None:
    # The node may have stopped since its health check.
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S), NodeClient(node["control"]) as client:
            sessions = await client.sessions()
            node["bgp_sessions"] = [each for each in sessions if each["protocol"] == "BGP"]


def bgp_lines(nodes: Iterable[ComponentStatus]) -> list[str]:
    """A summary, then the sessions that are down; one between two nodes counts once per family."""
    # The end that is not established, if there is one.
    ends: dict[tuple[frozenset[str], bool], tuple[str, Session]] = {}
    for node in nodes:
        for each in node.get("bgp_sessions", ()):
            pair = (
                frozenset((node["name"], each["peer"] or each["address"])),
                ":" in each["address"],
            )
            known = ends.get(pair)
            if known is None or (not each["up"] and (known[1]["up"] or not known[1]["error"])):
                ends[pair] = (node["name"], each)
    if not ends:
        return []
    down = [_describe(name, each) for name, each in ends.values() if not each["up"]]
    lines = [f"BGP sessions: {len(ends) - len(down)} of {len(ends)} established", *down[:MAX_LINES]]
    if len(down) > MAX_LINES:
        lines.append(f"  and {len(down) - MAX_LINES} more ({suggest('status', '-o', 'json')})")
    return lines


def router_lines(routers: Iterable[ComponentStatus]) -> list[str]:
    """Describe each router: its AS, and how many of its sessions are established."""
    lines = []
    for router in routers:
        sessions = router.get("bgp_sessions")
        if not router.get("bird_ctl"):
            state = "no BGP speaker (bgp: false)"
        elif sessions is None:
            state = "not responding"
        else:
            up = sum(each["up"] for each in sessions)
            state = f"{up} of {len(sessions)} BGP sessions established"
        lines.append(f"router {router['name']}: AS {router['as']}, {state}")
    return lines


def _describe(node: str, session: Session) -> str:
    peer = f"{session['peer']} ({session['address']})" if session["peer"] else session["address"]
    text = f"  {node} to {peer}: {session['state']}"
    if session["error"]:
        text += f", {session['error']}"
    if session["timer"]:
        text += f"; {session['timer']} expires in {format_time(session['expires_in_s'])}"
    return text
