"""Sorts the machines of a routed cluster by their distance from the nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.net.topology import Machine, Topology


def neighbors(machine: Machine, topology: Topology) -> Iterator[Machine]:
    """Yield the other machines on a machine's links, in the order of its interfaces."""
    for interface in machine.interfaces:
        if interface.segment != MANAGEMENT:
            ports = topology.ports[interface.segment]
            yield from (other for other, _ in ports if other.name != machine.name)


def tiers_of(topology: Topology) -> list[list[Machine]]:
    """Return the nodes with the other hosts on their links, and then each further tier."""
    machines = topology.of_kind("node", "machine", "client", "router")
    access = {nic.segment for each in topology.of_kind("node") for nic in each.interfaces}
    hosts = [
        each
        for each in machines
        if each.kind != "router" and (each.rack or access & {n.segment for n in each.interfaces})
    ]
    tiers, placed = [hosts], {each.name for each in hosts}
    while rest := [each for each in machines if each.name not in placed]:
        reached = {nic.segment for each in tiers[-1] for nic in each.interfaces}
        # The router of an empty rack stands with the others.
        tier = [
            each
            for each in rest
            if each.role == "tor" or any(nic.segment in reached for nic in each.interfaces)
        ]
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
    starts = (max(left, min(last, total / count)) for total, count in runs for _ in range(count))
    return [start + index * pitch for index, start in enumerate(starts)]
