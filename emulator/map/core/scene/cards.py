"""Draws machines, groups of machines, pods and Services."""

from __future__ import annotations

import ipaddress
import math
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene import arrangement
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import Box, width_of
from podwire.emulator.map.core.scene.inventory import DOWN, TONES
from podwire.emulator.map.core.scene.shapes import glyph, path, rect, selectable, text
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.map.core.scene.arrangement import Layout
    from podwire.emulator.map.core.scene.inventory import Pod, Service, State
    from podwire.emulator.net.topology import Machine

# A lower card, as in a rack, has one line of text.
_MIN_TWO_LINES: Final = 30


def cards(evidence: Evidence, layout: Layout, opened: str) -> Iterator[Element]:
    """Yield the Services, and each machine followed by its pods, in the order of reading."""
    inventory = layout.inventory
    for service in inventory.services.values():
        if service.key in layout.boxes:
            yield _service(service, layout.boxes[service.key])
    if box := layout.boxes.get(arrangement.MORE_SERVICES):
        number = sum(each not in layout.boxes for each in inventory.services)
        yield text(f"+{number} Services", box.cx, box.cy, "middle faint")
    for name in layout.cards:
        if name in layout.groups:
            yield _group(name, layout, is_open=name == opened)
            continue
        machine = evidence.topology.by_name[name.removeprefix("machine/")]
        yield _machine(machine, evidence, layout)
        for pod in inventory.pods_on.get(machine.name, ()):
            if pod.key in layout.inside:
                yield _pod(pod, layout.boxes[pod.key], pod.address)
    for each in layout.lanes:
        if each.row.caption:
            yield text(
                each.row.caption, layout.width / 2, (each.top + each.bottom) / 2, "middle faint"
            )


def strip(layout: Layout) -> Iterator[Element]:
    """Yield the pods that are named above the machines."""
    for pod in layout.strip:
        yield _pod(pod, layout.boxes[pod.key], pod.machine or "no node")
    if box := layout.boxes.get(arrangement.MORE_PODS):
        yield text(layout.strip_rest, box.x + 4, box.cy, "faint halo")


def _machine(machine: Machine, evidence: Evidence, layout: Layout) -> Element:
    name = key("machine", machine.name)
    box, state = layout.boxes[name], layout.inventory.states[machine.name]
    pods = layout.inventory.pods_on.get(machine.name, [])
    node = evidence.nodes.get(machine.name)
    address = format_ip(machine.ip) if machine.interfaces else f"on {machine.runs_on}"
    subnets = ", ".join(map(_as_prefix, node["subnets"])) if node else ""
    if name in layout.servers:
        content = _server(machine.name, address, state, box)
    elif box.h < _MIN_TWO_LINES:
        content = [*_line(machine.name, address, state, len(pods), box)]
    elif machine.kind == "router":
        address = f"AS {machine.asn}" if machine.speaks_bgp else "no BGP"
        content = _router(machine.name, address, state, box)
    elif box.w >= 130 and box.h >= 76:
        content = [*_header(machine.name, address, subnets, state, box)]
        content += _pod_summary(pods, layout, box)
        devices = node["namespaces"][0]["devices"] if node else ()
        content += _devices(
            name, pods, layout, has_veths=any(each["kind"] == "veth" for each in devices)
        )
        if layout.is_detailed and state.name in DOWN:
            content.append(text(state.word, box.cx, box.bottom - 36, "large strong middle bad"))
    else:
        content = [*_compact(machine.name, address, state, pods, box)]
    facts = (machine.name, state.word, address, subnets, pods and counted(len(pods), "pod"))
    return selectable(
        name,
        ", ".join(each for each in facts if each),
        f"machine {machine.kind} {state.tone}{' off' if state.name in DOWN else ''}",
        rect(box, "body", 10 if box.h > 60 else 8),
        *content,
        data_state=state.name,
    )


def _as_prefix(subnet: str) -> str:
    """Write a range ``first-last`` as a prefix if it is one, which is shorter."""
    try:
        first, last = map(ipaddress.IPv4Address, subnet.split("-"))
        (prefix,) = ipaddress.summarize_address_range(first, last)
    except ValueError:
        return subnet
    return str(prefix)


def _name_style(box: Box) -> str:
    return "medium strong" if box.w > 95 else "strong"


def _word_style(state: State) -> str:
    """Return the style of a state's word, which stands out unless the state is good."""
    return "faint" if state.tone == "good" else state.tone


def _server(name: str, address: str, state: State, box: Box) -> list[Element]:
    return [
        glyph(state.tone, box.x + 15, box.y + 15),
        text(name, box.x + 27, box.y + 15, "medium strong", box.w - 34),
        text(address, box.x + 10, box.y + 33, "faint", box.w - 26 - width_of(state.word)),
        text(state.word, box.right - 8, box.y + 33, f"end {_word_style(state)}"),
    ]


def _router(name: str, system: str, state: State, box: Box) -> list[Element]:
    note, room = state.word, box.w - 23
    if state.tone == "good":
        note = system if width_of(system) <= room else system.removeprefix("AS ")
    return [
        text(name, box.cx, box.y + 14, f"{_name_style(box)} middle", box.w - 8),
        glyph(state.tone, max(box.x + 11, box.cx - 34), box.y + 31),
        text(note, max(box.x + 20, box.cx - 25), box.y + 31, _word_style(state), room),
    ]


def _line(name: str, note: str, state: State, pods: int, box: Box) -> Iterator[Element]:
    yield glyph(state.tone, box.x + 9, box.cy)
    yield text(name, box.x + 17, box.cy, "strong" if box.w > 95 else "", box.w - 17)
    notes = [state.word]
    if state.tone == "good":
        notes = [f"{note} · {counted(pods, 'pod')}", note] if pods else [note]
    room = box.w - 30 - width_of(name, bold=True)
    if shown := next((each for each in notes if width_of(each) <= room), ""):
        yield text(shown, box.right - 6, box.cy, f"end {_word_style(state)}")


def _header(name: str, address: str, subnets: str, state: State, box: Box) -> Iterator[Element]:
    size, style = (16, "large strong") if box.w >= 190 else (14, "medium strong")
    word = width_of(state.word) + 24
    # A long name moves the state to the second line.
    is_beside = box.w >= 190 or width_of(name, size, bold=True) + word + 14 <= box.w
    word_y = box.y + (20 if is_beside else 40)
    yield text(name, box.x + 12, box.y + 20, style, box.w - 14 - (word if is_beside else 8))
    yield glyph(state.tone, box.right - word + 5, word_y)
    yield text(state.word, box.right - 10, word_y, f"end {state.tone}")
    room = box.w - 22 - (0 if is_beside else word - 8)
    if width_of(address) <= room:
        yield text(address, box.x + 12, box.y + 40, "faint")
    room -= width_of(address) + 6
    if subnets and room >= 80:
        yield text(subnets_label(subnets, room), box.right - 10, box.y + 40, "end faint", room)


def subnets_label(subnets: str, room: float) -> str:
    """Label a node's subnets; one that is too wide loses the octets that nodes have in common."""
    labels = [f"pods {subnets}", subnets]
    if subnets.count(".") == 3:
        labels.append("…" + subnets.split(".", 2)[2])
    return next((each for each in labels if width_of(each) <= room), subnets)


def _pod_summary(pods: list[Pod], layout: Layout, box: Box) -> Iterator[Element]:
    """Count the pods that the card does not name."""
    rest = [each for each in pods if each.key not in layout.inside]
    if rest:
        named = len(pods) - len(rest)
        y = box.y + arrangement.HEADER + named * arrangement.POD_PITCH + 8
        label = f"+{len(rest)} more" if named else counted(len(rest), "pod")
        x = box.x + (38 if layout.is_detailed else 17)
        yield glyph(max((each.state.tone for each in rest), key=TONES.index), x, y)
        yield text(label, x + 11, y, "faint")


def _compact(name: str, address: str, state: State, pods: list[Pod], box: Box) -> Iterator[Element]:
    has_address = box.h >= 58 and width_of(address) <= box.w - 12
    yield text(name, box.x + 8, box.y + 14, _name_style(box), box.w - 12)
    if has_address:
        yield text(address, box.x + 8, box.cy, "faint")
    y = box.bottom - 13
    yield glyph(state.tone, box.x + 12, y)
    yield text(state.word, box.x + 21, y, _word_style(state), box.w - 21)
    badge = width_of(str(len(pods))) + 10
    if pods and width_of(state.word) + badge + 27 <= box.w:
        yield rect(Box(box.right - badge - 5, y - 8, badge, 16), "count", 5)
        yield text(str(len(pods)), box.right - 5 - badge / 2, y, "middle")


def _devices(card: str, pods: list[Pod], layout: Layout, *, has_veths: bool) -> Iterator[Element]:
    """Draw the path of a packet from the pods to the NIC."""
    parts, box = layout.parts.get(card, {}), layout.boxes[card]
    if "bridge" in parts:
        bridge = parts["bridge"][1]
        ends = [layout.boxes[each.key] for each in pods if each.key in layout.inside]
        data = "".join(f"M{end.x:.1f} {end.cy:.1f}h-4q-5 0-5 5V{bridge.y:.1f}" for end in ends)
        first, nic = parts.get("tunnel", parts["nic"])[1], parts["nic"][1]
        data += f"M{first.cx:.1f} {bridge.bottom:.1f}V{first.y:.1f}"
        yield path(f"{data}M{first.cx:.1f} {nic.cy:.1f}H{nic.cx:.1f}V{box.bottom:.1f}", "veth")
    for role, (name, part) in parts.items():
        if role == "bridge":
            routed = "a route to each pod" if has_veths else "no pods attached"
            label, style = (f"bridge {name}", role) if name else (routed, "routed")
        else:
            label, style = name, role
        shape = rect(part, "", 12 if role == "daemon" else 4)
        caption = text(label, part.cx, part.cy, "middle", part.w - 2)
        yield element("g", element("title", label), shape, caption, class_=f"device {style}")


def _pod(pod: Pod, box: Box, place: str) -> Element:
    note = place if pod.state.tone == "good" else pod.state.word
    if width_of(note) + min(70, width_of(pod.name)) + 36 > box.w:
        note = ""
    room = box.w - 30 - (width_of(note) + 6 if note else 0)
    facts = (pod.key.replace("/", " ", 1), pod.state.word, pod.address, pod.machine)
    return selectable(
        pod.key,
        ", ".join(filter(None, facts)),
        f"pod {pod.state.tone}{' system' if pod.is_system else ''}",
        rect(box, "body"),
        glyph(pod.state.tone, box.x + 12, box.cy),
        text(pod.name, box.x + 23, box.cy, "name", room),
        text(note, box.right - 7, box.cy, f"end {_word_style(pod.state)}"),
        data_state=pod.state.name,
    )


def _service(service: Service, box: Box) -> Element:
    half = box.h / 2
    outline = f"M{box.x:.1f} {box.cy}l13-{half}H{box.right - 13:.1f}l13 {half}l-13 {half}"
    # Without pods, a Service may have other endpoints, as that of the API server has.
    count = sum(service.endpoints.values())
    ready = f", {counted(count, 'ready pod')}" if service.endpoints else ""
    return selectable(
        service.key,
        f"Service {service.key.partition('/')[2]}, {service.address}{ready}",
        f"service{' system' if service.is_system else ''}",
        path(f"{outline}H{box.x + 13:.1f}z", "body"),
        text(service.name, box.cx, box.y + 13, "medium strong middle name", box.w - 26),
        text(service.address, box.cx, box.y + 30, "faint middle", box.w - 22),
    )


def _group(name: str, layout: Layout, *, is_open: bool) -> Element:
    box, members = layout.boxes[name], layout.groups[name]
    states = [layout.inventory.states[each] for each in members]
    worst = max(states, key=lambda each: TONES.index(each.tone))
    alike = [each for each in states if each.tone == worst.tone]
    word = worst.word if len(set(alike)) == 1 or worst.tone == "good" else "faulty"
    summary = f"{len(alike)} {word}"
    pods = counted(sum(len(layout.inventory.pods_on.get(each, ())) for each in members), "pod")
    is_large = box.w > 130
    content = [
        text(
            members[0], box.x + 8, box.y + 15, "medium strong" if is_large else "strong", box.w - 10
        ),
        glyph(worst.tone, box.x + 12, box.bottom - 13),
        text(summary if is_large else word, box.x + 21, box.bottom - 13, worst.tone, box.w - 21),
    ]
    if is_large:
        content.append(text(f"to {members[-1]}", box.x + 8, box.y + 32, "faint", box.w - 12))
        if width_of(summary + pods) < box.w - 34:
            content.append(text(pods, box.right - 8, box.bottom - 13, "end faint"))
        if math.ceil(len(members) / 10) * 12 <= box.h - 64:
            for index, state in enumerate(states):
                x, y = box.x + 13 + index % 10 * 14, box.y + 48 + index // 10 * 12
                content.append(glyph(state.tone, x, y))
    else:
        share = f"{len(alike)} of {len(members)}"
        content.append(text(share, box.x + 8, box.cy + 1, "faint", box.w - 10))
    if isinstance(layout, FabricLayout):
        hidden = [each for each in members if key("machine", each) not in layout.boxes]
        label = f"+{len(hidden)} more" if hidden else "show fewer"
        content = [*_line(label, summary, worst, 0, box)]
    by_word = Counter(each.word for each in states)
    counts = ", ".join(f"{count} {word}" for word, count in by_word.items())
    return selectable(
        name,
        f"{members[0]} to {members[-1]}: {counts}; {pods}",
        f"machine group {worst.tone}{' open' if is_open else ''}",
        rect(Box(box.x + 3, box.y - 3, box.w, box.h), "stack", 8),
        rect(box, "body", 8),
        *content,
        data_state=worst.name,
        aria_expanded=str(is_open).lower(),
    )
