"""The operations of the comparison's scenario, on the ``Machines`` of either run mode."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from typing import TYPE_CHECKING, Final, NamedTuple, Self
from urllib.parse import urlsplit

from podwire.emulator.compare import counters
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.faults import (
    CRASH,
    POWEROFF,
    Impairment,
    LinkFault,
    ProcessFault,
    machines,
)
from podwire.emulator.net.topology import MANAGEMENT_NIC, NIC
from podwire.emulator.testing.commands import run_on_node

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.compare.counters import Traffic
    from podwire.emulator.compare.variants import Variant
    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.testing.backends.machines import Machines

POD_TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.02
# Concurrent requests to nodes: each takes CPU time from what is measured.
MAX_REQUESTS: Final = 8
_GATEWAY_ROUTE: Final = re.compile(r"^([0-9./]+) via ", re.MULTILINE)


class Pod(NamedTuple):
    """A pod, by its node and address."""

    node: str
    ip: str


class Cluster:
    """Runs inside ``async with``; ``rng`` returns the random stream for a purpose."""

    def __init__(
        self,
        backend: Machines,
        variant: Variant,
        clock: Clock,
        rng: Callable[[str], random.Random],
    ) -> None:
        self.machines = backend
        self.now = clock.monotonic
        self._variant, self._clock, self._rng = variant, clock, rng
        self._clients: dict[str, NodeClient] = {}
        self._requests = asyncio.Semaphore(MAX_REQUESTS)
        self._partitions: list[LinkFault] = []
        # The names of pods by their addresses.
        self._pods: dict[str, str] = {}
        self._numbers = itertools.count(1)

    async def __aenter__(self) -> Self:
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self.machines.stop)
            await self.machines.start()
            self._api = await stack.enter_async_context(self.machines.client())
            self._injector = await self.machines.injector(self._api)
            self._stack = stack.pop_all()
        status = self.machines.initial_status
        self.nodes = self.machines.nodes
        self._has_racks = bool(status["routers"])
        self._api_url, self._etcd_url = (
            status["controlplane"]["server"],
            status["etcd"]["endpoints"][0],
        )
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._stack.aclose()

    async def prepare(self, loss_percent: float) -> None:
        """Power off the last node, start counting packets, and inject loss on all links."""
        await self.power_off(self.nodes[-1])
        await self._variant.network.prepare_comparison(
            self._etcd_url, self.nodes, self._clock, self._rng("resources")
        )
        for node in self.nodes[:-1]:
            await self._attach(node)
        if loss_percent:
            group, loss = machines(*self.nodes), Impairment(loss_percent)
            await self._injector.add([LinkFault(group, group, loss), LinkFault(group, (), loss)])

    async def _attach(self, node: str) -> None:
        """Connect to a node that has started, and count what it sends."""
        self._clients[node] = await self._stack.enter_async_context(self.machines.connect(node))
        api_port, etcd_port = (urlsplit(url).port or 0 for url in (self._api_url, self._etcd_url))
        for device in (NIC, MANAGEMENT_NIC) if self._has_racks else (NIC,):
            for rule in counters.rules(api_port, etcd_port, device):
                await self._run(node, *rule)

    async def _run(self, node: str, *argv: str) -> str:
        async with self._requests:
            return (await run_on_node(self._clients[node], argv)).stdout

    # Faults

    async def start(self, node: str) -> None:
        """Start a node that is down, and wait until it can run pods."""
        await self._injector.heal([ProcessFault(CRASH, node)])
        await self._attach(node)

    async def crash(self, node: str) -> None:
        """Kill a node's programs: its connections are reset, and then it sends nothing."""
        await self._injector.add([ProcessFault(CRASH, node)])

    async def power_off(self, node: str) -> None:
        """Stop a node without any packet."""
        await self._injector.add([ProcessFault(POWEROFF, node)])

    async def partition(self, one: str, other: str) -> None:
        """Drop all packets between two nodes."""
        self._partitions.append(LinkFault(machines(one), machines(other)))
        await self._injector.add(self._partitions[-1:])

    async def inject(self, faults: Sequence[LinkFault]) -> None:
        """Add link faults that last until the cluster stops, all at the same time."""
        await self._injector.add(faults)

    async def heal(self) -> None:
        """End all partitions."""
        await self._injector.heal(self._partitions)
        self._partitions.clear()

    # Pods and subnets

    async def add_pod(self, node: str) -> Pod:
        """Start a pod, and wait for its address."""
        name = f"pod-{next(self._numbers)}"
        meta = {"name": name, "namespace": "default"}
        container = {"name": "c", "image": "busybox", "command": ["sleep", "3600"]}
        spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}
        await self._api.create(PODS, pod)
        async with asyncio.timeout(POD_TIMEOUT_S):
            while True:
                found = await self._api.get(PODS, "default", name)
                if ip := (found.get("status") or {}).get("podIP"):
                    self._pods[ip] = name
                    return Pod(node, ip)
                await asyncio.sleep(POLL_S)

    async def remove_pod(self, pod: Pod) -> None:
        """Delete a pod, and wait until its route is gone, if it has one."""
        await self._api.delete(PODS, "default", self._pods.pop(pod.ip), grace_period_s=0)
        async with asyncio.timeout(POD_TIMEOUT_S):
            while True:
                if f"\n{pod.ip} dev " not in "\n" + await self._run(pod.node, "ip", "route"):
                    return
                await asyncio.sleep(POLL_S)

    async def announces(self, pod: Pod) -> bool:
        """Return whether a node still advertises the block of one of its deleted pods."""
        ip, routes = parse_ip(pod.ip), await self._run(pod.node, "ip", "route")
        words = (line.split() for line in routes.splitlines())
        return any(kind == "blackhole" and ip in Prefix.parse(dst) for kind, dst, *_ in words)

    async def withdraw(self, pod: Pod) -> bool:
        """Release the block or subnet of a deleted pod; False if only its node can do that."""
        network, rng = self._variant.network, self._rng("withdraw")
        return await network.withdraw_subnet(self._etcd_url, pod.ip, self._clock, rng)

    # Measurements

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        """Return whether a ping is answered in time; without an address, the node sends it."""
        async with self._requests:
            return await self.echo(source, ip, timeout_s)

    async def echo(self, source: Pod, ip: str, timeout_s: float) -> bool:
        """Like ``ping``, but never wait for other requests: the caller limits the rate."""
        client = self._clients[source.node]
        sender = source.ip or self.machines.machine(source.node)["ip"]
        return (await client.probe(await client.probe_plan(sender, ip, 0), timeout_s))["ok"]

    async def detours(self, node: str) -> Mapping[str, str]:
        """Return a node's first hop to each node that it does not reach directly."""
        return (await self._clients[node].inspect(brief=True))["detours"]

    async def has_route(self, node: str, pod: Pod) -> bool:
        """Return whether a node sends the packets for a pod towards that pod's node."""
        reaches = await self._clients[node].reaches(pod.node)
        if reaches is not None:
            return reaches
        if self._has_racks:
            # The rack's router is the next hop of the default route too.
            ip, routes = parse_ip(pod.ip), await self._run(node, "ip", "route")
            return any(ip in Prefix.parse(each) for each in _GATEWAY_ROUTE.findall(routes))
        route = await self._run(node, "ip", "route", "get", pod.ip)
        # The default route leads out of the cluster.
        return " via " in route and " dev eth0 " not in route

    async def traffic(self) -> dict[str, Traffic]:
        """Return what each node, and etcd if it is used, has sent; all nodes must be up."""
        listings = {node: await self._run(node, *counters.READ) for node in self.nodes}
        return counters.by_machine(listings, uses_etcd=self._variant.uses_etcd)
