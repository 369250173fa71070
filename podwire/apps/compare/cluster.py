"""The operations and measurements of a comparison, on a ``podwire.Cluster``."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import random
import re
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Final, Literal, NamedTuple, Self
from urllib.parse import urlsplit

from podwire.apps.compare import counters
from podwire.apps.compare.crashes import failing_on_logged_crash
from podwire.cluster.spec.plan import API_PORT, ETCD_PORT, is_sharing_requested
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.sockets.control import ControlError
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
from podwire.testing.cluster import Cluster
from podwire.testing.commands import run_on_node

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    from podwire.apps.compare.counters import Traffic
    from podwire.apps.compare.variants import Variant
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.host.control.node import NodeClient
    from podwire.emulator.net.faults import Fault

# A pod starts in milliseconds, but takes longer in a large cluster or on lossy links.
POD_TIMEOUT_S: Final = 120.0
# For a request to a node or the API server, either of which may hang.
REQUEST_TIMEOUT_S: Final = 30.0
# Concurrent requests to nodes: each takes CPU time from what is measured.
MAX_REQUESTS: Final = 8
_GATEWAY: Final = re.compile(r"\bvia (\S+)")


class Pod(NamedTuple):
    """A pod, by its node and address."""

    node: str
    ip: str
    name: str = ""


class Layout(NamedTuple):
    """The machines of a cluster; ``topology`` is the argument of ``podwire.Cluster``."""

    nodes: int
    racks: int = 0
    topology: Mapping[str, Any] | None = None
    # Whether the last node is missing until ``start`` adds it.
    last_joins_later: bool = False


class MeasuredCluster:
    """Runs a temporary cluster of processes inside ``async with``."""

    time: ClassVar[Literal["real", "virtual"]] = "real"
    poll_s: ClassVar[float] = 0.02
    # More would take too much CPU time from the nodes.
    max_echoes_per_s: ClassVar[float] = 200
    # The latency of a link without impairments; it is fixed only in virtual time.
    base_latency_s: ClassVar[float] = 0.0

    def __init__(self, variant: Variant, layout: Layout, seed: int) -> None:
        self.name = f"compare-{os.getpid()}"
        self.now = asyncio.get_running_loop().time
        self._variant, self._layout, self._rng = variant, layout, random.Random(seed)
        self._clients: dict[str, NodeClient] = {}
        self._connecting = asyncio.Lock()
        self._requests = asyncio.Semaphore(MAX_REQUESTS)
        self._partitions: list[LinkFault] = []
        # The nodes whose firewalls count their packets.
        self._counting: set[str] = set()
        self._numbers = itertools.count(1)

    async def __aenter__(self) -> Self:
        async with contextlib.AsyncExitStack() as stack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="podwire-compare-"))
            self.started_at = self.now()
            self._cluster = await stack.enter_async_context(self._create(Path(folder)))
            if self.time == "real":
                stack.enter_context(failing_on_logged_crash(self.name))
            self.machines, self._api = self._cluster._machines, self._cluster._api.client
            self.schedule, self.nodes = self._cluster.schedule, self._cluster.nodes
            if self._layout.last_joins_later:
                self.nodes += (f"node-{len(self.nodes)}",)
            status = self.machines.initial_status
            self._etcd_url = status["etcd"]["endpoints"][0]
            await self._variant.network.prepare_comparison(
                self._etcd_url, self.nodes, self._clock(), self._rng
            )
            self._stack = stack.pop_all()
        return self

    async def __aexit__(self, *exc: Any) -> None:
        await self._stack.__aexit__(*exc)

    def _create(self, folder: Path) -> Cluster:
        layout, variant = self._layout, self._variant
        # Requests to etcd are counted in the nodes' kernels.  Host sockets cost less CPU time.
        traffic = "emulated" if variant.uses_etcd else "host"
        document = {"network": variant.settings, "controlTraffic": traffic}
        file = folder / "cluster.json"
        file.write_text(json.dumps(document, default=str))
        return Cluster(
            file,
            name=self.name,
            nodes=layout.nodes - layout.last_joins_later,
            network=variant.settings["type"],
            racks=layout.racks or None,
            topology=layout.topology,
            dns=False,
            kubernetes="",
            time=self.time,
        )

    def _clock(self) -> Clock:
        return real_clock()

    @contextlib.asynccontextmanager
    async def _client(self, node: str, extra_s: float = 0) -> AsyncIterator[NodeClient]:
        """Provide the connection to a node; after an error, the next call connects again."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S + extra_s):
                async with self._connecting:
                    if node not in self._clients:
                        client = self.machines.connect(node)
                        self._clients[node] = await self._stack.enter_async_context(client)
                yield self._clients[node]
        except ControlError, ConnectionError:
            self._clients.pop(node, None)
            raise

    async def _run(self, node: str, *argv: str) -> str:
        async with self._requests, self._client(node) as client:
            return (await run_on_node(client, argv)).stdout

    # Faults

    async def inject(self, faults: Sequence[Fault]) -> None:
        """Add faults, all at the same time."""
        await (await self.machines.injector(self._api)).add(faults)

    async def _heal(self, faults: Sequence[Fault]) -> None:
        await (await self.machines.injector(self._api)).heal(faults)

    async def add_loss(self, percent: float) -> None:
        """Drop a share of the nodes' packets, but not those with which kubelets learn of pods."""
        if percent:
            group, loss = machines(*self.nodes), Impairment(percent)
            others = machines(counters.ETCD, *self._cluster.routers)
            await self.inject([LinkFault(group, group, loss), LinkFault(group, others, loss)])

    async def start(self, node: str) -> None:
        """Add a node, or restart one that is down."""
        self._clients.pop(node, None)
        self._counting.discard(node)
        if node in self._cluster.nodes:
            await self._heal([ProcessFault(CRASH, node)])
        else:
            await self._cluster.add_node(node)

    async def crash(self, node: str) -> None:
        """Kill a node's programs: its connections are reset, and then it sends nothing."""
        await self.inject([ProcessFault(CRASH, node)])

    async def power_off(self, node: str) -> None:
        """Stop a node without any packet."""
        await self.inject([ProcessFault(POWEROFF, node)])

    async def partition(self, one: str, other: str) -> None:
        """Drop all packets between two nodes."""
        self._partitions.append(LinkFault(machines(one), machines(other)))
        await self.inject(self._partitions[-1:])

    async def heal(self) -> None:
        """End all partitions."""
        await self._heal(self._partitions)
        self._partitions.clear()

    # Pods and subnets

    async def add_pod(self, node: str) -> Pod:
        """Start a pod that is never evicted, and wait for its address."""
        pod = Pod(node, "", f"pod-{next(self._numbers)}")
        meta = {"name": pod.name, "namespace": "default"}
        spec = {
            "nodeName": self.machines.node_name(node),
            "terminationGracePeriodSeconds": 0,
            "tolerations": [{"operator": "Exists"}],
            "containers": [{"name": "c", "image": "busybox", "command": ["sleep", "86400"]}],
        }
        manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}
        await self._api.create(PODS, manifest)
        deadline = self.now() + POD_TIMEOUT_S
        while not (pod := await self.current(pod)).ip:
            if self.now() > deadline:
                raise PodwireError(f"a pod on {node} got no address within {POD_TIMEOUT_S:.0f} s")
            await asyncio.sleep(self.poll_s)
        return pod

    async def current(self, pod: Pod) -> Pod:
        """Return a pod with its latest known address, which changes when its node restarts."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                found = await self._api.get(PODS, "default", pod.name)
        except PodwireError, OSError:
            return pod  # a schedule can stop the API server
        return pod._replace(ip=(found.get("status") or {}).get("podIP") or pod.ip)

    async def remove_pod(self, pod: Pod) -> None:
        """Delete a pod, and wait until its route is gone, if it has one."""
        await self._api.delete(PODS, "default", pod.name, grace_period_s=0)
        async with asyncio.timeout(POD_TIMEOUT_S):
            while True:
                if f"\n{pod.ip} dev " not in "\n" + await self._run(pod.node, "ip", "route"):
                    return
                await asyncio.sleep(MeasuredCluster.poll_s)

    async def announces(self, pod: Pod) -> bool:
        """Return whether a node still advertises the block of one of its deleted pods."""
        ip, routes = parse_ip(pod.ip), await self._run(pod.node, "ip", "route")
        words = (line.split() for line in routes.splitlines())
        return any(kind == "blackhole" and ip in Prefix.parse(dst) for kind, dst, *_ in words)

    async def withdraw(self, pod: Pod) -> bool:
        """Release the block or subnet of a deleted pod; False if only its node can do that."""
        network = self._variant.network
        return await network.withdraw_subnet(self._etcd_url, pod.ip, self._clock(), self._rng)

    # Measurements

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        """Return whether a ping is answered in time; without ``source.ip``, the node sends it."""
        async with self._requests:
            return await self.echo(source, ip, timeout_s) is not None

    async def echo(self, source: Pod, ip: str, timeout_s: float) -> float | None:
        """Return a ping's round trip in seconds, or None; the caller limits the rate."""
        sender = source.ip or self.machines.machine(source.node)["ip"]
        try:
            async with self._client(source.node, timeout_s) as client:
                outcome = await client.probe(await client.probe_plan(sender, ip, 0), timeout_s)
        except PodwireError, OSError:
            return None  # the node or its pod is down
        return outcome["round_trip_s"] if outcome["ok"] else None

    async def addresses(self, node: str) -> Sequence[str]:
        """Return the addresses that other nodes can use as a gateway."""
        async with self._client(node) as client:
            return (await client.walk_addresses())[0]

    async def gateway(self, node: str, ip: str) -> str | None:
        """Return the gateway of a node's route to an address: "" if it has none.

        Returns None if there is no such route, apart from the default route.
        """
        route = await self._run(node, "ip", "route", "get", "fibmatch", ip)
        if not route[:1].isdigit():
            return None
        return found[1] if (found := _GATEWAY.search(route)) else ""

    async def detours(self, node: str) -> Mapping[str, str]:
        """Return the first hops that a node's daemon reports; see ``NodeNetwork.detours``."""
        async with self._client(node) as client:
            return (await client.inspect(brief=True))["detours"]

    async def has_route(self, node: str, pod: Pod) -> bool:
        """Return whether a node sends the packets for a pod towards that pod's node."""
        reaches = await self._daemon_reaches(node, pod.node)
        return bool(await self.gateway(node, pod.ip)) if reaches is None else reaches

    async def _daemon_reaches(self, node: str, other: str) -> bool | None:
        async with self._client(node) as client:
            return await client.reaches(other)

    async def traffic(self, nodes: Sequence[str] | None = None) -> dict[str, Traffic]:
        """Return what running nodes, by default all, and etcd have sent since the first call."""
        nodes = self.nodes if nodes is None else nodes
        network = self._variant.network
        # Babel and OSPFv3 speak IPv6, even about IPv4 routes.
        programs = ("iptables", "ip6tables") if network.runs_real_daemon else ("iptables",)
        devices = (NIC, MANAGEMENT_NIC) if self._layout.racks else (NIC,)
        api_port, etcd_port = API_PORT, ETCD_PORT
        if is_sharing_requested():
            urls = self.machines.initial_status["controlplane"]["server"], self._etcd_url
            api_port, etcd_port = (urlsplit(url).port or 0 for url in urls)
        for node in (each for each in nodes if each not in self._counting):
            self._counting.add(node)
            for program, device in itertools.product(programs, devices):
                for rule in counters.rules(api_port, etcd_port, device, program):
                    await self._run(node, *rule)
        listings = dict.fromkeys(nodes, "")
        for node, program in itertools.product(nodes, programs):
            listings[node] += await self._run(node, program, *counters.READ)
        return counters.by_machine(listings, uses_etcd=self._variant.uses_etcd)
