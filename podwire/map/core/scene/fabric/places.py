"""Defines the layout of a routed cluster, and the paths between its machines.

Two racks and two spines look like this::

      ┌ rack-0 ──────┐   ┌ rack-1 ──────┐
      │ [node-0]─┐   │   │ [node-2]─┐   │     the *hosts*, in one *block* for each rack
      │ [node-1]─┤   │   │ [node-3]─┤   │     *cables*, which share a *rail* beside their column
      └──────────│───┘   └──────────│───┘
        ━━━━┯━━━━┷         ━━━━┯━━━━┷         a *bar* for each shared segment
         [tor-0]            [tor-1]           the first *tier*
            │    ╲        ╱    │              a link of two machines is a plain line
         [spine-0]        [spine-1]           the second tier
      ━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━     the management network, with the servers below it

A few hosts get full cards with their devices instead of one line each.
"""

from __future__ import annotations

import functools
import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.topology import Topology
from podwire.map.core.scene.places import Layout
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.net.topology import Segment
    from podwire.map.core.scene.geometry import Box, Point
    from podwire.map.core.scene.states import FaultBetween

# The ports of a host with one line are this far beside it.  Marks hang below a port, so the ports
# are above the middle of the line.
_PORT_GAP: Final = 4
_PORT_RISE: Final = 10


class Wiring(NamedTuple):
    """How one segment is drawn: a cable from each card to where the cables meet."""

    # The key that a click selects: that of the segment, or of the link between its two machines.
    key: str
    segment: Segment
    # The corners of each cable, starting at its card, by the card's key.
    cables: Mapping[str, list[Point]]
    # The two ends of the bar on which the cables meet; without one, they meet at a point.
    bar: tuple[Point, Point] | None = None

    def between(self, one: str, other: str) -> list[Point]:
        """Return the corners from one card to another."""
        outward, inward = list(self.cables[one]), list(self.cables[other])
        if outward[-1] == inward[-1]:
            inward.pop()
            # Two hosts of a rack share a rail, which a packet between them does not leave.
            if self.bar and len(outward) > 2 and len(inward) > 1:
                outward.pop()
        return [*outward, *reversed(inward)]


@dataclass
class FabricLayout(Layout):
    """The layout of a routed cluster.  Its only row, with its lanes, is that of the hosts."""

    topology: Topology = field(default_factory=Topology)
    # Whether the hosts have full cards.
    has_devices: bool = False
    # The keys of the cards below the hosts, from the top and from the left.
    tiers: list[list[str]] = field(default_factory=list)
    # By the name of the segment.
    wirings: dict[str, Wiring] = field(default_factory=dict)

    @functools.cached_property
    def routers(self) -> frozenset[str]:
        """The names of the routers."""
        return frozenset(router.name for router in self.topology.of_kind("router"))

    @property
    def host_cards(self) -> Sequence[str]:
        """The keys of the cards in the row of hosts."""
        return self.lanes[0].row.keys

    @property
    def is_detailed(self) -> bool:
        return self.has_devices

    @property
    def cards(self) -> list[str]:
        return list(itertools.chain(self.host_cards, *self.tiers, self.servers))

    @property
    def distant_faults(self) -> list[FaultBetween]:
        return [fault for fault in self.inventory.link_faults if not self._is_on_cables(fault)]

    def _is_on_cables(self, fault: FaultBetween) -> bool:
        """Return whether a drawn link shows the fault for each pair of its machines."""
        for one, other in itertools.product(fault.near, fault.far):
            wiring = self.shared(one, other)
            if wiring is None:
                return False
            # A fault between two nodes of a shared segment is not that of a cable.
            if self.routers.isdisjoint((one, other)) and len(wiring.cables) != 2:
                return False
        return True

    def shared(self, one: str, other: str, device: str = "") -> Wiring | None:
        """Return a segment that joins two machines, preferably on ``other``'s ``device``."""
        machines = self.topology.by_name
        if one not in machines or other not in machines:
            return None
        segments_of_one = {nic.segment for nic in machines[one].interfaces}
        for nic in sorted(machines[other].interfaces, key=lambda nic: nic.name != device):
            if nic.segment in segments_of_one and nic.segment in self.wirings:
                return self.wirings[nic.segment]
        return None

    def device(self, machine: str, name: str) -> Box | None:
        parts = self.parts.get(key("machine", machine))
        # One box stands for all NICs of a host.
        if parts and any(nic.name == name for nic in self.topology.by_name[machine].interfaces):
            return parts["nic"].box
        return super().device(machine, name)

    def port(self, card: str, role: str) -> Point:
        if self.has_devices or card not in self.host_cards:
            return super().port(card, role)
        box = self.boxes[card]
        if role == "daemon":
            return box.x - _PORT_GAP, box.cy - _PORT_RISE
        return box.right + _PORT_GAP, box.cy - _PORT_RISE

    def wire(self, source: str, target: str, *, device: str = "") -> list[Point]:
        """Return the corners of the link between two neighbors, or of a new line between others."""
        one, other = self.card(source), self.card(target)
        if not one or not other or one == other:
            return []
        if wiring := self.shared(source, target, device):
            return wiring.between(one, other)
        return self.connect(one, other)

    def fixed_lines(self) -> Iterator[list[Point]]:
        for wiring in self.wirings.values():
            yield from wiring.cables.values()
            if wiring.bar:
                yield list(wiring.bar)
