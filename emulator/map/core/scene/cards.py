"""Draws machines, groups of machines, pods and Services."""

from __future__ import annotations

import ipaddress
import itertools
import math
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.map.core.element import Element, element
from podwire.emulator.map.core.scene import arrangement
from podwire.emulator.map.core.scene.fabric.places import FabricLayout
from podwire.emulator.map.core.scene.geometry import (
    Box,
    fit_address,
    fit_pod,
    width_of,
    workload_of,
)
from podwire.emulator.map.core.scene.inventory import DOWN, TONES, views_of
from podwire.emulator.map.core.scene.shapes import glyph, path, rect, selectable, text
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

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
                yield _pod(pod, layout, pod.addresses)


def strip(layout: Layout) -> Iterator[Element]:
    """Yield the pods that are named above the machines."""
    for pod in layout.strip:
        yield _pod(pod, layout, [pod.machine or "no node"])
    if box := layout.boxes.get(arrangement.MORE_PODS):
        yield text(layout.strip_rest, box.x + 4, box.cy, "faint", box.w - 4)


def _machine(machine: Machine, evidence: Evidence, layout: Layout) -> Element:
    name = key("machine", machine.name)
    box, state = layout.boxes[name], layout.inventory.states[machine.name]
    pods = layout.inventory.pods_on.get(machine.name, [])
    node = evidence.nodes.get(machine.name)
    addresses = [_addresses(machine.name, each) for each in views_of(evidence)]
    address = addresses[0][0]
    if machine.kind == "router":
        address = f"AS {machine.asn}" if machine.speaks_bgp else "no BGP"
    if box.h < _MIN_TWO_LINES:
        content = [*_line(machine.name, address, state, len(pods), box)]
    elif box.w >= 130 and box.h >= layout.header + 22:
        content = [*_header(machine.name, addresses, state, box)]
        content += _pod_summary(pods, layout, box)
        devices = node["namespaces"][0]["devices"] if node else ()
        content += _devices(
            name, pods, layout, has_veths=any(each["kind"] == "veth" for each in devices)
        )
    else:
        content = [*_compact(machine.name, address, state, pods, box)]
    known = dict.fromkeys((address, *itertools.chain(*addresses)))
    facts = (machine.name, state.word, *known, counted(len(pods), "pod") if pods else "")
    return selectable(
        name,
        ", ".join(each for each in facts if each),
        f"machine {machine.kind} {state.tone}{' off' if state.name in DOWN else ''}",
        rect(box, "body", 10 if box.h > 60 else 8),
        *content,
        data_state=state.name,
    )


def _addresses(name: str, view: Evidence) -> tuple[str, str]:
    """Return a machine's address and its pods' subnets in one IP version."""
    machine, node = view.topology.by_name[name], view.nodes.get(name)
    address = format_ip(machine.ip) if machine.interfaces else f"on {machine.runs_on}"
    return address, ", ".join(map(_as_prefix, node["subnets"])) if node else ""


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


def _line(name: str, note: str, state: State, pods: int, box: Box) -> Iterator[Element]:
    yield glyph(state.tone, box.x + 9, box.cy)
    yield text(name, box.x + 16, box.cy, "strong" if box.w > 95 else "", box.w - 20.5)
    notes = [state.word]
    if state.tone == "good":
        notes = [f"{note} · {counted(pods, 'pod')}", note] if pods else [note]
    room = box.w - 30 - width_of(name, bold=True)
    if shown := next((each for each in notes if width_of(each) <= room), ""):
        yield text(shown, box.right - 6, box.cy, f"end {_word_style(state)}")


def _header(
    name: str, addresses: Sequence[tuple[str, str]], state: State, box: Box
) -> Iterator[Element]:
    size, style = (16, "large strong") if box.w >= 190 else (14, "medium strong")
    word = width_of(state.word) + 24
    # A long name moves the state to the second line.
    is_beside = box.w >= 190 or width_of(name, size, bold=True) + word + 14 <= box.w
    word_y = box.y + (20 if is_beside else 39)
    yield text(name, box.x + 12, box.y + 20, style, box.w - 14 - (word if is_beside else 8))
    yield glyph(state.tone, box.right - word + 5, word_y)
    yield text(state.word, box.right - 10, word_y, f"end {state.tone}")
    for line, (address, subnets) in enumerate(addresses):
        y = box.y + 39 + line * arrangement.LINE
        room = box.w - 22 - (0 if is_beside or line else word)
        # The pods' subnet tells more than the first groups of the address.
        short = fit_address(address, max(room / 2, room - width_of(subnets) - 8, min(room, 92)))
        yield text(short, box.x + 12, y, "faint")
        if subnets:
            label = subnets_label(subnets, room - width_of(short) - 8)
            yield text(label, box.right - 10, y, "end faint")


def subnets_label(subnets: str, room: float) -> str:
    """Label a node's subnets; one that is too wide loses the groups that nodes have in common."""
    if width_of(f"pods {subnets}") <= room:
        return f"pods {subnets}"
    first, *others = subnets.split(", ")
    more = f" +{len(others)}" if others else ""
    short = fit_address(first, room - width_of(more)) if room >= 70 else ""
    return short and short + more


def _pod_summary(pods: list[Pod], layout: Layout, box: Box) -> Iterator[Element]:
    """Count the pods that the card does not name."""
    rest = [each for each in pods if each.key not in layout.inside]
    if rest:
        named = len(pods) - len(rest)
        y = box.y + layout.header + named * arrangement.POD_PITCH + 10
        label = f"+{len(rest)} more" if named else counted(len(rest), "pod")
        x = box.x + (38 if layout.parts else 22)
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
        data += f"M{first.right:.1f} {nic.cy:.1f}H{nic.x:.1f}" if first != nic else ""
        yield path(f"{data}M{nic.cx:.1f} {nic.bottom:.1f}V{box.bottom:.1f}", "veth")
    for role, (name, part) in parts.items():
        if role == "bridge":
            routed = "a route to each pod" if has_veths else "no pods attached"
            label, style = (f"bridge {name}", role) if name else (routed, "routed")
        else:
            label, style = name, role
        shape = rect(part, "", 12 if role == "daemon" else 4)
        caption = text(label, part.cx, part.cy, "middle", part.w - 2)
        yield element("g", element("title", label), shape, caption, class_=f"device {style}")


def _pod(pod: Pod, layout: Layout, places: Sequence[str]) -> Element:
    box, pods = layout.boxes[pod.key], layout.inventory.pods
    workloads = frozenset(workload_of(pods[each].name) for each in layout.boxes if each in pods)
    note = "".join(places[:1]) if pod.state.tone == "good" else pod.state.word
    # The workload's name matters more than its address.
    needed = width_of(workload_of(pod.name) + "…") if pod.state.tone == "good" else 60
    if width_of(note) + min(needed, 110, width_of(pod.name)) + 36 > box.w:
        note = ""
    room = box.w - 28 - (width_of(note) + 8 if note else 0)
    # A tall box has further lines for the addresses that are not beside the name.
    rest, count = [each for each in places if each != note], int(box.h - 24) // arrangement.LINE
    if len(rest) > count and width_of(joined := " · ".join(rest)) <= box.w - 16:
        rest = [joined]
    lines = [(fit_address(e, box.w - 16), 27 + n * arrangement.LINE) for n, e in enumerate(rest)]
    facts = (pod.key.replace("/", " ", 1), pod.state.word, *pod.addresses, pod.machine)
    return selectable(
        pod.key,
        ", ".join(filter(None, facts)),
        f"pod {pod.state.tone}{' system' if pod.is_system else ''}",
        rect(box, "body"),
        glyph(pod.state.tone, box.x + 12, box.y + 12),
        text(fit_pod(pod.name, room, workloads), box.x + 23, box.y + 12, "name"),
        text(note, box.right - 7, box.y + 12, f"end {_word_style(pod.state)}"),
        *(text(line, box.right - 7, box.y + y, "end faint") for line, y in lines[:count]),
        data_state=pod.state.name,
    )


def _service(service: Service, box: Box) -> Element:
    half = box.h / 2
    outline = f"M{box.x:.1f} {box.cy}l13-{half}H{box.right - 13:.1f}l13 {half}l-13 {half}"
    # Without pods, a Service may have other endpoints, as that of the API server has.
    count = sum(up for name, up in service.endpoints.items() if name.startswith("pod/"))
    ready = f", {counted(count, 'ready pod')}" if service.endpoints else ""
    top = box.cy - len(service.addresses) * arrangement.LINE / 2
    lines = [
        text(each, box.cx, top + 1 + line * arrangement.LINE, "faint middle", box.w - 24)
        for line, each in enumerate(service.addresses, 1)
    ]
    return selectable(
        service.key,
        f"{service.kind} {service.key.partition('/')[2]}, {', '.join(service.addresses)}{ready}",
        f"service{' system' * service.is_system}{' gateway' * (service.kind == 'Gateway')}",
        path(f"{outline}H{box.x + 13:.1f}z", "body"),
        text(service.name, box.cx, top - 1, "medium strong middle name", box.w - 26),
        *lines,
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
    if is_large and box.h >= 58:
        content.append(text(f"to {members[-1]}", box.x + 8, box.y + 32, "faint", box.w - 12))
        if width_of(summary + pods) < box.w - 34:
            content.append(text(pods, box.right - 8, box.bottom - 13, "end faint"))
        if math.ceil(len(members) / 10) * 12 <= box.h - 64:
            for index, state in enumerate(states):
                x, y = box.x + 13 + index % 10 * 14, box.y + 48 + index // 10 * 12
                content.append(glyph(state.tone, x, y))
    elif box.h >= 52:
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
