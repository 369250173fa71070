"""Sorts the machines of a routed cluster into tiers and blocks, and spaces the cards of a tier."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.net.topology import Machine, Topology


def neighbors(machine: Machine, topology: Topology) -> Iterator[Machine]:
    """Yield the other machines on a machine's links, in the order of its interfaces."""
    for interface in machine.interfaces:
        if interface.segment == MANAGEMENT:
            continue
        for port in topology.ports[interface.segment]:
            if port.machine.name != machine.name:
                yield port.machine


def tiers_of(topology: Topology) -> list[list[Machine]]:
    """Sort the machines by their distance from the nodes, with a breadth-first search.

    The first list has the *hosts*: the nodes, and the other machines in their racks or on their
    links that are not routers.  Each further list has the machines that are one link further away.
    """
    node_segments = _segments_of(topology.of_kind("node"))
    hosts, remaining = [], []
    for machine in topology.of_kind("node", "machine", "client", "router"):
        if machine.kind != "router" and (machine.rack or _is_on(node_segments, machine)):
            hosts.append(machine)
        else:
            remaining.append(machine)
    tiers = [hosts]
    while remaining:
        reached = _segments_of(tiers[-1])
        tier, further = [], []
        for machine in remaining:
            # The router of an empty rack stands with those of the other racks.
            if machine.role == "tor" or _is_on(reached, machine):
                tier.append(machine)
            else:
                further.append(machine)
        if not tier:
            # The remaining machines are not connected to the others.
            tier.append(further.pop(0))
        tiers.append(tier)
        remaining = further
    return tiers


def _segments_of(machines: Iterable[Machine]) -> set[str]:
    segments: set[str] = set()
    for machine in machines:
        segments.update(nic.segment for nic in machine.interfaces)
    return segments


def _is_on(segments: set[str], machine: Machine) -> bool:
    return any(nic.segment in segments for nic in machine.interfaces)


def blocks_of(hosts: Sequence[Machine], topology: Topology) -> list[list[Machine]]:
    """Group hosts by their rack, or else by their gateway; the blocks of a zone are adjacent."""
    # The racks come in the order of their routers.
    by_name: dict[str, list[Machine]] = {router.rack: [] for router in topology.of_kind("router")}
    for host in hosts:
        by_name.setdefault(_block_name(host, topology), []).append(host)
    blocks = [block for block in by_name.values() if block]
    zones = [block[0].zone for block in blocks]
    return sorted(blocks, key=lambda block: zones.index(block[0].zone))


def _block_name(host: Machine, topology: Topology) -> str:
    """Return a host's rack, or else its gateway or segment after a slash, which no rack has."""
    if host.rack:
        return host.rack
    if host.gateways and (router := topology.by_address.get(host.gateways[0])):
        return f"/{router.name}"
    return f"/{host.nic.segment}"


class _Run(NamedTuple):
    """Adjacent items that have the least distance between them, and so move together."""

    # The sum of the shifts that its items want.
    total: float
    length: int

    @property
    def shift(self) -> float:
        return self.total / self.length


def centers(wanted: Sequence[float], *, pitch: float, left: float, right: float) -> list[float]:
    """Return the positions nearest to the sorted ``wanted`` ones, at least ``pitch`` apart.

    For example, two items that both want 100 get 90 and 110 with a pitch of 20.  All positions are
    between ``left`` and ``right``.

    Write the position of item i as ``shift + i * pitch``.  The items are then far enough apart
    exactly if the shifts never decrease.  Wherever the wanted shifts do decrease, the items are
    merged into a run with the mean of their shifts (the "pool adjacent violators" algorithm).
    """
    runs: list[_Run] = []
    for index, x in enumerate(wanted):
        run = _Run(total=x - index * pitch, length=1)
        while runs and runs[-1].shift > run.shift:
            previous = runs.pop()
            run = _Run(total=run.total + previous.total, length=run.length + previous.length)
        runs.append(run)
    max_shift = right - (len(wanted) - 1) * pitch
    shifts: list[float] = []
    for run in runs:
        shifts += [max(left, min(max_shift, run.shift))] * run.length
    return [shift + index * pitch for index, shift in enumerate(shifts)]
