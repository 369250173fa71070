"""Completes a layout whose machines have their cards: adds devices, pods and Services.

A cluster usually has more pods and Services than the picture has room for.  A pod is named on its
machine's card if it fits there.  Otherwise the card counts it, and the strip above the machines
names the few that matter now: those that are selected, have a problem or have traffic.  The row of
Services likewise prefers those with a finding or with traffic.

``places`` has a sketch with these terms.  Flat and routed clusters share this step.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.map.core.keys import finding_key
from podwire.map.core.scene.geometry import Box
from podwire.map.core.scene.inventory import Pod
from podwire.map.core.scene.machine_cards import needs_subnet_line
from podwire.map.core.scene.places import (
    LEFT,
    LINE_HEIGHT,
    MARGIN,
    MEDIUM_CARD_WIDTH,
    MORE_PODS,
    MORE_SERVICES,
    POD_PITCH,
    SEGMENT_ENDS_WIDTH,
    STRIP_HEIGHT,
    WIDE_CARD_WIDTH,
    Gap,
    Part,
)
from podwire.map.core.scene.services import Service
from podwire.map.core.scene.space import Space
from podwire.map.core.scene.typography import MEDIUM_SIZE, width_of, workload_of
from podwire.map.core.snapshot import key, root_namespace

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.net.topology import Machine
    from podwire.map.core.scene.places import Layout
    from podwire.map.core.snapshot import Snapshot, View

# The places in the row of Services and in the strip, of which a narrow picture has fewer.
MAX_SERVICES: Final = Gap(6, least=4)
MAX_STRIP_PODS: Final = Gap(5, least=4)

# The distance of pods and parts from the sides of their card.
_CARD_PADDING: Final = 10
# Cards show their parts only if that leaves room for this many pods, or for all that they have.
_PODS_BEFORE_PARTS: Final = 2
# The width of each part above its port, as a share of the card's width.
_PART_WIDTHS: Final = {"daemon": 0.29, "tunnel": 0.36, "nic": 0.23}
_PART_PADDING: Final = 2
_PART_HEIGHT: Final = 24
_BRIDGE_HEIGHT: Final = 22
# The distances from the lower edge of a card up to the tops of the parts and of the bridge, and to
# the end of the pods on a card with a bridge, with only the other parts, and with none.
_PARTS_TOP: Final = 32
_BRIDGE_TOP: Final = 68
_PODS_END_ABOVE_BRIDGE: Final = 72
_PODS_END_ABOVE_PARTS: Final = 36
_PODS_END: Final = 2
# Above a bridge, the pods leave room on their left for their veths.
_INDENT_FOR_VETHS: Final = 26
_POD_GAP: Final = 4
# The width that a pod's glyph, its padding and the card's take from its texts.
_POD_PADDING: Final = 46

_STRIP_GAP: Final = 28
_STRIP_POD_PADDING: Final = 56
_MORE_PODS_WIDTH: Final = 86

_SERVICES_TOP: Final = 4
_SERVICE_GAP: Final = 56
_SERVICE_PADDING: Final = 40
# If some Services are hidden, all get the same width, so that one can replace another in its place.
_UNIFORM_SERVICE_WIDTH: Final = 290.0
_MORE_SERVICES_WIDTH: Final = 110

# Where the caption on a segment's bar can begin, and how much of the bar's edge labels may touch.
_SEGMENT_CAPTION_X: Final = 120
_SEGMENT_EDGE: Final = 4


def place_workloads(
    layout: Layout, snapshot: Snapshot, view: View, hosts: Sequence[Machine]
) -> None:
    """Place the parts of the ``hosts``, the pods and the Services, and record the free space."""
    # On a low card, a network without bridges can omit the part that says that pods are routed.
    has_bridges = layout.is_detailed and any(map(_bridge_name, snapshot.evidence.nodes.values()))
    parts_height = _PODS_END_ABOVE_BRIDGE if has_bridges else _PODS_END_ABOVE_PARTS
    if layout.is_detailed:
        _add_subnet_line(layout, snapshot.evidence, hosts, parts_height)
    else:
        layout.has_subnet_line = _needs_subnet_line(layout, snapshot.evidence, hosts)
    if layout.is_detailed and _room_below_pods(layout) >= parts_height:
        for machine in hosts:
            node = snapshot.evidence.nodes.get(machine.name)
            if node is not None and machine.interfaces:
                _place_parts(layout, machine, node)
    wanted = view.pinned | {view.selected}
    _place_pods(layout, wanted)
    _place_strip(layout, snapshot, view)
    _place_services(layout, snapshot, wanted)
    _record_space(layout)


def _add_subnet_line(
    layout: Layout, evidence: Evidence, hosts: Sequence[Machine], parts_height: float
) -> None:
    """Give subnets their own line if they need one, unless that hides the first pod."""
    row = layout.lanes[0]
    if row.bottom - row.top < layout.least_full_card_height + 2 * LINE_HEIGHT:
        return
    had_parts = _room_below_pods(layout) >= parts_height
    layout.has_subnet_line = _needs_subnet_line(layout, evidence, hosts)
    # Shortened IPv4 subnets still differ, so the parts matter more.
    if had_parts and _room_below_pods(layout) < parts_height and 6 not in evidence.versions:
        layout.has_subnet_line = False


def _needs_subnet_line(layout: Layout, evidence: Evidence, hosts: Sequence[Machine]) -> bool:
    """Return whether the subnets of any host that has a card do not fit beside its address."""
    for host in hosts:
        box = layout.boxes.get(key("machine", host.name))
        if box and needs_subnet_line(host, evidence, layout, box):
            return True
    return False


def _room_below_pods(layout: Layout) -> float:
    """Return the height that the cards of the only row have below their first pods."""
    row = layout.lanes[0]
    most_pods = max(map(len, layout.inventory.pods_on.values()), default=0)
    pitch = POD_PITCH + LINE_HEIGHT if layout.inventory.is_dual_stack else POD_PITCH
    pods_height = max(1, min(_PODS_BEFORE_PARTS, most_pods)) * pitch
    return row.bottom - row.top - layout.header_height - pods_height


def _place_parts(layout: Layout, machine: Machine, node: NodeState) -> None:
    """Place a machine's NIC, tunnel device and routing daemon above their ports, and its bridge."""
    card = key("machine", machine.name)
    box = layout.boxes[card]
    bridge = _bridge_name(node)
    names = {"nic": machine.nic.name}
    tunnel = _tunnel_name(node, bridge)
    if tunnel is not None:
        names["tunnel"] = tunnel
    daemons = [session["daemon"] for session in node["sessions"] if session["protocol"] != "API"]
    if daemons:
        names["daemon"] = daemons[-1]
    is_crowded = box.w < WIDE_CARD_WIDTH and any(
        width_of(name) + _PART_PADDING > box.w * _PART_WIDTHS[role] for role, name in names.items()
    )
    if is_crowded:
        names.pop("daemon", None)

    parts = {}
    for role, name in names.items():
        width = box.w * _PART_WIDTHS[role]
        port_x, _ = layout.port(card, role)
        x = port_x - width / 2
        if role == "tunnel" and is_crowded:
            # The tunnel device also takes the place of the daemon.
            width = x + width - box.x - _CARD_PADDING
            x = box.x + _CARD_PADDING
        parts[role] = Part(name, Box(x=x, y=box.bottom - _PARTS_TOP, w=width, h=_PART_HEIGHT))
    if machine.kind != "client" and _room_below_pods(layout) >= _PODS_END_ABOVE_BRIDGE:
        bridge_box = Box(
            x=box.x + _CARD_PADDING,
            y=box.bottom - _BRIDGE_TOP,
            w=box.w - 2 * _CARD_PADDING,
            h=_BRIDGE_HEIGHT,
        )
        # Without a bridge, the part has no name and says that the pods are routed.
        parts["bridge"] = Part(bridge, bridge_box)
    layout.parts[card] = parts


def _bridge_name(node: NodeState) -> str:
    for device in root_namespace(node)["devices"]:
        if device["kind"] == "bridge":
            return device["name"]
    return ""


def _tunnel_name(node: NodeState, bridge: str) -> str | None:
    """Return the caption of a machine's tunnel device, or None if it has no tunnel."""
    names = [tunnel["device"] for tunnel in node["tunnels"] if tunnel["kind"] != "direct"]
    for device in root_namespace(node)["devices"]:
        if device["kind"] in ("vxlan", "ipip"):
            names.append(device["name"])
    if not names:
        return None
    if names[0] == bridge:
        # A tunnel in user space has no separate device, so its kind names it.
        for tunnel in node["tunnels"]:
            if tunnel["device"] == bridge:
                return tunnel["kind"]
    return names[0]


def _choose[Item: Pod | Service](
    items: Sequence[Item], room: int, wanted: Container[str] = ()
) -> list[Item]:
    """Return the items that fit, in their order, preferring those with ``wanted`` keys.

    If not all of them fit, one place is left for the number of the others.
    """
    if len(items) <= room:
        return list(items)
    wanted_first = sorted(items, key=lambda item: item.key not in wanted)
    kept = {item.key for item in wanted_first[: room - 1]}
    return [item for item in items if item.key in kept]


def _place_pods(layout: Layout, wanted: Container[str]) -> None:
    """Give each pod its home, and a box on its machine's card if there is room."""
    for machine, pods in layout.inventory.pods_on.items():
        home = key("machine", machine) if machine else MORE_PODS
        for pod in pods:
            layout.homes[pod.key] = home
        if home in layout.boxes and home not in layout.servers:
            _place_on_card(layout, home, pods, wanted)


def _place_on_card(layout: Layout, card: str, pods: Sequence[Pod], wanted: Container[str]) -> None:
    box = layout.boxes[card]
    if box.w < MEDIUM_CARD_WIDTH:
        return
    parts = layout.parts.get(card, {})
    if "bridge" in parts:
        indent, pods_end = _INDENT_FOR_VETHS, _PODS_END_ABOVE_BRIDGE
    elif parts:
        indent, pods_end = _CARD_PADDING, _PODS_END_ABOVE_PARTS
    else:
        indent, pods_end = _CARD_PADDING, _PODS_END
    height = box.h - layout.header_height - pods_end
    pitch = _pod_pitch(layout, pods, text_width=box.w - indent - _POD_PADDING, height=height)
    room = int(height // pitch)
    if room <= 0:
        return
    for index, pod in enumerate(_choose(pods, room, wanted)):
        layout.boxes[pod.key] = Box(
            x=box.x + indent,
            y=box.y + layout.header_height + index * pitch,
            w=box.w - indent - _CARD_PADDING,
            h=pitch - _POD_GAP,
        )
        layout.inside.add(pod.key)


def _pod_pitch(layout: Layout, pods: Sequence[Pod], *, text_width: float, height: float) -> int:
    """Return the distance between a card's pods; they get lines for addresses if all still fit."""
    wanted_lines = 0
    if any(_one_line_width(pod) > text_width for pod in pods):
        wanted_lines += 1
    if layout.inventory.is_dual_stack:
        wanted_lines += 1
    pitch = POD_PITCH
    for _ in range(wanted_lines):
        if len(pods) * (pitch + LINE_HEIGHT) <= height:
            pitch += LINE_HEIGHT
    return pitch


def _one_line_width(pod: Pod) -> float:
    """Return the least width of a pod's name with its first address beside it."""
    address = pod.addresses[0] if pod.addresses else ""
    return width_of(f"{workload_of(pod.name)}…{address}")


def _place_strip(layout: Layout, snapshot: Snapshot, view: View) -> None:
    """Name the pods that matter now and have no room on a card."""
    with_traffic: set[str] = set()
    for flow in snapshot.flows:
        with_traffic |= {flow.client, flow.server}
    candidates = _strip_candidates(layout, view, with_traffic)
    layout.strip = _most_notable(layout, candidates, with_traffic, view.pinned | {view.selected})

    omitted = len(candidates) - len(layout.strip)
    pending = [pod for pod in layout.inventory.pods_on.get("", ()) if pod not in candidates]
    if omitted:
        layout.strip_rest = f"+{counted(omitted, 'pod')}"
    elif pending:
        layout.strip_rest = f"{len(pending)} Pending"

    widths = {}
    for pod in layout.strip:
        widths[pod.key] = width_of(pod.name + pod.machine) + _STRIP_POD_PADDING
    if layout.strip_rest:
        widths[MORE_PODS] = _MORE_PODS_WIDTH
    row = Box(
        x=LEFT, y=layout.strip_end - STRIP_HEIGHT, w=layout.width - 2 * MARGIN, h=STRIP_HEIGHT
    )
    layout.place_centered(widths, row, max_gap=_STRIP_GAP)


def _strip_candidates(layout: Layout, view: View, with_traffic: Container[str]) -> list[Pod]:
    """Return the pods that the strip would name if it had room: those of the selection, if any."""
    inventory = layout.inventory
    hidden = [pod for pod in inventory.pods.values() if pod.key not in layout.inside]
    candidates = hidden
    if layout.inside:
        # The cards name some pods already, so the strip takes only pending and active ones.
        candidates = [pod for pod in hidden if not pod.machine or pod.key in with_traffic]

    machine = view.selected.removeprefix("machine/")
    if selected_pod := inventory.pods.get(view.selected):
        # The strip does not change under the pointer when one of its own pods is selected.
        unchanged_strip = _most_notable(layout, candidates, with_traffic, wanted=view.pinned)
        if selected_pod not in unchanged_strip:
            machine = selected_pod.machine
    if machine and machine in inventory.pods_on:
        candidates = [pod for pod in hidden if pod.machine == machine]
    elif service := inventory.services.get(view.selected):
        candidates = [pod for pod in hidden if pod.key in service.endpoints]
    pinned = [pod for pod in hidden if pod.key in view.pinned and pod not in candidates]
    return pinned + candidates


def _most_notable(
    layout: Layout, pods: list[Pod], with_traffic: Container[str], wanted: Container[str]
) -> list[Pod]:
    """Choose the pods of the strip: wanted ones, then those with problems, then with traffic."""

    def rank(pod: Pod) -> tuple[bool, bool]:
        has_no_problem = pod.state.tone in ("good", "idle")
        return has_no_problem, pod.key not in with_traffic

    chosen = _choose(sorted(pods, key=rank), layout.horizontal(MAX_STRIP_PODS), wanted)
    return sorted(chosen, key=pods.index)


def _place_services(layout: Layout, snapshot: Snapshot, wanted: Container[str]) -> None:
    services = list(layout.inventory.services.values())
    shown = _services_to_show(services, layout.horizontal(MAX_SERVICES), snapshot, wanted)
    widths = {}
    if len(shown) == len(services):
        for service in shown:
            name_width = width_of(service.name, MEDIUM_SIZE, bold=True)
            text_width = max([name_width, *map(width_of, service.addresses)])
            widths[service.key] = text_width + _SERVICE_PADDING
    else:
        for service in shown:
            widths[service.key] = _UNIFORM_SERVICE_WIDTH
        for service in services:
            if service.key not in widths:
                layout.homes[service.key] = MORE_SERVICES
        widths[MORE_SERVICES] = _MORE_SERVICES_WIDTH
    row = Box(
        x=LEFT, y=_SERVICES_TOP, w=layout.width - 2 * MARGIN, h=layout.services_end - _SERVICES_TOP
    )
    layout.place_centered(widths, row, max_gap=_SERVICE_GAP)


def _services_to_show(
    services: Sequence[Service], room: int, snapshot: Snapshot, wanted: Container[str]
) -> list[Service]:
    """Return the Services that get a box, from left to right."""
    shown = _choose(services, room)
    if len(shown) > 2 and shown[-2].is_system and not shown[0].is_system:
        # The user's Services stand in the middle, between the system's.
        shown.insert(0, shown.pop(-2))

    faulty = set(map(finding_key, snapshot.findings))
    with_traffic = {involved for flow in snapshot.flows for involved in flow.involved_keys}
    ranked = sorted(
        services, key=lambda service: (service.key not in faulty, service.key not in with_traffic)
    )
    notable = _choose(ranked, room, wanted)
    # A notable Service takes the place of an idle one, and the others stay where they are.
    missing = [service for service in services if service in notable and service not in shown]
    for index, service in enumerate(shown):
        if service not in notable:
            shown[index] = missing.pop(0)
    return shown


def _record_space(layout: Layout) -> None:
    """Record what the labels and the lines that are added later must avoid."""
    cards, segment_bars = [], []
    for name, box in layout.boxes.items():
        if name.startswith("segment/"):
            segment_bars.append(box)
        elif name not in layout.inside:
            cards.append(box)
    captions = []
    for outline in layout.outlines:
        # These offsets match those with which ``wire.areas`` draws the caption.
        width = min(outline.box.w - 10, width_of(outline.caption, bold=True))
        captions.append(Box(x=outline.box.x + 7, y=outline.box.y + 5, w=width, h=12))
    bar_interiors, bar_captions = [], []
    for bar in segment_bars:
        bar_interiors.append(bar.grown(-_SEGMENT_EDGE))
        bar_captions.append(bar._replace(x=_SEGMENT_CAPTION_X, w=bar.w - SEGMENT_ENDS_WIDTH))

    layout.space = Space(
        area=Box(x=0, y=0, w=layout.width, h=layout.height),
        cards=(*cards, *segment_bars),
        labels=(*captions, *bar_interiors),
    )
    # Lines may cross a segment near its ends, where it has no text.
    layout.obstacles = (*cards, *captions, *bar_captions)
    for corners in layout.fixed_lines():
        layout.space.add_line(corners)
