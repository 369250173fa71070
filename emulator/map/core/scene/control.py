"""Draws how nodes learn about each other: leases, BGP sessions, gossip or a mesh."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.diagnosis.core.obstacle import sides
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene.arrangement import LEFT, RIGHT
from podwire.emulator.map.core.scene.geometry import arc, rounded
from podwire.emulator.map.core.scene.shapes import path
from podwire.emulator.map.core.scene.space import spots_on

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.space import Drawn

# Sessions with servers, which are marked when they fail.
SERVERS: Final = ("API", "etcd")
# The protocols through which nodes learn about each other from etcd.
_STORED: Final = ("lease", "etcd")
# A protocol whose peers have these states keeps a list of members, not sessions.
_MEMBER_STATES: Final = frozenset(("alive", "suspect", "failed"))


def sessions_of(evidence: Evidence) -> list[tuple[str, Session]]:
    """Return all sessions, each with the name of the machine that reports it."""
    return [(name, each) for name, node in evidence.nodes.items() for each in node["sessions"]]


def protocols(evidence: Evidence) -> list[str]:
    """Return the protocols that can be drawn; those between nodes come first."""
    used = {each for node in evidence.nodes.values() for each in node["session_counts"]}
    direct = sorted(used.difference(SERVERS, _STORED, ["BFD"]))
    return [each for each in (*direct, *_STORED) if each in used]


def control(evidence: Evidence, layout: Layout) -> tuple[Drawn, Drawn]:
    """Return the lines of the control plane, and the labels and marks that lie on top."""
    protocol = next(iter(protocols(evidence)), "")
    sessions = [
        (name, each)
        for name, each in sessions_of(evidence)
        if each["protocol"] == protocol or (each["protocol"] in SERVERS and not each["up"])
    ]
    if not protocol:
        return [], [*broken(sessions, layout)]
    cards = {layout.card(name) for name, each in sessions if each["protocol"] == protocol}
    lanes = layout.lanes[-1]
    x, y = layout.width / 2, lanes.control
    lines: Drawn = []
    marked = sessions
    has_members = _has_members(protocol, sessions)
    if protocol not in _STORED and layout.is_detailed and not has_members:
        lines += pairs([each for each in sessions if each[1]["protocol"] == protocol], layout)
        marked = [
            each for each in sessions if each[1]["protocol"] != protocol or not each[1]["peer"]
        ]
        x, y = x - 80, y + 10
        if protocol == "mesh":
            # The tunnels take the middle.
            (start, top), x, y = layout.port(lanes.row.keys[0], "daemon"), LEFT + 72, lanes.tunnel
            x = max(x, start)
            lines.append(path(f"M{start:.1f} {top:.1f}V{y:.1f}", "session thin"))
    else:
        lines.append(_rails(cards, layout, "members" if has_members else protocol))
    if protocol in _STORED and (etcd := layout.card("etcd")):
        end = layout.port(etcd, "daemon")
        lines.append(path(f"M{end[0]:.1f} {y:.1f}V{end[1]:.1f}", f"session {protocol.lower()}"))
        x = end[0]
    spots = spots_on([(x - 200, y), (x + 200, y)])[: 1 if protocol == "mesh" else 7]
    label = layout.space.pill(summary(protocol, sessions, evidence), spots, "control", 200)
    return lines, [label, *_roles(sessions, layout), *broken(marked, layout)]


def _has_members(protocol: str, sessions: list[tuple[str, Session]]) -> bool:
    states = (each["state"] for _, each in sessions if each["protocol"] == protocol)
    return protocol != "mesh" and not _MEMBER_STATES.isdisjoint(states)


def _members(protocol: str, evidence: Evidence) -> str:
    """Describe the largest membership that any node sees, including itself."""
    counts = [each["session_counts"].get(protocol, [0, 0]) for each in evidence.nodes.values()]
    alive = 1 + max(up for up, _ in counts)
    members = 1 + max(total for _, total in counts)
    return f"{protocol} · {alive} of {counted(members, 'member')} alive"


def summary(protocol: str, sessions: list[tuple[str, Session]], evidence: Evidence) -> str:
    """Describe the state of a protocol in the whole cluster."""
    if _has_members(protocol, sessions):
        return _members(protocol, evidence)
    counts = [each["session_counts"].get(protocol) for each in evidence.nodes.values()]
    known = [each for each in counts if each]
    if protocol == "etcd":
        return f"{counted(len(known), 'node')} watching etcd"
    if protocol == "lease":
        return f"{counted(max(each[0] for each in known), 'subnet lease')} in etcd"
    # Both ends report a session between two nodes that respond.
    single = [
        each
        for _, each in sessions
        if each["protocol"] == protocol and each["peer"] not in evidence.nodes
    ]
    up = (sum(each[0] for each in known) + sum(each["up"] for each in single)) // 2
    total = (sum(each[1] for each in known) + len(single) + 1) // 2
    numbers = sorted({each["local_as"] for _, each in sessions if "local_as" in each})
    systems = f"{len(numbers)} ASes" if numbers[1:] else "".join(f"AS {each}" for each in numbers)
    noun = "connection" if protocol == "mesh" else "session"
    facts = (protocol, systems, f"{up} of {counted(total, noun)} up")
    return " · ".join(filter(None, facts))


def _roles(sessions: list[tuple[str, Session]], layout: Layout) -> Iterator[Element | None]:
    """Label the route reflectors, and the AS numbers of few nodes if they differ."""
    numbers = {layout.card(name): each["local_as"] for name, each in sessions if "local_as" in each}
    reflectors = {layout.card(name) for name, each in sessions if each.get("is_reflector")}
    shows_numbers = layout.is_detailed and len(set(numbers.values())) > 1
    for card, number in numbers.items():
        facts = [f"AS {number}"] if shows_numbers else []
        if card in reflectors:
            facts.append("reflector")
        if facts and card:
            x, y = layout.port(card, "daemon")
            center = (x + 10, y + 14) if layout.is_detailed else (x + 20, y + 9)
            yield layout.space.pill(" · ".join(facts), [center], "control", 30)


def pairs(sessions: list[tuple[str, Session]], layout: Layout) -> Iterator[Element | None]:
    """Yield a curve for each session; one that is down at either end is down."""
    found: dict[frozenset[str], Session] = {}
    for name, each in sorted(sessions, key=lambda each: not each[1]["up"]):
        found[frozenset((layout.card(name), layout.card(each["peer"])))] = each
    lanes = layout.lanes[0]
    cards, most = [*lanes.row.keys, *layout.servers], lanes.control - lanes.bottom + 4
    for (first, one), (second, other) in itertools.combinations(enumerate(cards), 2):
        if session := found.get(frozenset((one, other))):
            depth = 6 + most * min(1, (second - first) / max(1, len(lanes.row.keys) - 1))
            start, end = layout.port(one, "daemon"), layout.port(other, "daemon")
            corners = layout.connect(one, other) if other in layout.servers else []
            data = rounded(corners) if corners else arc(start, end, depth)
            style = f"session {session['protocol'].lower()}{'' if session['up'] else ' down'}"
            title = element("title", f"{session['protocol']}: {session['state']}")
            yield element("path", title, d=data, class_=style)
            if not session["up"]:
                # The point after a quarter of the curve.
                spot = start[0] + (end[0] - start[0]) * 0.156, start[1] + depth * 0.75
                yield layout.space.break_mark(corners[1] if corners else spot)


def _rails(cards: set[str], layout: Layout, protocol: str) -> Element:
    data, last = "", layout.lanes[-1].control
    for lanes in layout.lanes:
        y = lanes.control
        ports = [layout.port(each, "daemon") for each in lanes.row.keys if each in cards]
        if layout.is_detailed and ports:
            data += rounded([ports[0], (ports[0][0], y), (ports[-1][0], y), ports[-1]], 16)
            ports = ports[1:-1]
        elif not layout.is_detailed:
            start = ports[0][0] if ports else LEFT
            data += rounded([(start, y), (RIGHT + 8, y), (RIGHT + 8, last)], 6)
        data += "".join(f"M{x:.1f} {top:.1f}V{y:.1f}" for x, top in ports)
    return path(data, f"session {protocol.lower()}{'' if layout.is_detailed else ' thin'}")


def broken(sessions: list[tuple[str, Session]], layout: Layout) -> Iterator[Element | None]:
    """Mark few machines that explain all failed sessions: one node against 29 is one mark."""
    down = [(name, each) for name, each in sessions if not each["up"]]
    failed = [(name, each["peer"]) for name, each in down if each["peer"] not in ("", name)]
    names = {name for name, each in down if each["peer"] in ("", name)}
    for near, far in sides(failed):
        names |= near | far if len(near) == len(far) else min(near, far, key=len)
    for card in sorted({layout.card(each) for each in names} - {""}):
        x, y = layout.port(card, "daemon")
        yield layout.space.break_mark((x, y + (-9 if card in layout.servers else 9)))
