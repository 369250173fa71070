"""The pods that all scenarios share, their Services, and the wait for changes to propagate."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import dns.message

from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, PODS, SERVICES
from tests.generated.kubelet.clusters import IMAGE
from tests.generated.kubelet.real_network import POD_VARIABLE
from tests.generated.kubelet.services.traffic import Flow, dns_exchange, serve
from tests.support import waiting

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from tests.generated.kubelet.clusters import JudgedCluster
    from tests.generated.kubelet.services.traffic import Address


NAMESPACE: Final = "default"
DOMAIN: Final = f"{NAMESPACE}.svc.cluster.local"
SERVICE_LABEL: Final = "kubernetes.io/service-name"
# Every pod serves both, over TCP and UDP.
PORT: Final = 8080
OTHER_PORT: Final = 8081
# Pods in their nodes' network.  For one node's kube-proxy, the other node is an outside client.
HOSTS: Final = ("node-0", "node-1")
POLL_S: Final = 0.5
PATIENCE_S: Final = 240.0


async def until_true(check: Callable[..., Awaitable[object]], *args: Any) -> Any:
    """Repeat a check until its result is true."""
    return await waiting.until(lambda: check(*args), within_s=PATIENCE_S, every_s=POLL_S)


class Pod(NamedTuple):
    """A running pod."""

    ip: str
    node: str
    network: AsyncioNetwork


class Testbed:
    """Two nodes in two zones: ``client`` and ``near`` run on the first, ``far`` on the second."""

    def __init__(self, cluster: JudgedCluster, stack: contextlib.ExitStack) -> None:
        self.cluster = cluster
        self.api = cluster.api
        self.stack = stack
        self.pods: dict[str, Pod] = {}
        # The names of addresses that differ between clusters.
        self.names: dict[str, str] = {}
        self._name_server = ""
        self._rounds = 0
        self._propagating = asyncio.Lock()

    async def start(self) -> None:
        """Start the shared pods."""
        for number, node in enumerate(self.cluster.nodes):
            labels = {"topology.kubernetes.io/zone": f"zone-{number}"}
            await self.api.patch(NODES, "", node, {"metadata": {"labels": labels}})
        await asyncio.gather(
            self.add_pod("client", 0),
            self.add_pod("near", 0),
            self.add_pod("far", 1),
            *(self.add_pod(name, node, hostNetwork=True) for node, name in enumerate(HOSTS)),
        )
        words = (await self.cluster.exec("client", "cat", "/etc/resolv.conf")).stdout.split()
        self._name_server = words[words.index("nameserver") + 1]

    async def add_pod(self, name: str, node_number: int, **spec: Any) -> None:
        """Start a pod with the label ``pod=NAME`` that ignores SIGTERM, and its servers."""
        node = self.cluster.nodes[node_number]
        container = {
            "name": "main",
            "image": IMAGE,
            "command": ["sleep", "86400"],
            "env": [{"name": POD_VARIABLE, "value": name}],
            "ports": [{"name": "other", "containerPort": OTHER_PORT}],
        }
        metadata = {"namespace": NAMESPACE, "name": name, "labels": {"pod": name}}
        spec |= {"nodeName": node, "containers": [container], "automountServiceAccountToken": False}
        await self.api.create(PODS, {"metadata": metadata, "spec": spec})

        async def address() -> str:
            status = (await self.api.get(PODS, NAMESPACE, name))["status"]
            return status.get("podIP", "") if status["phase"] == "Running" else ""

        pod = self.pods[name] = Pod(await until_true(address), node, self.cluster.network(name))
        self.names[pod.ip] = name
        for port in (PORT, OTHER_PORT):
            await serve(pod.network, name, port, self.stack)

    def endpoint(self, pod: str, **fields: Any) -> Object:
        """Return a pod's entry in an EndpointSlice."""
        ip, node, _ = self.pods[pod]
        return {"addresses": [ip], "nodeName": node, "conditions": {"ready": True}, **fields}

    async def add_service(
        self, name: str, *endpoints: str | Object, protocol: str = "TCP", **spec: Any
    ) -> Service:
        """Create a Service with port 80 and, unless it has a selector, one EndpointSlice."""
        port = {"name": "main", "protocol": protocol, "port": 80, "targetPort": PORT}
        metadata = {"namespace": NAMESPACE, "name": name}
        wanted = {"metadata": metadata, "spec": {"ports": [port], **spec}}
        service = Service(self, await self.api.create(SERVICES, wanted), protocol)
        if service.spec.get("clusterIP", "None") != "None":
            self.names[service.spec["clusterIP"]] = name
        if "selector" not in spec and "externalName" not in spec:
            await service.add_slice(name, *endpoints)
        return service

    async def query(self, query: dns.message.Message, protocol: str = "UDP") -> dns.message.Message:
        """Send a query from ``client`` to the cluster's DNS."""
        network = self.pods["client"].network
        data = await dns_exchange(network, self._name_server, query.to_wire(), protocol)
        return dns.message.from_wire(data, one_rr_per_rrset=True)

    async def propagate(self) -> None:
        """Wait until kube-proxy and DNS have applied all earlier changes of Services and slices.

        Watches keep their order, so that is the case when a newer Service works.  kube-proxy
        updates conntrack and health checks after its rules, which takes a second such round.
        Concurrent callers share rounds.
        """
        last_round = self._rounds + 2
        while True:
            async with self._propagating:
                if self._rounds >= last_round:
                    return
                self._rounds += 1
                marker = await self.add_service(
                    f"marker-{self._rounds}", self.endpoint("near", hostname="near")
                )
                await until_true(self._resolves, f"near.{marker.name}.{DOMAIN}")
                for pod in ("client", "far"):
                    await until_true(self._reaches, pod, marker.address)

    async def _resolves(self, name: str) -> bool:
        return bool((await self.query(dns.message.make_query(name, "A"))).answer)

    async def _reaches(self, pod: str, address: Address) -> bool:
        with contextlib.closing(Flow(self.pods[pod].network, address, "TCP")) as flow:
            return bool((await flow.request(POLL_S)).source)


class Service:
    """A Service of a scenario.  An endpoint is a pod's name, or an entry of an EndpointSlice."""

    def __init__(self, bed: Testbed, stored: Object, protocol: str) -> None:
        self._bed = bed
        self._protocol = protocol
        self.name: str = stored["metadata"]["name"]
        self.spec: Object = stored["spec"]

    @property
    def address(self) -> Address:
        """The ClusterIP and the first port."""
        return self.spec["clusterIP"], self.spec["ports"][0]["port"]

    def node_port(self, host: str) -> Address:
        """Return the first node port at the address of one of ``HOSTS``."""
        return self._bed.pods[host].ip, self.spec["ports"][0]["nodePort"]

    async def patch(self, subresource: str = "", **fields: Any) -> None:
        """Apply a merge patch."""
        api = self._bed.api
        stored = await api.patch(SERVICES, NAMESPACE, self.name, fields, subresource=subresource)
        self.spec = stored["spec"]

    async def delete(self) -> None:
        """Delete the Service."""
        await self._bed.api.delete(SERVICES, NAMESPACE, self.name)

    async def add_slice(self, name: str, *endpoints: str | Object, **fields: Any) -> None:
        """Create an EndpointSlice."""
        metadata = {"namespace": NAMESPACE, "name": name, "labels": {SERVICE_LABEL: self.name}}
        content = {"addressType": "IPv4", **self._slice(endpoints, PORT), **fields}
        await self._bed.api.create(ENDPOINTSLICES, {"metadata": metadata, **content})

    async def set_endpoints(self, *endpoints: str | Object, port: int = PORT) -> None:
        """Replace the content of the first EndpointSlice."""
        await self._bed.api.patch(
            ENDPOINTSLICES, NAMESPACE, self.name, self._slice(endpoints, port)
        )

    async def wait_for_endpoint(self, port: int = PORT, **conditions: bool) -> None:
        """Wait until the controller lists one endpoint, which has this port and conditions."""

        async def is_listed() -> bool:
            selector = f"{SERVICE_LABEL}={self.name}"
            slices = await self._bed.api.list(ENDPOINTSLICES, NAMESPACE, label_selector=selector)
            matches = [
                each["ports"][0]["port"] == port
                and conditions.items() <= entry["conditions"].items()
                for each in slices.items
                for entry in each.get("endpoints") or ()
            ]
            return matches == [True]

        await until_true(is_listed)

    def _slice(self, endpoints: tuple[str | Object, ...], port: int) -> Object:
        entries = [
            self._bed.endpoint(each) if isinstance(each, str) else each for each in endpoints
        ]
        ports = [{"name": "main", "protocol": self._protocol, "port": port}]
        return {"endpoints": entries, "ports": ports}
