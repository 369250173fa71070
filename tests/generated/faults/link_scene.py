"""The cluster of the link faults, whose pods respond to UDP, TCP and ping."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

import podwire
from tests.generated.faults import traffic
from tests.generated.faults.traffic import Datagrams, Exchange, Flow, Ledger, Stream
from tests.support import builders

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from tests.generated.faults.rows import Setup

POD_PORT: Final = 7000
SERVICE_PORT: Final = 80
# The node of each pod.  Those named "host" have their node's network.
PODS: Final = {
    "client": 0,
    "local": 0,
    "host-0": 0,
    "bank/client": 0,
    "server": 1,
    "neighbor": 1,
    "host-1": 1,
    "bank/server": 1,
    "remote": 2,
}
# Only bounds a failure.
DEADLINE_S: Final = 60
POLL_S: Final = 0.005
# How long a probe waits before the next one is sent.
RETRY_S: Final = 0.25
PROBE_BYTES: Final = 32


async def until(condition: Callable[[], bool], timeout_s: float = DEADLINE_S) -> bool:
    """Return whether a condition became true in time."""
    deadline = traffic.now() + timeout_s
    while not condition() and traffic.now() < deadline:
        await asyncio.sleep(POLL_S)
    return condition()


class LinkScene:
    """A running cluster with ``PODS``, each behind a NodePort Service of its name."""

    def __init__(self, cluster: podwire.Cluster, setup: Setup) -> None:
        self.cluster = cluster
        self.setup = setup
        self.ledger = Ledger()
        self.mtus: dict[str, int] = {}
        self._addresses: dict[tuple[str, str], tuple[str, int]] = {}
        # One within each of the two nodes, between their own sockets, where no fault applies.
        self._barriers: list[Flow] = []

    async def start(self, stack: contextlib.AsyncExitStack) -> None:
        """Create the pods and their servers."""
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "bank"}}
        await self.cluster.apply([namespace, *(o for pod in PODS for o in self._manifests(pod))])
        for pod in sorted(PODS, key=lambda pod: pod != "host-0"):
            await self._listen(pod, stack)
        for pod in ("host-0", "host-1"):
            self._barriers.append(stack.enter_context(await self.connect(pod, pod)))

    def _manifests(self, pod: str) -> list[dict[str, object]]:
        namespace, _, name = pod.rpartition("/")
        labels = {"app": name} | ({"group": "pair"} if name in ("client", "server") else {})
        ports = [
            {"name": each.lower(), "protocol": each, "port": SERVICE_PORT, "targetPort": POD_PORT}
            | {"nodePort": 30000 + [*PODS].index(pod)}
            for each in ("UDP", "TCP")
        ]
        families = ["IPv4" if self.setup.family == "ipv4" else "IPv6"]
        return [
            builders.pod(
                name,
                f"node-{PODS[pod] % len(self.cluster.nodes)}",
                image="nicolaka/netshoot",
                command=["sleep", "infinity"],
                container={"securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}},
                labels=labels,
                namespace=namespace,
                hostNetwork=name.startswith("host"),
            ),
            builders.service(
                name, namespace=namespace, type="NodePort", ports=ports, ipFamilies=families
            ),
        ]

    async def _listen(self, pod: str, stack: contextlib.AsyncExitStack) -> None:
        cluster, (namespace, _, name) = self.cluster, pod.rpartition("/")
        namespace = namespace or "default"
        ip = (await cluster.wait(f"pod/{name}", namespace=namespace))["status"]["podIPs"][-1]["ip"]
        service = (await cluster.get(f"service/{name}", namespace=namespace))["spec"]
        self._addresses[pod, "address"] = ip, POD_PORT
        self._addresses[pod, "service"] = service["clusterIP"], SERVICE_PORT
        node_port = service["ports"][0]["nodePort"]
        self._addresses[pod, "node-port"] = self.address("host-0")[0], node_port
        mtu = await cluster.exec(name, "cat", "/sys/class/net/eth0/mtu", namespace=namespace)
        self.mtus[pod] = int(mtu.stdout)
        network = cluster.network(name, namespace=namespace)
        endpoint, _ = await network.create_datagram_endpoint(
            lambda: Datagrams(self.ledger), (ip, POD_PORT)
        )
        stack.callback(endpoint.close)
        stack.callback(
            (await network.create_server(lambda: Stream(self.ledger), ip, POD_PORT)).close
        )

    def address(self, server: str, via: str = "address") -> tuple[str, int]:
        """Return a pod's own address, that of its Service, or its NodePort on node-0."""
        return self._addresses[server, via]

    async def connect(
        self, client: str, server: str, protocol: str = "udp", via: str = "address"
    ) -> Flow:
        """Open a socket from one pod to another."""
        namespace, _, name = client.rpartition("/")
        network = self.cluster.network(name, namespace=namespace or "default")
        return await traffic.connect(self.ledger, network, protocol, self.address(server, via))

    async def until_reachable(
        self, client: str, server: str, via: str = "address", size: int = PROBE_BYTES
    ) -> None:
        """Wait for a response; afterwards, the neighbors and the path's MTU are known."""
        errors = [*self.ledger.errors]
        async with asyncio.timeout(DEADLINE_S):
            while not await self._probe(client, server, via, size):
                pass
        self.ledger.errors[:] = errors

    async def _probe(self, client: str, server: str, via: str, size: int) -> bool:
        with await self.connect(client, server, via=via) as flow:
            flow.send(exchange := Exchange(), size)
            return await until(lambda: exchange.is_complete, RETRY_S)

    async def forget_path_mtus(self) -> None:
        """A masqueraded pod's MTU would also apply to the tunnel to its node, as on Linux."""
        family = "-4" if self.setup.family == "ipv4" else "-6"
        for node in ("node-0", "node-1"):
            await self.cluster.exec(node, "ip", family, "route", "flush", "cache", check=True)

    async def catch_up(self) -> None:
        """Exchange a message with both nodes, which a busy host delays like all other traffic."""
        exchange = Exchange()
        for flow in self._barriers:
            flow.send(exchange, PROBE_BYTES)
        assert await until(lambda: exchange.is_complete), "a node does not respond"


@contextlib.asynccontextmanager
async def link_scene(setup: Setup) -> AsyncIterator[LinkScene]:
    """Start the cluster.  With a third node, gossip and Weave would route around the faults."""
    nodes = 2 if setup.network in ("gossip", "weave") else 3
    cluster = podwire.Cluster(
        nodes=nodes, network=setup.network, ip_family=setup.family, time=setup.time, dns=False
    )
    async with cluster, contextlib.AsyncExitStack() as stack:
        scene = LinkScene(cluster, setup)
        await scene.start(stack)
        yield scene
