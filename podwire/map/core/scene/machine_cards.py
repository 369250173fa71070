"""Draws the cards of machines and of groups of machines.

The size of a card decides which of three forms it has::

    one line                compact            full

    ● node-0    10.0.0.9    node-0             node-0                ● Ready
                            10.0.0.9           10.0.0.9     pods 10.2.0.0/24
                            10.2.0.0/24        ● +2 more
                            ● Ready  [3]       (its parts, if it has them)

``cards`` draws the pods that are named on a full card.  The small numbers in this module are
paddings: the distances of a text or a glyph from the edges of its card.
"""

from __future__ import annotations

import ipaddress
import math
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.addr import format_ip
from podwire.map.core.element import Element, element
from podwire.map.core.scene.fabric.places import FabricLayout
from podwire.map.core.scene.geometry import Box, vertical
from podwire.map.core.scene.inventory import per_ip_version
from podwire.map.core.scene.places import (
    LINE_HEIGHT,
    MEDIUM_CARD_WIDTH,
    POD_PITCH,
    WIDE_CARD_WIDTH,
)
from podwire.map.core.scene.shapes import glyph, path, rect, selectable, text
from podwire.map.core.scene.states import TONES
from podwire.map.core.scene.typography import MEDIUM_SIZE, fit_address, width_of
from podwire.map.core.snapshot import key, root_namespace
from podwire.map.core.wording import join_present

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.net.topology import Machine
    from podwire.map.core.scene.inventory import Pod
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.scene.states import State

# A card needs these heights for two and for three lines of text, and a narrow group for three.
_TWO_LINES_HEIGHT: Final = 30
_THREE_LINES_HEIGHT: Final = 58
_SMALL_GROUP_THREE_LINES_HEIGHT: Final = 52
# A full card needs this height below its header, for the count of its pods.
_POD_COUNT_HEIGHT: Final = 22
# A taller card has rounder corners.
_TALL_CARD_HEIGHT: Final = 60
# Up to this width, the name on a card has a smaller font.
_NARROW_CARD_WIDTH: Final = 95
# The middles of a header's first two lines, below the top of the card.
_NAME_Y: Final = 20
_ADDRESS_Y: Final = 39
# The last line of a compact card or a group: its middle above the card's lower edge, and the
# distances of its glyph and its text from the left edge.
_STATUS_Y: Final = 13
_STATUS_GLYPH_X: Final = 12
_STATUS_TEXT_X: Final = 21
# The width of a line of addresses that its texts cannot use, on a full and on a compact card.
_LINE_PADDING: Final = 22
_COMPACT_PADDING: Final = 12
# Beside a subnet, an address keeps at least this width, and this gap.
_MIN_ADDRESS_WIDTH: Final = 92
_SUBNET_GAP: Final = 8
# With less room, a shortened subnet would say nothing.
_MIN_SUBNET_WIDTH: Final = 70
# A large group shows a grid with a glyph for each machine, if its texts leave enough height.
_GRID_COLUMNS: Final = 10
_GRID_COLUMN_WIDTH: Final = 14
_GRID_ROW_HEIGHT: Final = 12
_GROUP_TEXTS_HEIGHT: Final = 64
# A group looks like a stack of cards, of which the second one is shifted by this much.
_STACK_OFFSET: Final = 3


class _Addresses(NamedTuple):
    """A machine's address and its pods' subnets in one IP version, as they are shown."""

    address: str
    subnets: str


def word_style(state: State) -> str:
    """Return the style of a state's word, which stands out unless the state is good."""
    return "faint" if state.tone == "good" else state.tone


def machine_card(machine: Machine, evidence: Evidence, layout: Layout) -> Element:
    """Draw a machine in the form that its card has room for."""
    card = key("machine", machine.name)
    box = layout.boxes[card]
    state = layout.inventory.states[machine.name]
    pods = layout.inventory.pods_on.get(machine.name, [])
    addresses = [_addresses(machine.name, version, layout) for version in per_ip_version(evidence)]
    note = _note(machine, addresses[0].address)

    if box.h < _TWO_LINES_HEIGHT:
        content = list(_one_line(machine.name, note, state, box, pod_count=len(pods)))
    elif box.w >= MEDIUM_CARD_WIDTH and box.h >= layout.header_height + _POD_COUNT_HEIGHT:
        content = list(_header(machine.name, _header_lines(addresses, layout), state, box))
        content += _unnamed_pods(pods, layout, box)
        content += _parts(card, pods, layout, has_veths=_has_veths(machine.name, evidence))
    else:
        facts = _compact_facts(note, addresses[0].subnets, box)
        content = list(_compact(machine.name, facts, state, box, pod_count=len(pods)))

    style = f"machine {machine.kind} {state.tone}"
    if state.is_down:
        style += " off"
    return selectable(
        rect(box, "body", radius=10 if box.h > _TALL_CARD_HEIGHT else 8),
        *content,
        key=card,
        label=_machine_label(machine.name, state, note, addresses, pod_count=len(pods)),
        style=style,
        data_state=state.name,
    )


def needs_subnet_line(machine: Machine, evidence: Evidence, layout: Layout, box: Box) -> bool:
    """Return whether a machine's subnets, those of IPv6 if any, do not fit beside its address."""
    address, subnets = _addresses(machine.name, evidence.of_version(max(evidence.versions)), layout)
    return width_of(address + subnets) + _SUBNET_GAP > box.w - _LINE_PADDING


def _header_lines(addresses: Sequence[_Addresses], layout: Layout) -> list[_Addresses]:
    """Return what each line below a card's name shows."""
    lines: list[_Addresses] = []
    for of_version in addresses:
        if layout.has_subnet_line and (len(addresses) == 1 or ":" in of_version.subnets):
            lines += of_version._replace(subnets=""), of_version._replace(address="")
        else:
            lines.append(of_version)
    return lines


def _note(machine: Machine, address: str) -> str:
    """Return the one fact that a small card shows beside the name."""
    if machine.kind != "router":
        return address
    if machine.speaks_bgp:
        return f"AS {machine.asn}"
    return "no BGP"


def _machine_label(
    name: str, state: State, note: str, addresses: Sequence[_Addresses], pod_count: int
) -> str:
    """Return a machine's tooltip, which has all facts even if its card has no room for them."""
    locations = [note]
    for of_version in addresses:
        locations += of_version.address, of_version.subnets
    facts = [name, state.word, *dict.fromkeys(locations)]
    if pod_count:
        facts.append(counted(pod_count, "pod"))
    return join_present(", ", *facts)


def _addresses(name: str, evidence: Evidence, layout: Layout) -> _Addresses:
    machine = evidence.topology.by_name[name]
    node = evidence.nodes.get(name)
    last_known = layout.inventory.last_subnets.get((name, evidence.version), ())
    return _Addresses(
        address=format_ip(machine.ip) if machine.interfaces else f"on {machine.runs_on}",
        subnets=", ".join(map(_as_prefix, node["subnets"] if node else last_known)),
    )


def _as_prefix(subnet: str) -> str:
    """Write a range ``first-last`` as a prefix if it is one, which is shorter."""
    try:
        first, last = map(ipaddress.IPv4Address, subnet.split("-"))
        (prefix,) = ipaddress.summarize_address_range(first, last)
    except ValueError:
        return subnet
    return str(prefix)


def _has_veths(name: str, evidence: Evidence) -> bool:
    node = evidence.nodes.get(name)
    if not node:
        return False
    return any(device["kind"] == "veth" for device in root_namespace(node)["devices"])


def _one_line(name: str, note: str, state: State, box: Box, pod_count: int) -> Iterator[Element]:
    """Yield a glyph and a name, and at the right end the longest remark that fits."""
    name_style = "strong" if box.w > _NARROW_CARD_WIDTH else ""
    yield glyph(state.tone, box.x + 9, box.cy)
    yield text(name, box.x + 16, box.cy, style=name_style, width=box.w - 20.5)
    if state.tone != "good":
        remarks = [state.word]
    elif pod_count:
        remarks = [f"{note} · {counted(pod_count, 'pod')}", note]
    else:
        remarks = [note]
    room = box.w - 30 - width_of(name, bold=True)
    for remark in remarks:
        if width_of(remark) <= room:
            yield text(remark, box.right - 6, box.cy, style=f"end {word_style(state)}")
            return


def _compact_facts(note: str, subnets: str, box: Box) -> list[str]:
    """Return the lines between a compact card's name and state; of two, the subnets matter more."""
    if box.h < _THREE_LINES_HEIGHT:
        return []
    width = box.w - _COMPACT_PADDING
    facts = [note] if width_of(note) <= width else []
    if subnets and (label := subnets_label(subnets, width)):
        facts.append(label)
    return facts if box.h >= _THREE_LINES_HEIGHT + LINE_HEIGHT else facts[-1:]


def _compact(
    name: str, facts: Sequence[str], state: State, box: Box, pod_count: int
) -> Iterator[Element]:
    """Yield the name, the facts and the state, and if it fits, the number of pods."""
    name_style = "medium strong" if box.w > _NARROW_CARD_WIDTH else "strong"
    left, width = box.x + 8, box.w - _COMPACT_PADDING
    yield text(name, left, box.y + 14, style=name_style, width=width)
    first_y = box.cy - (len(facts) - 1) * LINE_HEIGHT / 2
    for line, fact in enumerate(facts):
        yield text(fact, left, first_y + line * LINE_HEIGHT, style="faint")
    yield from _status_line(state.tone, state.word, word_style(state), box)
    badge_width = width_of(str(pod_count)) + 10
    if pod_count and width_of(state.word) + badge_width + 27 <= box.w:
        y = box.bottom - _STATUS_Y
        badge = Box(x=box.right - badge_width - 5, y=y - 8, w=badge_width, h=16)
        yield rect(badge, "count", radius=5)
        yield text(str(pod_count), box.right - 5 - badge_width / 2, y, style="middle")


def _status_line(tone: str, status: str, style: str, box: Box) -> Iterator[Element]:
    y = box.bottom - _STATUS_Y
    yield glyph(tone, box.x + _STATUS_GLYPH_X, y)
    yield text(status, box.x + _STATUS_TEXT_X, y, style=style, width=box.w - _STATUS_TEXT_X)


def _header(
    name: str, addresses: Sequence[_Addresses], state: State, box: Box
) -> Iterator[Element]:
    """Yield the name and the state of a full card, and a line for each IP version."""
    is_wide = box.w >= WIDE_CARD_WIDTH
    name_style = "large strong" if is_wide else "medium strong"
    state_width = width_of(state.word) + 24
    first_line_width = width_of(name, MEDIUM_SIZE, bold=True) + state_width + 14
    # A long name moves the state to the second line.
    is_state_beside_name = is_wide or first_line_width <= box.w
    if is_state_beside_name:
        state_y, name_width = box.y + _NAME_Y, box.w - 14 - state_width
    else:
        state_y, name_width = box.y + _ADDRESS_Y, box.w - 14 - 8
    yield text(name, box.x + 12, box.y + _NAME_Y, style=name_style, width=name_width)
    yield glyph(state.tone, box.right - state_width + 5, state_y)
    yield text(state.word, box.right - 10, state_y, style=f"end {state.tone}")
    for line, of_version in enumerate(addresses):
        room = box.w - _LINE_PADDING
        if line == 0 and not is_state_beside_name:
            room -= state_width
        yield from _address_line(of_version, box, box.y + _ADDRESS_Y + line * LINE_HEIGHT, room)


def _address_line(addresses: _Addresses, box: Box, y: float, room: float) -> Iterator[Element]:
    """Yield a machine's address on the left of a line, and its pods' subnets on the right."""
    # The pods' subnet says more than the first groups of the address, so the address gives way.
    beside_subnets = room - width_of(addresses.subnets) - _SUBNET_GAP
    address_width = max(beside_subnets, room / 2, min(room, _MIN_ADDRESS_WIDTH))
    address = fit_address(addresses.address, address_width)
    if address:
        yield text(address, box.x + 12, y, style="faint")
        room -= width_of(address) + _SUBNET_GAP
    if addresses.subnets:
        label = subnets_label(addresses.subnets, room)
        yield text(label, box.right - 10, y, style="end faint")


def subnets_label(subnets: str, room: float) -> str:
    """Label a node's subnets; one that is too wide is shortened."""
    if width_of(f"pods {subnets}") <= room:
        return f"pods {subnets}"
    if room < _MIN_SUBNET_WIDTH:
        return ""
    first, *others = subnets.split(", ")
    more = f" +{len(others)}" if others else ""
    short = fit_address(first, room - width_of(more))
    if not short:
        return ""
    return short + more


def _unnamed_pods(pods: Sequence[Pod], layout: Layout, box: Box) -> Iterator[Element]:
    """Yield the count of the pods that a full card does not name, with their worst tone."""
    unnamed = [pod for pod in pods if pod.key not in layout.inside]
    if not unnamed:
        return
    named_count = len(pods) - len(unnamed)
    label = f"+{len(unnamed)} more" if named_count else counted(len(unnamed), "pod")
    # The glyph lines up with those of the named pods, which are indented above a bridge.
    x = box.x + (38 if layout.shows_veths else 22)
    y = box.y + layout.header_height + named_count * POD_PITCH + 10
    tones = [pod.state.tone for pod in unnamed]
    yield glyph(max(tones, key=TONES.index), x, y)
    yield text(label, x + 11, y, style="faint")


def _parts(card: str, pods: Sequence[Pod], layout: Layout, *, has_veths: bool) -> Iterator[Element]:
    """Yield a machine's bridge, tunnel device, NIC and daemon, and the lines between them."""
    parts = layout.parts.get(card, {})
    if "bridge" in parts:
        yield path(_packet_path(card, pods, layout), "veth")
    for role, (name, box) in parts.items():
        if role != "bridge":
            label, style = name, role
        elif name:
            label, style = f"bridge {name}", role
        elif has_veths:
            label, style = "a route to each pod", "routed"
        else:
            label, style = "no pods attached", "routed"
        yield element(
            "g",
            element("title", label),
            rect(box, style="", radius=12 if role == "daemon" else 4),
            text(label, box.cx, box.cy, style="middle", width=box.w - 2),
            class_=f"device {style}",
            data_interface=name if name and role != "daemon" else None,
        )


def _packet_path(card: str, pods: Sequence[Pod], layout: Layout) -> str:
    """Return the path data from a card's pods through its bridge and tunnel device to its NIC."""
    parts = layout.parts[card]
    bridge, nic = parts["bridge"].box, parts["nic"].box
    data = ""
    for pod in pods:
        if pod.key in layout.inside:
            box = layout.boxes[pod.key]
            # Out of the pod's left side, around a corner, and down to the bridge.
            data += f"M{box.x:.1f} {box.cy:.1f}h-4q-5 0-5 5V{bridge.y:.1f}"
    if "tunnel" in parts:
        tunnel = parts["tunnel"].box
        data += vertical((tunnel.cx, bridge.bottom), tunnel.y)
        data += f"M{tunnel.right:.1f} {nic.cy:.1f}H{nic.x:.1f}"
    else:
        data += vertical((nic.cx, bridge.bottom), nic.y)
    return data + vertical((nic.cx, nic.bottom), layout.boxes[card].bottom)


class _GroupSummary(NamedTuple):
    """The machines of a group, which its worst state stands for."""

    members: Sequence[str]
    states: list[State]
    worst: State
    # How many machines have the tone of the worst state, and one word for all of them.
    worst_count: int
    word: str
    # Such as "12 pods".
    pods: str

    @property
    def status(self) -> str:
        return f"{self.worst_count} {self.word}"


def group_card(card: str, layout: Layout, *, is_open: bool) -> Element:
    """Draw a group of machines as a stack of cards."""
    box = layout.boxes[card]
    group = _summarize_group(layout.groups[card], layout)
    if isinstance(layout, FabricLayout):
        content = _rack_remainder(group, box, layout)
    else:
        content = _group_lines(group, box)
    by_word = Counter(state.word for state in group.states)
    counts = ", ".join(f"{count} {word}" for word, count in by_word.items())
    style = f"machine group {group.worst.tone}"
    if is_open:
        style += " open"
    return selectable(
        rect(box._replace(x=box.x + _STACK_OFFSET, y=box.y - _STACK_OFFSET), "stack", radius=8),
        rect(box, "body", radius=8),
        *content,
        key=card,
        label=f"{group.members[0]} to {group.members[-1]}: {counts}; {group.pods}",
        style=style,
        data_state=group.worst.name,
        aria_expanded=str(is_open).lower(),
    )


def _summarize_group(members: Sequence[str], layout: Layout) -> _GroupSummary:
    inventory = layout.inventory
    states = [inventory.states[name] for name in members]
    worst = max(states, key=lambda state: TONES.index(state.tone))
    equally_bad = [state for state in states if state.tone == worst.tone]
    word = worst.word
    if worst.tone != "good" and len(set(equally_bad)) > 1:
        word = "faulty"
    pod_count = sum(len(inventory.pods_on.get(name, ())) for name in members)
    return _GroupSummary(
        members,
        states,
        worst,
        worst_count=len(equally_bad),
        word=word,
        pods=counted(pod_count, "pod"),
    )


def _rack_remainder(group: _GroupSummary, box: Box, layout: Layout) -> Iterator[Element]:
    """Yield the last line of a rack, which counts its machines that have no line."""
    hidden = [name for name in group.members if key("machine", name) not in layout.boxes]
    label = f"+{len(hidden)} more" if hidden else "show fewer"
    return _one_line(label, group.status, group.worst, box, pod_count=0)


def _group_lines(group: _GroupSummary, box: Box) -> Iterator[Element]:
    """Yield a group's first name and its status, and between them what the card has room for."""
    is_wide = box.w > MEDIUM_CARD_WIDTH
    if is_wide:
        name_style, status = "medium strong", group.status
    else:
        name_style, status = "strong", group.word
    left, width = box.x + 8, box.w - 10
    yield text(group.members[0], left, box.y + 15, style=name_style, width=width)
    yield from _status_line(group.worst.tone, status, group.worst.tone, box)
    if is_wide and box.h >= _THREE_LINES_HEIGHT:
        yield from _group_details(group, box)
    elif box.h >= _SMALL_GROUP_THREE_LINES_HEIGHT:
        share = f"{group.worst_count} of {len(group.members)}"
        yield text(share, left, box.cy + 1, style="faint", width=width)


def _group_details(group: _GroupSummary, box: Box) -> Iterator[Element]:
    """Yield a group's last name, and if they fit, its number of pods and a glyph for each state."""
    yield text(f"to {group.members[-1]}", box.x + 8, box.y + 32, style="faint", width=box.w - 12)
    if width_of(group.status + group.pods) < box.w - 34:
        yield text(group.pods, box.right - 8, box.bottom - _STATUS_Y, style="end faint")
    grid_height = math.ceil(len(group.members) / _GRID_COLUMNS) * _GRID_ROW_HEIGHT
    if grid_height <= box.h - _GROUP_TEXTS_HEIGHT:
        for index, state in enumerate(group.states):
            row, column = divmod(index, _GRID_COLUMNS)
            x = box.x + 13 + column * _GRID_COLUMN_WIDTH
            y = box.y + 48 + row * _GRID_ROW_HEIGHT
            yield glyph(state.tone, x, y)
