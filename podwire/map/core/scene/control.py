"""Draws how the nodes of a flat cluster learn about each other, in the control lanes.

The drawing depends on the pod network's protocol:

* Sessions between pairs of nodes (BGP, Weave's mesh) are one curve each, if there is only one row.
* Everything else is a *rail* that joins all participants: leases and watches, where the rail leads
  to etcd, the members of a gossip protocol, and sessions in a cluster with several rows.

One label summarizes the protocol, and a mark shows where sessions are down.  ``fabric.sessions``
uses the public functions for routed clusters.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.obstacle import sides
from podwire.emulator.base.text.phrases import counted
from podwire.map.core.element import Element, element
from podwire.map.core.scene.geometry import arc, rounded, vertical
from podwire.map.core.scene.places import LEFT
from podwire.map.core.scene.shapes import between, path
from podwire.map.core.scene.space import Drawing, spots_on
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session
    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.places import Layout

# The protocols of sessions with servers, which are marked when they fail.
SERVER_PROTOCOLS: Final = ("API", "etcd")
# The protocols through which nodes learn about each other from etcd.
_ETCD_PROTOCOLS: Final = ("lease", "etcd")
# A protocol whose peers have these states keeps a list of members, not sessions.
_MEMBER_STATES: Final = frozenset(("alive", "suspect", "failed"))
# How far the summary may move from its preferred place.
_SUMMARY_REACH: Final = 200
# The summary of a mesh is no further left than this, so that it stays within the picture.
_MESH_SUMMARY_X: Final = LEFT + 72
_MIN_CURVE_DEPTH: Final = 6
# After a quarter of its parameter, an ``arc`` has covered these shares of its width and its depth.
_QUARTER_WIDTH: Final = 0.156
_QUARTER_DEPTH: Final = 0.75
# The distance of a mark from the port of its card.
_MARK_OFFSET: Final = 9


class SessionEnd(NamedTuple):
    """A session as one of its two machines reports it."""

    machine: str
    session: Session

    @property
    def protocol(self) -> str:
        return self.session["protocol"]

    @property
    def peer(self) -> str:
        """The name of the other machine, or "" if it is not one of the cluster's."""
        return self.session["peer"]

    @property
    def is_up(self) -> bool:
        return self.session["up"]


def session_ends(evidence: Evidence) -> list[SessionEnd]:
    """Return the sessions that all machines report."""
    ends = []
    for name, node in evidence.nodes.items():
        for session in node["sessions"]:
            ends.append(SessionEnd(name, session))
    return ends


def failed_last(ends: Iterable[SessionEnd]) -> list[SessionEnd]:
    """Sort sessions so that those that are down replace, or are drawn over, those that are up."""
    return sorted(ends, key=lambda end: not end.is_up)


def protocols(evidence: Evidence) -> list[str]:
    """Return the protocols in use that can be drawn; those between nodes come first."""
    used: set[str] = set()
    for node in evidence.nodes.values():
        used.update(node["session_counts"])
    between_nodes = sorted(used.difference(SERVER_PROTOCOLS, _ETCD_PROTOCOLS, ["BFD"]))
    return between_nodes + [protocol for protocol in _ETCD_PROTOCOLS if protocol in used]


def control(evidence: Evidence, layout: Layout) -> Drawing:
    """Draw the first of a flat cluster's ``protocols``, and its failed sessions with servers."""
    in_use = protocols(evidence)
    protocol = in_use[0] if in_use else ""
    ends = []
    for end in session_ends(evidence):
        if end.protocol == protocol or (end.protocol in SERVER_PROTOCOLS and not end.is_up):
            ends.append(end)
    if not protocol:
        return Drawing(labels=list(failure_marks(ends, layout)))

    is_pairwise = protocol not in _ETCD_PROTOCOLS and not _has_members(protocol, ends)
    if is_pairwise and layout.is_detailed:
        lines, spots = _as_curves(protocol, ends, layout)
        # A curve carries its own mark.
        to_mark = [end for end in ends if end.protocol != protocol or not end.peer]
    else:
        lines, spots = _as_rail(protocol, ends, layout)
        to_mark = ends
    if protocol == "mesh":
        spots = spots[:1]
    text = summary(protocol, ends, evidence)
    label = layout.space.pill(text, spots, style="control", reach=_SUMMARY_REACH)
    return Drawing(lines, [label, *_bgp_roles(ends, layout), *failure_marks(to_mark, layout)])


def _summary_spots(x: float, y: float) -> list[Point]:
    """Return the places for the summary: a point, and three on either side of it."""
    return spots_on([(x - _SUMMARY_REACH, y), (x + _SUMMARY_REACH, y)])[:7]


def _as_curves(
    protocol: str, ends: Sequence[SessionEnd], layout: Layout
) -> tuple[list[Element | None], list[Point]]:
    """Return a curve for each session of a protocol, and the places for its summary."""
    lanes = layout.lanes[-1]
    lines = list(curves([end for end in ends if end.protocol == protocol], layout))
    if protocol != "mesh":
        # Below the lowest point of the longest curve, which is left of the middle.
        return lines, _summary_spots(layout.width / 2 - 80, lanes.control + 10)
    # A mesh's tunnels take the middle, so its summary hangs on a line from the first card.
    port = layout.port(lanes.row.keys[0], "daemon")
    lines.append(path(vertical(port, lanes.tunnel), "session thin"))
    return lines, _summary_spots(max(_MESH_SUMMARY_X, port[0]), lanes.tunnel)


def _as_rail(
    protocol: str, ends: Sequence[SessionEnd], layout: Layout
) -> tuple[list[Element | None], list[Point]]:
    """Return the lines that join all cards with a protocol, and the places for its summary."""
    cards = {layout.card(end.machine) for end in ends if end.protocol == protocol}
    style = "session members" if _has_members(protocol, ends) else f"session {protocol.lower()}"
    lines: list[Element | None] = []
    if layout.is_detailed:
        lines.append(path(_rail_of_one_row(cards, layout), style))
    else:
        lines.append(path(_rails_of_rows(cards, layout), f"{style} thin"))
    x, y = layout.width / 2, layout.lanes[-1].control
    etcd = layout.card("etcd")
    if etcd and protocol in _ETCD_PROTOCOLS:
        x, etcd_y = layout.port(etcd, "daemon")
        lines.append(path(vertical((x, y), etcd_y), f"session {protocol.lower()}"))
    return lines, _summary_spots(x, y)


def _rail_of_one_row(cards: Container[str], layout: Layout) -> str:
    """Return the path data of a U from the first card to the last, and of the others' branches."""
    lanes = layout.lanes[0]
    ports = [layout.port(card, "daemon") for card in lanes.row.keys if card in cards]
    if not ports:
        return ""
    first, last, y = ports[0], ports[-1], lanes.control
    data = rounded([first, (first[0], y), (last[0], y), last], radius=16)
    for port in ports[1:-1]:
        data += vertical(port, y)
    return data


def _rails_of_rows(cards: Container[str], layout: Layout) -> str:
    """Return the path data of a rail below each row to the spine, and of the cards' branches."""
    spine_end = layout.control_spine, layout.lanes[-1].control
    data = ""
    for lanes in layout.lanes:
        y = lanes.control
        ports = [layout.port(card, "daemon") for card in lanes.row.keys if card in cards]
        start_x = ports[0][0] if ports else LEFT
        data += rounded([(start_x, y), (layout.control_spine, y), spine_end], radius=6)
        for port in ports:
            data += vertical(port, y)
    return data


def curves(ends: Iterable[SessionEnd], layout: Layout) -> Iterator[Element | None]:
    """Yield a curve for each session in the first row, and a mark for each one that is down."""
    # A session that is down at either end is down.
    sessions: dict[frozenset[str], Session] = {}
    for end in failed_last(ends):
        sessions[frozenset((layout.card(end.machine), layout.card(end.peer)))] = end.session
    lanes = layout.lanes[0]
    cards = [*lanes.row.keys, *layout.servers]
    longest_span = max(1, len(lanes.row.keys) - 1)
    depth_range = lanes.control - lanes.bottom + 4
    for (index, one), (other_index, other) in itertools.combinations(enumerate(cards), 2):
        session = sessions.get(frozenset((one, other)))
        if session:
            # A longer curve hangs lower, so that it passes below the shorter ones.
            span = other_index - index
            depth = _MIN_CURVE_DEPTH + depth_range * min(1, span / longest_span)
            yield from _curve(session, one, other, depth, layout)


def _curve(
    session: Session, one: str, other: str, depth: float, layout: Layout
) -> Iterator[Element | None]:
    """Yield the curve between two cards, or a routed line to a server, and its mark if any."""
    if other in layout.servers and (corners := layout.connect(one, other)):
        data, mark_spot = rounded(corners), corners[1]
    else:
        (x1, y1), (x2, y2) = layout.port(one, "daemon"), layout.port(other, "daemon")
        data = arc((x1, y1), (x2, y2), depth)
        mark_spot = x1 + (x2 - x1) * _QUARTER_WIDTH, y1 + depth * _QUARTER_DEPTH
    style = f"session {session['protocol'].lower()}"
    title = element("title", f"{session['protocol']}: {session['state']}")
    if session["up"]:
        yield between(element("path", title, d=data, class_=style), one, other)
    else:
        yield between(element("path", title, d=data, class_=f"{style} down"), one, other)
        yield layout.space.break_mark(mark_spot)


def _has_members(protocol: str, ends: Iterable[SessionEnd]) -> bool:
    """Return whether a protocol keeps a list of members, as gossip does, and not sessions."""
    if protocol == "mesh":
        return False
    return any(end.protocol == protocol and end.session["state"] in _MEMBER_STATES for end in ends)


def summary(protocol: str, ends: Sequence[SessionEnd], evidence: Evidence) -> str:
    """Describe the state of a protocol in the whole cluster, as in "3 subnet leases in etcd"."""
    # A machine lists only some of its sessions, but counts all of them.
    up_counts, totals = [], []
    for node in evidence.nodes.values():
        if counts := node["session_counts"].get(protocol):
            up, total = counts
            up_counts.append(up)
            totals.append(total)
    if _has_members(protocol, ends):
        # The largest membership that any node sees, including itself.
        alive = 1 + max(up_counts, default=0)
        members = 1 + max(totals, default=0)
        return f"{protocol} · {alive} of {counted(members, 'member')} alive"
    if protocol == "etcd":
        return f"{counted(len(totals), 'node')} watching etcd"
    if protocol == "lease":
        return f"{counted(max(up_counts), 'subnet lease')} in etcd"

    # The sums count a session twice if both its ends respond.  Count the others twice too.
    ends_up, all_ends = sum(up_counts), sum(totals)
    for end in ends:
        if end.protocol == protocol and end.peer not in evidence.nodes:
            all_ends += 1
            if end.is_up:
                ends_up += 1
    noun = "connection" if protocol == "mesh" else "session"
    state = f"{ends_up // 2} of {counted((all_ends + 1) // 2, noun)} up"
    return join_present(" · ", protocol, _autonomous_systems(ends), state)


def _autonomous_systems(ends: Iterable[SessionEnd]) -> str:
    """Name the one AS of all sessions, or count their ASes; "" without BGP."""
    numbers = {end.session["local_as"] for end in ends if "local_as" in end.session}
    if not numbers:
        return ""
    if len(numbers) == 1:
        return f"AS {numbers.pop()}"
    return f"{len(numbers)} ASes"


def _bgp_roles(ends: Iterable[SessionEnd], layout: Layout) -> Iterator[Element | None]:
    """Label the route reflectors, and in a single row the nodes' AS numbers if they differ."""
    as_numbers = {}
    reflectors = set()
    for machine, session in ends:
        if "local_as" in session:
            as_numbers[layout.card(machine)] = session["local_as"]
        if session.get("is_reflector"):
            reflectors.add(layout.card(machine))
    shows_numbers = layout.is_detailed and len(set(as_numbers.values())) > 1
    # The offset of a label from its card's port.
    dx, dy = (10, 14) if layout.is_detailed else (20, 9)
    for card, number in as_numbers.items():
        facts = []
        if shows_numbers:
            facts.append(f"AS {number}")
        if card in reflectors:
            facts.append("reflector")
        if facts and card:
            x, y = layout.port(card, "daemon")
            yield layout.space.pill(
                " · ".join(facts), [(x + dx, y + dy)], style="control", reach=30
            )


def failure_marks(ends: Iterable[SessionEnd], layout: Layout) -> Iterator[Element | None]:
    """Mark a few machines that explain all failed sessions: one node against 29 is one mark."""
    marked = set()
    failed_pairs = []
    for end in ends:
        if end.is_up:
            continue
        if end.peer in ("", end.machine):
            marked.add(end.machine)
        else:
            failed_pairs.append((end.machine, end.peer))
    for near, far in sides(failed_pairs):
        if len(near) == len(far):
            marked |= near | far
        else:
            marked |= min(near, far, key=len)
    for card in sorted(set(map(layout.card, marked)) - {""}):
        x, y = layout.port(card, "daemon")
        # A server's ports are on its upper edge.
        offset = -_MARK_OFFSET if card in layout.servers else _MARK_OFFSET
        yield layout.space.break_mark((x, y + offset))
