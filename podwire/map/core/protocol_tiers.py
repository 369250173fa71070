"""Arranges the machines of a routed cluster for the Protocol view."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.map.core.scene.fabric.tiers import blocks_of, neighbors, tiers_of

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.emulator.net.topology import Machine, Topology


def rows_of(topology: Topology, shown: Container[str]) -> list[list[str]]:
    """Return the names of the ``shown`` machines in rows: the hosts, and each tier below them.

    The hosts of a rack are adjacent, and each router stands below the middle of its neighbors.
    """
    hosts, *tiers = tiers_of(topology)
    rows = [[host for block in blocks_of(hosts, topology) for host in block]]
    for tier in tiers:
        above = {machine.name: index for index, machine in enumerate(rows[-1])}
        middles = {machine.name: _middle(machine, above, topology) for machine in tier}
        rows.append(sorted(tier, key=lambda machine: middles[machine.name]))
    names = ([machine.name for machine in row if machine.name in shown] for row in rows)
    return [row for row in names if row]


def _middle(machine: Machine, above: dict[str, int], topology: Topology) -> float:
    """Return the mean position of a machine's neighbors in the row above; without any, the end."""
    positions = [above[other.name] for other in neighbors(machine, topology) if other.name in above]
    return sum(positions) / len(positions) if positions else len(above)
