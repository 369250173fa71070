"""The ground truth: real clients, and whether each of their attempts succeeds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire import PodwireError
from podwire.emulator.kube.client.resource import NODES, PODS, SERVICES
from tests.judge.shapes import HOST, LARGE_BYTES, NODE_PORT, OUTSIDER, SERVER_PORT, WORKLOADS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire import Cluster
    from tests.judge.shapes import Shape

PATIENCE_S: Final = 4
# Nothing listens there, so a firewall that admits a client lets it be refused.
CLOSED_PORT: Final = 9999
_CURL_REFUSED: Final = 7
# Any response is a success; the flows by name check the records.
_QUESTION: Final = "kubernetes.default.svc.cluster.local"
_PADDING: Final = f"X-Padding: {'x' * LARGE_BYTES}"
_PORTS: Final = {"pod": SERVER_PORT, "node-port": NODE_PORT, "dns": 53, "closed": CLOSED_PORT}


class Flow(NamedTuple):
    """A client and its target.

    ``via`` is name, cluster-ip, pod, node-port, load-balancer, ingress, dns or closed.
    ``attempts`` is higher where a client has more paths.
    """

    source: str
    via: str
    target: str
    version: int
    attempts: int = 1

    def __str__(self) -> str:
        return f"{self.source}>{self.via}:{self.target}{'/v6' if self.version == 6 else ''}"


def wanted_flows(shape: Shape) -> list[Flow]:
    """Return the flows that work in the healthy cluster."""
    primary, paths = shape.versions[0], 3 if shape.has_racks else 1
    flows = [
        Flow("front", "name", "shop", primary, 2),
        Flow("batch", "name", "shop", primary, 3),
        Flow("front", "dns", "kube-dns", primary, 4),
        Flow("shop-a", "cluster-ip", "shop", primary, 3),
        Flow("node-0", "cluster-ip", "shop", primary, 2),
        Flow(OUTSIDER, "ingress", "ingress-nginx-controller", primary, 3),
    ]
    for version in shape.versions:
        flows += [
            Flow("front", "cluster-ip", "shop", version, 2),
            Flow("front", "cluster-ip", "vault", version),
            Flow("front", "pod", "shop-a", version, paths),
            Flow("batch", "pod", "shop-b", version, paths),
            Flow(OUTSIDER, "node-port", "node-0", version, 2),
            Flow(OUTSIDER, "load-balancer", "shop", version, 2 + paths),
        ]
    return flows


def forbidden_flows(shape: Shape) -> list[Flow]:
    """Return the flows that the application's policy blocks."""
    sources = ("intruder", "batch") if shape.has_policies else ()
    return [Flow(each, "cluster-ip", "vault", v) for each in sources for v in shape.versions]


def version_of(address: str) -> int:
    return 6 if ":" in address else 4


def with_port(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


class Clients:
    """Runs flows.  Clients follow the addresses in the API, and otherwise use the last known."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        # The pod of each workload.
        self.pods: dict[str, str] = {}
        # By ``via``, target and IP version.
        self.addresses: dict[tuple[str, str, int], str] = {}
        # What the latest failed attempt of each flow printed.
        self.errors: dict[Flow, str] = {}

    async def refresh(self) -> None:
        """Read the current pods and addresses."""
        api = self._cluster._api.client

        def learn(via: str, target: str, addresses: Iterable[str]) -> None:
            self.addresses |= {(via, target, version_of(each)): each for each in addresses}

        for pod in (await api.list(PODS, "default")).items:
            metadata, status = pod["metadata"], pod["status"]
            workload = metadata.get("labels", {}).get("workload")
            if workload in WORKLOADS and not metadata.get("deletionTimestamp"):
                self.pods[workload] = metadata["name"]
                learn("pod", workload, (each["ip"] for each in status.get("podIPs", ())))
        for service in (await api.list(SERVICES)).items:
            name, balancer = service["metadata"]["name"], service["status"].get("loadBalancer", {})
            external = [each["ip"] for each in balancer.get("ingress", ())]
            learn("cluster-ip", name, service["spec"].get("clusterIPs", ()))
            learn("load-balancer", name, external)
            learn("ingress", name, external)
            # Pods keep the name server that they started with.
            if name == "kube-dns" and not any(key[0] == "dns" for key in self.addresses):
                learn("dns", name, service["spec"]["clusterIPs"])
        if not any(key[0] == "node-port" for key in self.addresses):
            for node in (await api.list(NODES)).items:
                own = (e["address"] for e in node["status"]["addresses"] if "IP" in e["type"])
                addresses = [*own]
                learn("node-port", node["metadata"]["name"], addresses)
                learn("closed", node["metadata"]["name"], addresses)

    def source(self, flow: Flow) -> str:
        return self.pods.get(flow.source, flow.source)

    def _endpoint(self, flow: Flow) -> str:
        if flow.via == "name":
            return flow.target
        address = self.addresses[flow.via, flow.target, flow.version]
        return with_port(address, _PORTS.get(flow.via, 80))

    def trace_target(self, flow: Flow) -> str:
        """Return what a user passes to ``trace`` for a flow."""
        if flow.via == "ingress":
            return f"http://{HOST}/"
        endpoint = self._endpoint(flow)
        return endpoint if flow.via == "dns" else f"http://{endpoint}/"

    def _command(self, flow: Flow) -> list[str]:
        if flow.via == "dns":
            server = self.addresses[flow.via, flow.target, flow.version]
            return ["dig", "+tries=1", "+time=2", f"@{server}", _QUESTION]
        url = f"http://{self._endpoint(flow)}/"
        if flow.source == "batch" and flow.via == "name":
            return ["timeout", str(PATIENCE_S), "wget", "-nv", "-t", "1", "-O", "/dev/null", url]
        host = ["-H", f"Host: {HOST}"] if flow.via == "ingress" else []
        return ["curl", "-fgsS", "-m", str(PATIENCE_S), "-H", _PADDING, *host, url]

    async def _works(self, flow: Flow, effort: float) -> bool | None:
        """Return whether every attempt succeeds; None if the client cannot be started."""
        for _ in range(max(1, round(flow.attempts * effort))):
            try:
                done = await self._cluster.exec(self.source(flow), *self._command(flow))
            except PodwireError:
                return None
            if done.exit_code != (_CURL_REFUSED if flow.via == "closed" else 0):
                lines = (done.stderr or done.stdout).strip().splitlines() or ["no output"]
                self.errors[flow] = f"exit code {done.exit_code}: {lines[-1]}"
                return False
        return True

    async def _with_result(self, flows: Iterable[Flow], effort: float, result: bool) -> list[Flow]:
        flows = [*flows]
        results = await asyncio.gather(*(self._works(each, effort) for each in flows))
        return [flow for flow, each in zip(flows, results, strict=True) if each is result]

    async def failing(self, flows: Iterable[Flow], effort: float = 1) -> list[Flow]:
        """Return the flows of which an attempt fails; ``effort`` multiplies their attempts."""
        return await self._with_result(flows, effort, False)

    async def connecting(self, flows: Iterable[Flow]) -> list[Flow]:
        """Return the flows that succeed."""
        return await self._with_result(flows, 1, True)
