"""Runs gossip nodes in virtual time as if they were started separately, at any host address."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Self

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.cluster.virtual.simulated import SimulatedNode
    from podwire.emulator.net.sim.world import World

NODES = 5
# The cluster file has the first nodes only.
IN_FILE = 3


class SeparateNodes:
    """``recorded`` stands in for the cluster's directory; ``running`` are the nodes by number."""

    def __init__(self, world: World, nodes: list[SimulatedNode]) -> None:
        self.nodes = nodes
        self.running: dict[int, SimulatedNode] = {}
        self.recorded: dict[int, UnderlayEntry] = {}
        self._world = world
        self._planned = [node.entry for node in nodes]

    @classmethod
    async def create(cls, world: World, root: Path, settings: str = "") -> Self:
        network = load_spec(f"network: {{type: gossip, {settings}}}").network
        return cls(world, await start_nodes(world, network, root, count=NODES, later=NODES))

    def start(self, number: int, at: int) -> None:
        """Start a node at the host address that was planned for the node ``at``."""
        own = replace(self._planned[number], underlay=self._planned[at].underlay)
        self.recorded = {n: e for n, e in self.recorded.items() if e.underlay != own.underlay}
        self.recorded[number] = own
        listed = dict(enumerate(self._planned[:IN_FILE])) | {number: own}
        node = self.running[number] = self.nodes[number]
        node._machine.config = replace(
            node._machine.config,
            host=own.underlay,
            nodes=tuple(listed.values()),
            find_nodes=lambda: tuple(e for n, e in self.recorded.items() if n != number),
        )
        node.start()

    async def stop(self, number: int, *, gracefully: bool = False) -> None:
        node = self.running.pop(number)
        if gracefully and node.is_ready:
            await node.network.leave()
        await node.crash()

    def members(self, number: int) -> dict[str, str]:
        members = self.nodes[number].network.status()["members"]
        return {each["name"]: each["status"] for each in members}

    def subnet(self, number: int) -> str:
        return self.nodes[number].network.status()["subnet"]

    def routes(self, number: int) -> dict[str, int]:
        """Return a node's gateways, by the subnets of other nodes."""
        routes = self.nodes[number].kernel.root.routes()
        return {str(r.dst): r.gateway for r in routes if r.protocol == "gossip" and r.gateway}

    def _knows(self, number: int, peer: int) -> bool:
        entry = self.recorded[peer]
        member = self.nodes[number].network._member.member(entry.name)
        is_current = member == self.nodes[peer].network._member.own
        return is_current and self.routes(number).get(self.subnet(peer)) == entry.ip_number

    def _has_converged(self) -> bool:
        return all(node.is_ready for node in self.running.values()) and all(
            self._knows(one, other)
            for one in self.running
            for other in self.running
            if one != other
        )

    async def converge(self, within_s: float) -> None:
        """Wait for direct routes between all running nodes, and check that they deliver."""
        await self._world.until(self._has_converged, within_s=within_s)
        pods = [await node.add_pod() for node in self.running.values()]
        for here in pods:
            for there in pods:
                result = await here.network.ping(there.ip, timeout=1)
                assert result is not None, f"{here.ip} does not reach {there.ip}"
                assert result.ok
        for text in ("claims", "also claimed", "both have", "ignoring peer", "no longer takes"):
            assert not [line for line in self._world.trace.lines if text in line]
