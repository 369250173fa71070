"""A pod network whose nodes find each other: it uses what a network without etcd needs of Podwire.

Several times a second, each node sends its known peers and their real addresses to those peers.
All start from the first node of the cluster file.  Beacons cross the emulated network, so firewalls
and link faults stop them.
"""

from __future__ import annotations

import asyncio
import dataclasses
import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final

from podwire.agents.cni.runtime import bridged_pods
from podwire.agents.node_base.underlay_map import UnderlayEntry
from podwire.agents.pod_network import Network, NodeNetwork
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.userland.shell.context import Command

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.userland.shell.context import ShellContext

PORT: Final = 7000
EVERY_S: Final = 0.2
SILENT_AFTER_S: Final = 2.0


@dataclass(frozen=True)
class Beacon(Network):
    """See above."""

    name: ClassVar[str] = "beacon"
    discovers_nodes: ClassVar[bool] = True

    def node(self, machine: Machine) -> BeaconNode:
        return BeaconNode(self.pod_cidr, machine)


class BeaconNode(NodeNetwork, asyncio.DatagramProtocol):
    """Knows nodes by name, and when each was last heard."""

    daemons = ("beacon",)
    host_ports = (("udp", PORT),)

    def __init__(self, pod_cidr: Prefix, machine: Machine) -> None:
        config = machine.config
        self._machine = machine
        self._pod_cidr = pod_cidr
        self._numbers = {node.name: number for number, node in enumerate(config.nodes)}
        self._known = {config.name: config.nodes[self._numbers[config.name]]}
        self._heard_at: dict[str, float] = {}
        own = self._subnet(config.name)
        self.plugin = bridged_pods(
            machine.kernel, config.root, own, name="beacon", rng=machine.env.rng
        )
        self.commands = {"beacon": Command(self._command, usage="beacon")}

    def _subnet(self, name: str) -> Prefix:
        return Prefix(self._pod_cidr.network + (self._numbers[name] << 8), 24)

    async def run(self, daemon_env: DaemonEnv) -> None:
        config, sockets = self._machine.config, self._machine.sockets
        self._learn(config.nodes[0])
        own = (self._known[config.name].ip, PORT)
        self._transport, _ = await sockets.create_datagram_endpoint(lambda: self, own)
        daemon_env("beacon").ready()
        while True:
            said = json.dumps([dataclasses.asdict(node) for node in self._known.values()]).encode()
            for node in self._others():
                self._transport.sendto(said, (node.ip, PORT))
            await asyncio.sleep(EVERY_S)

    def _others(self) -> list[UnderlayEntry]:
        return [node for node in self._known.values() if node.name != self._machine.config.name]

    def _learn(self, node: UnderlayEntry) -> None:
        if node.name in self._known:
            return
        self._known[node.name] = node
        self._heard_at[node.name] = self._machine.env.clock.monotonic()
        self._machine.nodes_changed([node], [])
        self._machine.kernel.root.route_replace(
            Route(self._subnet(node.name), dev=self._machine.nic, gateway=parse_ip(node.ip))
        )

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if data == b"who?":  # from the host, by the node's real address
            self._transport.sendto(" ".join(sorted(self._known)).encode(), addr)
            return
        for node in json.loads(data):
            self._learn(UnderlayEntry(**node))
        for node in self._others():
            if node.ip == addr[0]:
                self._heard_at[node.name] = self._machine.env.clock.monotonic()

    def status(self) -> dict[str, Any]:
        return {"knows": sorted(self._known)}

    def faults(self) -> Sequence[str]:
        now = self._machine.env.clock.monotonic()
        return [
            f"nothing heard from {name}"
            for name, at in sorted(self._heard_at.items())
            if now - at > SILENT_AFTER_S
        ]

    async def _command(self, ctx: ShellContext, argv: Sequence[str]) -> int:
        ctx.out("".join(f"{name}\n" for name in sorted(self._known)))
        return 0
