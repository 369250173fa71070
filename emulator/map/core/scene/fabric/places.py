"""The places of a routed cluster's machines and links, and the paths between them."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.map.core.scene.arrangement import Layout
from podwire.emulator.map.core.snapshot import key
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.map.core.scene.geometry import Box, Point
    from podwire.emulator.map.core.scene.inventory import LinkFault
    from podwire.emulator.net.topology import Segment


class Wiring(NamedTuple):
    """A segment's geometry: the corners from each card to where the cables meet.

    The cables meet on a ``bar``, or without one at a point.  ``key`` selects the segment.
    """

    key: str
    segment: Segment
    cables: Mapping[str, list[Point]]
    bar: tuple[Point, Point] | None = None

    def between(self, one: str, other: str) -> list[Point]:
        """Return the corners from one card to another."""
        near, far = [*self.cables[one]], [*self.cables[other]]
        # Two nodes of a rack share a rail, which a packet between them does not leave.
        if near[-1] == far[-1]:
            far.pop()
            if self.bar and near[2:] and far[1:]:
                near.pop()
        return [*near, *reversed(far)]


@dataclass
class FabricLayout(Layout):
    """A layout whose only lanes are those of the nodes; ``tiers`` has the cards below them."""

    topology: Topology = field(default_factory=Topology)
    has_devices: bool = False
    tiers: list[list[str]] = field(default_factory=list)
    # By the name of the segment.
    wirings: dict[str, Wiring] = field(default_factory=dict)

    @property
    def is_detailed(self) -> bool:
        return self.has_devices

    @property
    def cards(self) -> list[str]:
        return [*itertools.chain(self.lanes[0].row.keys, *self.tiers, self.servers)]

    @property
    def distant_faults(self) -> list[LinkFault]:
        return [each for each in self.inventory.link_faults if not self._is_between_neighbors(each)]

    def _is_between_neighbors(self, fault: LinkFault) -> bool:
        routers = {each.name for each in self.topology.of_kind("router")}
        # A fault between two nodes of a shared segment is not that of a cable.
        return all(
            (wiring := self.shared(*pair)) and (routers & {*pair} or len(wiring.cables) == 2)
            for pair in itertools.product(fault.near, fault.far)
        )

    def shared(self, one: str, other: str, device: str = "") -> Wiring | None:
        """Return a segment that joins two machines; that of ``other``'s ``device`` if it does."""
        known = self.topology.by_name
        if one not in known or other not in known:
            return None
        near = {each.segment for each in known[one].interfaces}
        nics = sorted(known[other].interfaces, key=lambda each: each.name != device)
        found = (self.wirings.get(each.segment) for each in nics if each.segment in near)
        return next(filter(None, found), None)

    def device(self, machine: str, name: str) -> Box | None:
        parts = self.parts.get(key("machine", machine))
        if parts and any(each.name == name for each in self.topology.by_name[machine].interfaces):
            return parts["nic"][1]
        return super().device(machine, name)

    def port(self, card: str, role: str) -> Point:
        box = self.boxes[card]
        if not self.has_devices and card in self.lanes[0].row.keys:
            # Marks hang below a port, so these are above the middle of a node's line.
            return box.x - 4 if role == "daemon" else box.right + 4, box.cy - 10
        return super().port(card, role)

    def wire(
        self, source: str, target: str, *, tunnel: bool = False, device: str = ""
    ) -> list[Point]:
        """Return the corners of the link between two neighbors, or of a line between others."""
        one, other = self.card(source), self.card(target)
        if not one or not other or one == other:
            return []
        if wiring := self.shared(source, target, device):
            return wiring.between(one, other)
        return self.connect(one, other)

    def fixed_lines(self) -> Iterator[list[Point]]:
        for each in self.wirings.values():
            yield from each.cables.values()
            yield [*(each.bar or ())]
