"""Sorts the machines of a routed cluster by their distance from the nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.net.topology import Machine, Topology


def neighbors(machine: Machine, topology: Topology) -> Iterator[Machine]:
    """Yield the other machines on a machine's links, in the order of its interfaces."""
    for interface in machine.interfaces:
        if interface.segment != MANAGEMENT:
            ports = topology.ports[interface.segment]
            yield from (other for other, _ in ports if other.name != machine.name)


def _segments(machines: Iterable[Machine]) -> set[str]:
    return {nic.segment for machine in machines for nic in machine.interfaces}


def tiers_of(topology: Topology) -> list[list[Machine]]:
    """Return the nodes with the other hosts on their links, and then each further tier."""
    machines = topology.of_kind("node", "machine", "client", "router")
    access = _segments(topology.of_kind("node"))
    others = (each for each in machines if each.kind != "router")
    hosts = [each for each in others if each.rack or access & _segments([each])]
    tiers, placed = [hosts], {each.name for each in hosts}
    while rest := [each for each in machines if each.name not in placed]:
        reached = _segments(tiers[-1])
        # The router of an empty rack stands with the others.
        tier = [each for each in rest if each.role == "tor" or reached & _segments([each])]
        tiers.append(tier or rest[:1])
        placed.update(each.name for each in tiers[-1])
    return tiers


def blocks_of(hosts: Sequence[Machine], topology: Topology) -> list[list[Machine]]:
    """Group hosts by their rack, or else by their gateway; the blocks of a zone are adjacent."""
    found: dict[str, list[Machine]] = {each.rack: [] for each in topology.of_kind("router")}
    for each in hosts:
        router = topology.by_address.get(each.gateways[0]) if each.gateways else None
        name = each.rack or f"/{router.name if router else each.nic.segment}"
        found.setdefault(name, []).append(each)
    blocks = [each for each in found.values() if each]
    zones = [each[0].zone for each in blocks]
    return sorted(blocks, key=lambda each: zones.index(each[0].zone))


def centers(wanted: Sequence[float], pitch: float, left: float, right: float) -> list[float]:
    """Return the positions nearest to the sorted ``wanted`` ones that are ``pitch`` apart."""
    # Each run of adjacent items has the sum of the starts that they want, and its length.
    runs: list[tuple[float, int]] = []
    for index, x in enumerate(wanted):
        total, count = x - index * pitch, 1
        while runs and runs[-1][0] / runs[-1][1] > total / count:
            before = runs.pop()
            total, count = total + before[0], count + before[1]
        runs.append((total, count))
    last = right - (len(wanted) - 1) * pitch
    starts: list[float] = []
    for total, count in runs:
        starts += [max(left, min(last, total / count))] * count
    return [start + index * pitch for index, start in enumerate(starts)]
