"""Defines the ``Layout``: the box of everything on the map, and the paths between the boxes.

A flat cluster with one row of machines looks like this::

          <  Service  >   <  Service  >
          [ pod ] [ pod ]  +3 pods            the *strip*: pods that have no room on their cards
      ┌────────────────────────┐ ┌──
      │ node-0                 │ │            a machine's *card*
      │   [ pod ]              │ │            a pod that is *inside* its card
      │ [ bridge             ] │ │
      │ (daemon) [tunnel] [nic]│ │            the *parts* of the machine, by their *roles*
      └────┬────────┬───────┬──┘ └──          a *port* for each role
           ╰┄┄┄┄┄┄┄┄│┄┄┄┄┄┄┄│┄┄┄┄┄┄┄          the *lanes* of the row: control,
                    ╰═══════│═══════          tunnel
      ━━━━━━━━━━━━━━━━━━━━━━┷━━━━━━━          and wire; the last wire lane is the segment
          [ etcd ] [ gateway ]                the *servers*

With several rows, the cards have no parts, each row has its own lanes, and vertical *spines* at the
sides of the picture join them.

Not every key gets a box.  A pod without room is only counted on its machine's card, and a machine
may be counted in a group.  ``homes`` leads from such a key to the one that counts it, and ``shown``
follows that chain, so that a line to any key has somewhere to end.

In an area that is smaller than ``FULL_SIZE``, the gaps shrink first: each is a ``Gap`` with a usual
and a least length.  The page scales down a picture that still does not fit.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.map.core.scene.geometry import Box, spread
from podwire.map.core.scene.routing import ports, route
from podwire.map.core.scene.space import Space
from podwire.map.core.snapshot import FULL_SIZE, Size, key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.map.core.scene.geometry import Point
    from podwire.map.core.scene.inventory import Inventory, Pod
    from podwire.map.core.scene.routing import Port
    from podwire.map.core.scene.rows import Row
    from podwire.map.core.scene.states import FaultBetween

# In an area of this size, the gaps have their least lengths.  No picture is narrower.
TIGHT_SIZE: Final = Size(640, 380)
# The cards stand between ``LEFT`` and ``Layout.right``, which leaves room for the spines.
MARGIN: Final = 30
LEFT: Final = MARGIN
WIRE_SPINE: Final = 12
LINE_HEIGHT: Final = 14
# The distance between the tops of two pods on a card, if each has one line.
POD_PITCH: Final = 28
# The height of a card with one line of text, and the least height of one in a row.
LOW_CARD_HEIGHT: Final = 26
MIN_CARD_HEIGHT: Final = 40
MAX_CARD_WIDTH: Final = 280
# A card needs the first width for a header and pods, and the second one for all its parts.
MEDIUM_CARD_WIDTH: Final = 130
WIDE_CARD_WIDTH: Final = 190
# The least gap between such cards, through which lines lead to their pods.
MIN_FULL_CARD_GAP: Final = 22
# The width at the two ends of a segment's bar together that its caption leaves free.
SEGMENT_ENDS_WIDTH: Final = 232
# The keys of the counters of what has no room.
MORE_SERVICES: Final = "more/services"
MORE_PODS: Final = "more/pods"

_HEADER_HEIGHT: Final = 52
# The lower edge of a Service without its lines of addresses.
_SERVICE_NAME_END: Final = 32
# The position of each role's port on the lower edge of a card, as a share of the card's width.
_PORT_POSITIONS: Final = {"daemon": 0.18, "tunnel": 0.53, "nic": 0.85}
# On the upper edge of a server, the other ports are this far to the left of the NIC's.
_SERVER_PORT_GAP: Final = 30
# A routed line keeps this distance from the border of the picture.
_BORDER_GAP: Final = 4
_ALL_SIDES: Final = "lrtb"
# In place of sides: a line ends beside the name of a tall card, and not on a blank part of it.
AT_NAME: Final = "name"
# The corner of a tall card that has its name, whose middle is that of the name's line.
_NAME_WIDTH: Final = 90
_NAME_HEIGHT: Final = 40
# The sides on which lines may leave the boxes above the machines, by the kind in their keys.
_SIDES_BY_KIND: Final = {"service": "b", "gateway": "b", "ingress": "b", "pod": "tb"}
# The greatest width of a box in ``place_centered``, and the least gap beside it.
_MAX_CENTERED_WIDTH: Final = 290
_MIN_CENTERED_GAP: Final = 8


class Gap(NamedTuple):
    """A length in an area of ``FULL_SIZE``, and in one of ``TIGHT_SIZE``."""

    usual: float
    least: float


# The distance from the Services down to the strip, and the strip's height.
STRIP_OFFSET: Final = Gap(40, least=12)
STRIP_HEIGHT: Final = 24


class Lanes(NamedTuple):
    """A row of cards, with the y of its two edges and of the three lines below it."""

    row: Row
    top: float
    bottom: float
    control: float
    tunnel: float
    wire: float


class Part(NamedTuple):
    """A device or daemon that is drawn on a machine's card."""

    name: str
    box: Box


class Outline(NamedTuple):
    """The background of several cards; ``style`` is "zone", or "area" for racks and all others."""

    style: str
    caption: str
    box: Box


@dataclass
class Layout:
    """The places of everything in one picture; see the sketch above."""

    inventory: Inventory
    # The area that the picture should fill, and the size that it has got.
    size: Size = FULL_SIZE
    width: float = FULL_SIZE.width
    height: float = FULL_SIZE.height
    # The box of each key that is drawn.
    boxes: dict[str, Box] = field(default_factory=dict)
    # The key that contains or counts a pod, a machine or a Service.
    homes: dict[str, str] = field(default_factory=dict)
    # One for each row, from the top.
    lanes: list[Lanes] = field(default_factory=list)
    # The names of the machines in each group, by the group's key.
    groups: Mapping[str, Sequence[str]] = field(default_factory=dict)
    outlines: list[Outline] = field(default_factory=list)
    # The keys of the machines below the segment.
    servers: list[str] = field(default_factory=list)
    # The pods that are named above the machines, and the text that counts those left out.
    strip: list[Pod] = field(default_factory=list)
    strip_rest: str = ""
    # By a card's key, and then by role: "bridge", "tunnel", "nic" or "daemon".
    parts: dict[str, dict[str, Part]] = field(default_factory=dict)
    # The keys of the pods that are named on their machines' cards.
    inside: set[str] = field(default_factory=set)
    # Whether the pods' subnet has its own line in a header, because it is too wide to share one.
    has_subnet_line: bool = False
    # What lines must not cross.  This and ``space`` are set when all boxes have their places.
    obstacles: tuple[Box, ...] = ()
    space: Space = field(default_factory=lambda: Space(Box(0, 0, *FULL_SIZE)))

    def vertical(self, gap: Gap) -> int:
        """Return the length of a vertical gap in this picture."""
        return _shrunk(gap, self.size.height, full=FULL_SIZE.height, tight=TIGHT_SIZE.height)

    def horizontal(self, gap: Gap) -> int:
        """Return the length of a horizontal gap in this picture."""
        return _shrunk(gap, self.width, full=FULL_SIZE.width, tight=TIGHT_SIZE.width)

    def widen_for(self, card_count: int, extra_gaps: float = 0) -> None:
        """Give the picture the width of its area, or more if a row of cards needs that."""
        gaps = (card_count - 1) * MIN_FULL_CARD_GAP + extra_gaps
        needed = 2 * MARGIN + card_count * MEDIUM_CARD_WIDTH + gaps
        self.width = min(FULL_SIZE.width, max(self.size.width, TIGHT_SIZE.width, needed))

    @property
    def right(self) -> float:
        """The right edge of the rows of cards."""
        return self.width - MARGIN

    @property
    def control_spine(self) -> float:
        """The x of the line that joins the control lanes of several rows."""
        return self.right + 8

    @property
    def tunnel_spine(self) -> float:
        """The x of the pipe that joins the tunnel lanes of several rows."""
        return self.width - WIRE_SPINE

    @property
    def strip_end(self) -> float:
        """The lower edge of the strip."""
        return self.services_end + self.vertical(STRIP_OFFSET) + STRIP_HEIGHT

    @property
    def header_height(self) -> float:
        """The height of the name and the addresses on a large card."""
        further_lines = self.inventory.is_dual_stack + self.has_subnet_line
        return _HEADER_HEIGHT + further_lines * LINE_HEIGHT

    @property
    def shows_veths(self) -> bool:
        """Whether pods are indented for the lines that lead to their bridge."""
        return any("bridge" in parts for parts in self.parts.values())

    @property
    def least_full_card_height(self) -> float:
        """The height of a card that has its header and names one pod."""
        return self.header_height + POD_PITCH + 2

    @property
    def services_end(self) -> float:
        """The lower edge of the tallest Service."""
        lines = 1
        for service in self.inventory.services.values():
            lines = max(lines, len(service.addresses))
        return _SERVICE_NAME_END + LINE_HEIGHT * lines

    @property
    def is_detailed(self) -> bool:
        """Whether the machines stand in one row, with their devices."""
        return len(self.lanes) == 1

    @property
    def cards(self) -> list[str]:
        """The keys of the machines and groups, in the order of reading."""
        keys: list[str] = []
        for lanes in self.lanes:
            keys += lanes.row.keys
        return keys + self.servers

    @property
    def distant_faults(self) -> list[FaultBetween]:
        """The faults that no drawn link shows, so that they need their own lines or marks."""
        return self.inventory.link_faults

    def place_centered(self, widths: Mapping[str, float], row: Box, *, max_gap: float) -> None:
        """Center a box for each key in a row; the widest ones are narrowed until all fit."""
        for max_width in range(_MAX_CENTERED_WIDTH, 0, -2):
            fitted = [min(max_width, width) for width in widths.values()]
            if sum(fitted) + _MIN_CENTERED_GAP * len(fitted) <= row.w:
                break
        edges = spread(fitted, left=row.x, right=row.right, max_gap=max_gap)
        for name, x, width in zip(widths, edges, fitted, strict=True):
            self.boxes[name] = row._replace(x=x, w=width)

    def fixed_lines(self) -> Iterator[list[Point]]:
        """Yield the corners of the lines whose places the layout itself decides."""
        for lanes in self.lanes:
            heights = {"daemon": lanes.control, "tunnel": lanes.tunnel, "nic": lanes.wire}
            for role, lane_y in heights.items():
                yield [(WIRE_SPINE, lane_y), (self.tunnel_spine, lane_y)]
                for card in lanes.row.keys:
                    x, y = self.port(card, role)
                    yield [(x, y), (x, lane_y)]
        if len(self.lanes) > 1:
            for x in (WIRE_SPINE, self.control_spine, self.tunnel_spine):
                yield [(x, self.lanes[0].control), (x, self.lanes[-1].wire)]

    def connect(self, one: str, other: str, sides: str = _ALL_SIDES) -> list[Point]:
        """Lay a new line between two keys, and return its corners; none if there is no path.

        The line passes no card, and later lines avoid it.  It leaves machines' cards on the
        preferred ``sides`` if it can; see ``routing.ports`` for the letters, and ``AT_NAME``.
        """
        area = self.space.area.grown(-_BORDER_GAP)
        starts, ends = self._ports_of(one, sides), self._ports_of(other, sides)
        corners = route(area, self.obstacles, self.space.lines, starts, ends)
        if not corners and sides != _ALL_SIDES:
            return self.connect(one, other)
        self.space.add_line(corners)
        return list(corners)

    def _ports_of(self, name: str, sides: str) -> tuple[Port, ...]:
        box = self.boxes[name]
        if name in self.inside:
            return ports(box, card=self.boxes[self.homes[name]], sides="lr")
        kind = name.partition("/")[0]
        sides = _SIDES_BY_KIND.get(kind, sides)
        if sides != AT_NAME:
            return ports(box, card=box, sides=sides)
        if box.h < self.least_full_card_height:
            return ports(box, card=box, sides=_ALL_SIDES)
        first_line = box._replace(h=_NAME_HEIGHT)
        above_name = ports(first_line._replace(w=min(box.w, _NAME_WIDTH)), card=box, sides="t")
        return above_name + ports(first_line, card=box, sides="lr")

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
        for role, part in self.parts.get(key("machine", machine), {}).items():
            if part.name == name and role != "daemon":
                return part.box
        return None

    def lanes_of(self, card: str) -> Lanes:
        """Return the lanes to which a card is connected; a server uses those of the last row."""
        for lanes in self.lanes:
            if card in lanes.row.keys:
                return lanes
        return self.lanes[-1]

    def port(self, card: str, role: str) -> Point:
        """Return where a card's "nic", "tunnel" or "daemon" connects."""
        box = self.boxes[card]
        if card not in self.servers:
            return box.x + box.w * _PORT_POSITIONS[role], box.bottom
        if role == "nic":
            return box.cx, box.y
        return box.cx - _SERVER_PORT_GAP, box.y

    def wire(self, source: str, target: str, *, device: str = "") -> list[Point]:
        """Return the corners of the cables between two machines; none if one is not on the map.

        ``device`` is the interface on which the target receives, in a layout that shows several.
        """
        one, other = self.card(source), self.card(target)
        if not one or not other:
            return []
        start, end = self.port(one, "nic"), self.port(other, "nic")
        start_lane, end_lane = self.lanes_of(one).wire, self.lanes_of(other).wire
        corners = [start, (start[0], start_lane)]
        if start_lane != end_lane:
            corners += (WIRE_SPINE, start_lane), (WIRE_SPINE, end_lane)
        return [*corners, (end[0], end_lane), end]


def _shrunk(gap: Gap, available: float, *, full: float, tight: float) -> int:
    """Return a length between a gap's two, in proportion to the ``available`` room."""
    share = min(1, max(0, (available - tight) / (full - tight)))
    return round(gap.least + (gap.usual - gap.least) * share)
