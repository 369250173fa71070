"""Gives everything on the map its place.

From the top: Services, a strip of pods, rows of machines with their lanes, and the servers.
Places depend on what exists, not on its state, so nothing moves when a fault appears.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.map.core.keys import finding_key
from podwire.emulator.map.core.scene.geometry import Box, bounds, spread, width_of, workload_of
from podwire.emulator.map.core.scene.inventory import Pod, Service, inventory_of
from podwire.emulator.map.core.scene.routing import ports, route
from podwire.emulator.map.core.scene.rows import MAX_COLUMNS, Row, areas_of, plan_rows, runs
from podwire.emulator.map.core.scene.space import Space
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.map.core.scene.geometry import Point
    from podwire.emulator.map.core.scene.inventory import Inventory, LinkFault
    from podwire.emulator.map.core.scene.routing import Port
    from podwire.emulator.map.core.snapshot import Snapshot, View
    from podwire.emulator.net.topology import Machine

# The picture's area in a window of 1280 x 720.  A larger picture scrolls, and is never scaled down.
WIDTH: Final = 940
HEIGHT: Final = 556
LEFT: Final = 30
RIGHT: Final = WIDTH - LEFT
# The cable and the tunnel that join the rows.
WIRE_SPINE: Final = 12
TUNNEL_SPINE: Final = WIDTH - 12
MAX_SERVICES: Final = 6
MAX_STRIP_PODS: Final = 5
# With more clients than this, they stand among the nodes.
MAX_CLIENTS_BELOW: Final = 2
LINE: Final = 14
POD_PITCH: Final = 28
MIN_CARD_HEIGHT: Final = 40
# A card with one line of text, and the least height of one with devices.
LOW_CARD: Final = 26
_WITH_DEVICES: Final = 190
# The gap between the cards of a row with up to so many columns.
_GAPS: Final = ((3, 56), (5, 28), (6, 22), (8, 20), (MAX_COLUMNS, 13))
# The keys of the counters of what has no room.
MORE_SERVICES: Final = "more/services"
MORE_PODS: Final = "more/pods"
_Item = TypeVar("_Item", bound=Pod | Service)


class Lanes(NamedTuple):
    """The cards of a row, and the heights of the lines below them."""

    row: Row
    top: float
    bottom: float
    control: float
    tunnel: float
    wire: float


@dataclass
class Layout:
    """The box of each key that is drawn; ``homes`` has the key that counts each of the others."""

    inventory: Inventory
    width: float = WIDTH
    height: float = HEIGHT
    boxes: dict[str, Box] = field(default_factory=dict)
    homes: dict[str, str] = field(default_factory=dict)
    lanes: list[Lanes] = field(default_factory=list)
    groups: Mapping[str, Sequence[str]] = field(default_factory=dict)
    # The style, caption and box of each zone, rack or other area.
    outlines: list[tuple[str, str, Box]] = field(default_factory=list)
    # The keys of the machines below the segment.
    servers: list[str] = field(default_factory=list)
    # The pods that are named above the machines, and the number of those left out.
    strip: list[Pod] = field(default_factory=list)
    strip_rest: str = ""
    # For each machine, its "bridge", "tunnel", "nic" and "daemon" with their names and boxes.
    parts: dict[str, dict[str, tuple[str, Box]]] = field(default_factory=dict)
    # The pods that are named on their machines' cards.
    inside: set[str] = field(default_factory=set)
    # What lines must not cross; with ``space``, it is set when all boxes have their places.
    obstacles: tuple[Box, ...] = ()
    space: Space = field(default_factory=lambda: Space(Box(0, 0, WIDTH, HEIGHT)))

    @property
    def header(self) -> float:
        """The height of the name and the addresses on a large card."""
        return 52 + LINE * self.inventory.is_dual_stack

    @property
    def services_end(self) -> float:
        """The lower edge of the tallest Service."""
        lines = (len(each.addresses) for each in self.inventory.services.values())
        return 32 + LINE * max((1, *lines))

    @property
    def is_detailed(self) -> bool:
        """Whether the machines stand in one row, with their devices."""
        return len(self.lanes) == 1

    @property
    def cards(self) -> list[str]:
        """The keys of the machines and groups, in the order of reading."""
        return [name for each in self.lanes for name in each.row.keys] + self.servers

    @property
    def distant_faults(self) -> list[LinkFault]:
        """The faults that no drawn link shows."""
        return self.inventory.link_faults

    def fixed_lines(self) -> Iterator[list[Point]]:
        """Yield the corners of the lines whose places the layout itself decides."""
        for each in self.lanes:
            heights = {"daemon": each.control, "tunnel": each.tunnel, "nic": each.wire}
            for role, y in heights.items():
                yield [(WIRE_SPINE, y), (TUNNEL_SPINE, y)]
                starts = (self.port(card, role) for card in each.row.keys)
                yield from ([start, (start[0], y)] for start in starts)
        for x in (WIRE_SPINE, RIGHT + 8, TUNNEL_SPINE) if self.lanes[1:] else ():
            yield [(x, self.lanes[0].control), (x, self.lanes[-1].wire)]

    def connect(self, one: str, other: str, sides: str = "lrtb") -> list[Point]:
        """Return the corners of a new line between two keys; it passes no card."""

        def ports_of(name: str) -> tuple[Port, ...]:
            box = self.boxes[name]
            if name in self.inside:
                return ports(box, self.boxes[self.homes[name]], "lr")
            kind = name.partition("/")[0]
            return ports(box, box, {"service": "b", "gateway": "b", "pod": "tb"}.get(kind, sides))

        area, lines = self.space.area.grown(-4), self.space.lines
        corners = route(area, self.obstacles, lines, ports_of(one), ports_of(other))
        self.space.add_line(corners)
        return [*corners] if corners or sides == "lrtb" else self.connect(one, other)

    def shown(self, name: str) -> str:
        """Return the key that is drawn for a key: itself, or the one that counts it, or ""."""
        while name and name not in self.boxes:
            name = self.homes.get(name, "")
        return name

    def find(self, name: str) -> Box | None:
        """Return the box of a key, or of the card that counts it."""
        return self.boxes.get(self.shown(name))

    def card(self, machine: str) -> str:
        """Return the key of the card that shows or counts a machine, or ""."""
        return self.shown(key("machine", machine))

    def device(self, machine: str, name: str) -> Box | None:
        """Return the box of a machine's bridge, tunnel device or NIC, if it is drawn."""
        parts = self.parts.get(key("machine", machine), {}).items()
        return next((box for role, (each, box) in parts if each == name and role != "daemon"), None)

    def lanes_of(self, card: str) -> Lanes:
        """Return the lanes to which a card is connected."""
        return next((each for each in self.lanes if card in each.row.keys), self.lanes[-1])

    def port(self, card: str, role: str) -> Point:
        """Return where a card's "nic", "tunnel" or "daemon" connects."""
        box = self.boxes[card]
        if card in self.servers:
            return box.cx + (0 if role == "nic" else -30), box.y
        return box.x + box.w * {"daemon": 0.18, "tunnel": 0.53, "nic": 0.85}[role], box.bottom

    def wire(
        self,
        source: str,
        target: str,
        *,
        tunnel: bool = False,
        device: str = "",
    ) -> list[Point]:
        """Return the corners of the cables or the tunnel to a machine and its ``device``."""
        one, other = self.card(source), self.card(target)
        if not one or not other:
            return []
        tunnel = tunnel and one not in self.servers and other not in self.servers
        role, x = ("tunnel", TUNNEL_SPINE) if tunnel else ("nic", WIRE_SPINE)
        start, end = self.port(one, role), self.port(other, role)
        near = self.lanes_of(one).tunnel if tunnel else self.lanes_of(one).wire
        far = self.lanes_of(other).tunnel if tunnel else self.lanes_of(other).wire
        spine = [(x, near), (x, far)] if near != far else []
        return [start, (start[0], near), *spine, (end[0], far), end]


def flat_layout(snapshot: Snapshot, view: View) -> Layout:
    """Place the machines, pods and Services of a cluster with one segment."""
    evidence = snapshot.evidence
    found = Layout(inventory_of(snapshot, view))
    below = [*evidence.topology.of_kind("server"), *evidence.topology.of_kind("gateway")]
    if len(clients := evidence.topology.of_kind("client")) <= MAX_CLIENTS_BELOW:
        below += clients
    found.servers = [key("machine", each.name) for each in below]
    names = {each.name for each in below}
    machines = [each for each in evidence.topology.machines if each.name not in names]
    areas = areas_of(machines, evidence.hosts)
    machines.sort(key=lambda each: (each.kind == "client", areas.get(each.name, "")))
    plan = plan_rows(
        machines, view.opened, notable(snapshot, view, found.inventory), evidence.hosts
    )
    found.groups = plan.groups
    captions = {key("machine", name): area for name, area in areas.items()}
    for group, members in plan.groups.items():
        found.homes |= {key("machine", each): group for each in members}
        if members[0] in areas and len({areas.get(each) for each in members}) == 1:
            captions[group] = areas[members[0]]
    _place_rows(found, plan.rows, captions)
    place_servers(found, "".join(each.name for each in evidence.topology.segments[:1]))
    place_workloads(found, snapshot, view, machines)
    return found


def place_servers(found: Layout, segment: str) -> None:
    """Place a segment on the last lane, and the servers below it."""
    width = found.width
    if segment:
        found.boxes[key("segment", segment)] = Box(4, found.lanes[-1].wire - 10, width - 8, 20)
    row = Box(LEFT, found.height - LOW_CARD - 2, width - 2 * LEFT, LOW_CARD)
    _place_row(found, dict.fromkeys(found.servers, 240), row, 40)


def place_workloads(
    found: Layout, snapshot: Snapshot, view: View, hosts: Sequence[Machine]
) -> None:
    """Place the devices of the hosts, the pods and the Services, and measure what is left."""
    wanted = view.pinned | {view.selected}
    if found.is_detailed and found.lanes[0].bottom - found.lanes[0].top >= _WITH_DEVICES:
        for machine in hosts:
            _place_parts(found, machine, snapshot.evidence)
    _place_pods(found, wanted)
    _place_strip(found, view, {each for flow in snapshot.flows for each in flow[:2]})
    _place_services(found, snapshot, wanted)
    boxes = {name: box for name, box in found.boxes.items() if name not in found.inside}
    texts = [
        Box(box.x + 7, box.y + 5, min(box.w - 10, width_of(caption, bold=True)), 12)
        for _, caption, box in found.outlines
    ]
    bars = [boxes.pop(name) for name in [*boxes] if name.startswith("segment/")]
    area = Box(0, 0, found.width, found.height)
    found.space = Space(
        area, (*boxes.values(), *bars), labels=(*texts, *(e.grown(-4) for e in bars))
    )
    # Lines may cross a segment near its ends, where it has no text.
    found.obstacles = (*boxes.values(), *texts, *(e._replace(x=120, w=e.w - 232) for e in bars))
    for corners in found.fixed_lines():
        found.space.add_line(corners)


def notable(snapshot: Snapshot, view: View, inventory: Inventory) -> list[str]:
    """Return the machines that should not disappear in a group, the most important first."""
    names = []
    for wanted in (*sorted(view.pinned), view.selected):
        pod = inventory.pods.get(wanted)
        names.append(pod.machine if pod else wanted.removeprefix("machine/"))
    names += [name for name, state in inventory.states.items() if state.tone == "bad"]
    for finding in snapshot.findings:
        names += finding.node, finding.peer
    return names + [name for name, state in inventory.states.items() if state.tone == "busy"]


def _place_rows(found: Layout, rows: Sequence[Row], captions: Mapping[str, str]) -> None:
    heading, top = 18 if captions else 0, found.services_end + 78
    # The distances of the lanes below the last row, which have the labels.
    last_depths = (40, 78, 116) if len(rows) == 1 else (18, 42, 68)
    band = (58 if len(rows) == 2 else 37) - min(heading, 14)
    fixed = top + band * (len(rows) - 1) + last_depths[-1] + 50 + heading * len(rows)
    weights = sum(each.weight for each in rows)
    unit = max(MIN_CARD_HEIGHT, (HEIGHT - fixed) / weights)
    found.height = round(fixed + unit * weights)
    for row in rows:
        top += heading
        gap = next(gap for columns, gap in _GAPS if row.columns <= columns)
        width = min(280, (RIGHT - LEFT - gap * (row.columns - 1)) / row.columns)
        edges = spread([width] * row.columns, LEFT, RIGHT, gap)
        bottom = top + unit * row.weight
        for name, x in zip(row.keys, edges, strict=False):
            found.boxes[name] = Box(x, top, width, bottom - top)
        for caption, cards in runs(row.keys, captions):
            box = bounds(found.boxes[each] for each in cards).grown(4)
            found.outlines.append(("area", caption, box._replace(y=top - 21, h=box.h + 17)))
        if row.caption:
            found.outlines.append(("area", row.caption, Box(LEFT, top, RIGHT - LEFT, bottom - top)))
        depths = last_depths if row is rows[-1] else (6, 11.5, 17)
        found.lanes.append(Lanes(row, top, bottom, *(bottom + each for each in depths)))
        top = bottom + band


def _place_parts(found: Layout, machine: Machine, evidence: Evidence) -> None:
    card = key("machine", machine.name)
    box, node = found.boxes[card], evidence.nodes.get(machine.name)
    if node is None or not machine.interfaces:
        return
    devices = node["namespaces"][0]["devices"]
    names = {"nic": machine.nic.name}
    tunnels = [each["device"] for each in node["tunnels"] if each["kind"] != "direct"]
    tunnels += [each["name"] for each in devices if each["kind"] in ("vxlan", "ipip")]
    bridge = next((each["name"] for each in devices if each["kind"] == "bridge"), "")
    if tunnels:
        # A tunnel in user space has no device of its own.
        kinds = (each["kind"] for each in node["tunnels"] if each["device"] == bridge)
        names["tunnel"] = next(kinds, bridge) if tunnels[0] == bridge else tunnels[0]
    daemons = [each["daemon"] for each in node["sessions"] if each["protocol"] != "API"]
    if daemons and box.w >= 190:
        names["daemon"] = daemons[-1]
    parts = found.parts[card] = {}
    for role, name in names.items():
        width = box.w * {"daemon": 0.29, "tunnel": 0.36, "nic": 0.23}[role]
        x = found.port(card, role)[0] - width / 2
        if role == "tunnel" and box.w < 190:
            x, width = box.x + 10, x + width - box.x - 10
        parts[role] = name, Box(x, box.bottom - 32, width, 24)
    if machine.kind != "client":
        parts["bridge"] = bridge, Box(box.x + 10, box.bottom - 68, box.w - 20, 22)


def _first(items: Sequence[_Item], room: int, wanted: frozenset[str]) -> list[_Item]:
    """Return the items that fit, in order; if some do not, one place is left for their number."""
    if len(items) <= room:
        return [*items]
    kept = {each.key for each in sorted(items, key=lambda each: each.key not in wanted)[: room - 1]}
    return [each for each in items if each.key in kept]


def _place_pods(found: Layout, wanted: frozenset[str]) -> None:
    for machine, pods in found.inventory.pods_on.items():
        card = key("machine", machine) if machine else MORE_PODS
        found.homes |= {each.key: card for each in pods}
        box = found.boxes.get(card)
        if box is None or card in found.servers:
            continue
        devices_height, indent = (72, 26) if card in found.parts else (2, 10)
        height, pitch = box.h - found.header - devices_height, POD_PITCH
        lines = (f"{workload_of(each.name)}…{''.join(each.addresses[:1])}" for each in pods)
        is_narrow = any(width_of(each) > box.w - indent - 46 for each in lines)
        for _ in range(is_narrow + found.inventory.is_dual_stack):
            pitch += LINE if len(pods) * (pitch + LINE) <= height else 0
        room = int(height // pitch)
        named = _first(pods, room, wanted) if room > 0 and box.w >= 130 else []
        for index, pod in enumerate(named):
            y = box.y + found.header + index * pitch
            found.boxes[pod.key] = Box(box.x + indent, y, box.w - indent - 10, pitch - 4)
            found.inside.add(pod.key)


def _place_strip(found: Layout, view: View, talking: set[str]) -> None:
    """Name the pods that matter now and have no room on a card."""
    inventory, selected = found.inventory, view.selected
    hidden = [each for each in inventory.pods.values() if each.key not in found.inside]

    def most_notable(pods: list[Pod], wanted: frozenset[str]) -> list[Pod]:
        ranked = sorted(
            pods, key=lambda e: (e.state.tone in ("good", "idle"), e.key not in talking)
        )
        return sorted(_first(ranked, MAX_STRIP_PODS, wanted), key=pods.index)

    pods = [each for each in hidden if not found.inside or not each.machine or each.key in talking]
    machine = selected.removeprefix("machine/")
    # The strip does not change under the pointer when one of its pods is selected.
    if (pod := inventory.pods.get(selected)) and pod not in most_notable(pods, view.pinned):
        machine = pod.machine
    if machine and machine in inventory.pods_on:
        pods = [each for each in hidden if each.machine == machine]
    elif selected in inventory.services:
        pods = [each for each in hidden if each.key in inventory.services[selected].endpoints]
    pods = [each for each in hidden if each.key in view.pinned and each not in pods] + pods
    found.strip = most_notable(pods, view.pinned | {selected})
    if rest := len(pods) - len(found.strip):
        found.strip_rest = f"+{counted(rest, 'pod')}"
    elif waiting := [each for each in inventory.pods_on.get("", ()) if each not in pods]:
        found.strip_rest = f"{len(waiting)} Pending"
    widths = {each.key: width_of(each.name + each.machine) + 56 for each in found.strip}
    if found.strip_rest:
        widths[MORE_PODS] = 86
    _place_row(found, widths, Box(LEFT, found.services_end + 40, found.width - 2 * LEFT, 24), 28)


def _place_row(found: Layout, widths: Mapping[str, float], row: Box, gap: float) -> None:
    """Center boxes in a row; the widest ones are narrowed until all fit."""
    for most in range(290, 0, -2):
        fitted = [min(most, each) for each in widths.values()]
        if sum(fitted) + 8 * len(fitted) <= row.w:
            break
    for name, x, width in zip(widths, spread(fitted, row.x, row.right, gap), fitted, strict=True):
        found.boxes[name] = row._replace(x=x, w=width)


def _place_services(found: Layout, snapshot: Snapshot, wanted: frozenset[str]) -> None:
    services = [*found.inventory.services.values()]
    faulty, busy = {*map(finding_key, snapshot.findings)}, {e.service for e in snapshot.flows}
    ranked = sorted(services, key=lambda each: (each.key not in faulty, each.key not in busy))
    shown, kept = _first(services, MAX_SERVICES, frozenset()), _first(ranked, MAX_SERVICES, wanted)
    if len(shown) > 2 and shown[-2].is_system and not shown[0].is_system:
        # The user's Services stand in the middle, between the system's.
        shown.insert(0, shown.pop(-2))
    # A notable Service takes the place of an idle one, and the others stay where they are.
    added = (each for each in services if each in kept and each not in shown)
    shown = [each if each in kept else next(added) for each in shown]
    widths = {
        each.key: max((width_of(each.name, 14, bold=True), *map(width_of, each.addresses))) + 40
        for each in shown
    }
    if len(shown) < len(services):
        widths = dict.fromkeys(widths, 290.0) | {MORE_SERVICES: 110}
        found.homes |= {each.key: MORE_SERVICES for each in services if each.key not in widths}
    _place_row(found, widths, Box(LEFT, 4, found.width - 2 * LEFT, found.services_end - 4), 56)
