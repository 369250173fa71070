"""A pod network of static routes: a minimal example to start from.

The pods of node number n in the cluster file get addresses from subnet number n.  Every node has a
route to each of the other subnets.  All routes follow from the cluster file, so nodes do not need
to exchange any.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Self

from podwire.agents.cni.runtime import bridged_pods
from podwire.agents.pod_network import Network, NodeNetwork, require_subnets
from podwire.emulator.addr import Prefix, parse_ip
from podwire.emulator.errors import UsageError
from podwire.emulator.netstack.ip.fib import Route

if TYPE_CHECKING:
    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.cluster.fields import Fields

# Packets from pods to outside addresses get the node's address: no route leads back to a pod.
MASQUERADE = """
*nat
-A POSTROUTING -s {pods} ! -d {pods} -j MASQUERADE
COMMIT
"""


@dataclass(frozen=True)
class StaticRoutes(Network):
    """The settings in the cluster file: ``network: {type: static, podCIDR: …, subnetLen: 24}``."""

    name: ClassVar[str] = "static"
    transport: ClassVar[str] = "a static route"

    subnet_len: int = 24

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        return cls(pod_cidr, fields.number("subnetLen", 24, pod_cidr.length, 30))

    def check_capacity(self, nodes: int) -> None:
        require_subnets(self.pod_cidr, self.subnet_len, nodes, what="subnets", field="subnetLen")

    def subnet(self, number: int) -> Prefix:
        """The subnet for the pods of node ``number``."""
        size = 1 << (32 - self.subnet_len)
        return Prefix(self.pod_cidr.network + number * size, self.subnet_len)

    def node(self, machine: Machine) -> StaticNode:
        return StaticNode(self, machine)


class StaticNode(NodeNetwork):
    """One node: connects its pods, and routes to the pods of the other nodes."""

    daemons = ("static",)
    network_up = ("StaticRoutesAreUp", "This node has a route to every other's pods")

    def __init__(self, network: StaticRoutes, machine: Machine) -> None:
        config = machine.config
        self._machine = machine
        self._pod_cidr = network.pod_cidr
        self._subnets = {
            node.name: (network.subnet(number), node.ip) for number, node in enumerate(config.nodes)
        }
        if config.name not in self._subnets:
            raise UsageError(f"node {config.name} is not in the cluster file, so it has no subnet")
        own, _ = self._subnets.pop(config.name)
        self.plugin = bridged_pods(
            machine.kernel, config.root, own, name="static", rng=machine.env.rng
        )

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Set the routes.  Replace this with your own code, which can change them at any time."""
        linux = self._machine.kernel.root
        linux.netfilter.restore(MASQUERADE.format(pods=self._pod_cidr))
        for name, (subnet, ip) in self._subnets.items():
            linux.route_replace(
                Route(subnet, dev=self._machine.nic, gateway=parse_ip(ip), protocol="static")
            )
            linux.route_notes[subnet] = f"pods of {name}"
        daemon_env("static").ready(f"{len(self._subnets)} routes")
        await asyncio.Event().wait()
