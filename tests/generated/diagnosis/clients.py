"""The ground truth: real clients, and whether each of their attempts succeeds."""

from __future__ import annotations

import asyncio
from itertools import compress
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire import PodwireError
from podwire.emulator.kube.client.resource import NODES, PODS, SERVICES
from tests.generated.diagnosis.shapes import (
    EDGE_NODE,
    HOST,
    HOST_PORT,
    LARGE_BYTES,
    NODE_PORT,
    OUTSIDER,
    SERVER_PORT,
)
from tests.generated.diagnosis.shapes import (
    NODES as NODE_NAMES,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire import Cluster
    from tests.generated.diagnosis.shapes import Shape

PATIENCE_S: Final = 4
CONTROLLER: Final = "ingress-nginx-controller"
# Nothing listens there, so a firewall that admits a client lets it be refused.
CLOSED_PORT: Final = 9999
_CURL_REFUSED: Final = 7
# Any response is a success; the flows by name check the records.
_QUESTION: Final = "kubernetes.default.svc.cluster.local"
_PADDING: Final = f"X-Padding: {'x' * LARGE_BYTES}"
_PORTS: Final = {
    "pod": SERVER_PORT,
    "node-port": NODE_PORT,
    "host-port": HOST_PORT,
    "api": 443,
    "dns": 53,
    "closed": CLOSED_PORT,
}
# The annotation of the pods that ``failing_in_new_pods`` creates.
_COPY: Final = "example.com/copy"
_NEW_POD_S: Final = 60
# Daemons have programmed a new pod's routes and policies by then.
_PROGRAMMED_S: Final = 5


class Flow(NamedTuple):
    """A client and its target.

    ``via`` is name, cluster-ip, pod, node-port, load-balancer, ingress, gateway, dns, host-port,
    api or closed; or alias or address for a name or an address that no object declares.
    ``attempts`` is higher where a client has more paths.  ``server`` is the application that must
    respond.  ``host`` is sent to an Ingress or a Gateway.
    """

    source: str
    via: str
    target: str
    version: int
    attempts: int = 1
    server: str = "shop"
    host: str = ""
    port: int = 0
    path: str = "/"

    def __str__(self) -> str:
        target = f"{self.host or self.target}{f':{self.port}' if self.port else ''}"
        version = "/v6" if self.version == 6 else ""
        return f"{self.source}>{self.via}:{target}{self.path.rstrip('/')}{version}"


def wanted_flows(shape: Shape) -> list[Flow]:
    """Return the flows that work in the healthy cluster."""
    primary, paths = shape.versions[0], 3 if shape.has_racks else 1
    flows = [
        Flow("front", "name", "shop", primary, 2),
        Flow("batch", "name", "shop", primary, 3),
        Flow("front", "dns", "kube-dns", primary, 4),
        Flow("shop-a", "cluster-ip", "shop", primary, 3),
        Flow("node-0", "cluster-ip", "shop", primary, 2),
        Flow(OUTSIDER, "ingress", CONTROLLER, primary, 3, host=HOST),
    ]
    for version in shape.versions:
        flows += [
            Flow("front", "cluster-ip", "shop", version, 2),
            Flow("front", "cluster-ip", "vault", version, server="vault"),
            Flow("front", "pod", "shop-a", version, paths),
            Flow("batch", "pod", "shop-b", version, paths),
            Flow(OUTSIDER, "node-port", "node-0", version, 2),
            Flow(OUTSIDER, "load-balancer", "shop", version, 2 + paths),
        ]
    if shape.has_all_entrances:
        flows += [Flow(OUTSIDER, "host-port", EDGE_NODE, e, server="edge") for e in shape.versions]
        nodes = NODE_NAMES if shape.control_traffic == "emulated" else ()
        flows += [Flow(each, "api", "kubernetes", primary) for each in ("operator", *nodes)]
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
        # The namespace and the pod of each workload.
        self._pods: dict[str, tuple[str, str]] = {}
        # Whether there are Gateways, whose addresses must be read too.
        self.has_gateways = False
        # By ``via``, target and IP version.
        self.addresses: dict[tuple[str, str, int], str] = {}
        # What the latest failed attempt of each flow printed.
        self.errors: dict[Flow, str] = {}

    async def refresh(self) -> None:
        """Read the current pods and addresses."""
        api = self._cluster._api.client

        def learn(via: str, target: str, addresses: Iterable[str]) -> None:
            self.addresses |= {(via, target, version_of(each)): each for each in addresses}

        for pod in (await api.list(PODS)).items:
            metadata, status = pod["metadata"], pod["status"]
            workload = metadata.get("labels", {}).get("workload")
            is_copy = _COPY in metadata.get("annotations", {})
            if workload and not is_copy and not metadata.get("deletionTimestamp"):
                self._pods[workload] = metadata["namespace"], metadata["name"]
                learn("pod", workload, (each["ip"] for each in status.get("podIPs", ())))
        for service in (await api.list(SERVICES)).items:
            name, balancer = service["metadata"]["name"], service["status"].get("loadBalancer", {})
            external = [each["ip"] for each in balancer.get("ingress", ())]
            learn("cluster-ip", name, service["spec"].get("clusterIPs", ()))
            learn("api", name, service["spec"].get("clusterIPs", ()))
            learn("load-balancer", name, external)
            learn("ingress", name, external)
            # Pods keep the name server that they started with.
            if name == "kube-dns" and not any(key[0] == "dns" for key in self.addresses):
                learn("dns", name, service["spec"]["clusterIPs"])
        if self.has_gateways:
            resource = (await self._cluster._api.kind("gateways")).resource
            for gateway in (await api.list(resource)).items:
                found = gateway.get("status", {}).get("addresses", ())
                learn("gateway", gateway["metadata"]["name"], (each["value"] for each in found))
        if not any(key[0] == "node-port" for key in self.addresses):
            for node in (await api.list(NODES)).items:
                own = (e["address"] for e in node["status"]["addresses"] if "IP" in e["type"])
                addresses = [*own]
                learn("node-port", node["metadata"]["name"], addresses)
                learn("host-port", node["metadata"]["name"], addresses)
                learn("closed", node["metadata"]["name"], addresses)

    def source(self, flow: Flow) -> tuple[str, str]:
        """Return the namespace and the name of a flow's pod or machine."""
        return self._pods.get(flow.source, ("default", flow.source))

    def _endpoint(self, flow: Flow) -> str:
        if flow.via in ("name", "alias"):
            return flow.target
        address = flow.target
        if flow.via != "address":
            address = self.addresses[flow.via, flow.target, flow.version]
        return with_port(address, flow.port or _PORTS.get(flow.via, 80))

    def trace_target(self, flow: Flow) -> str:
        """Return what a user passes to ``trace`` for a flow."""
        if flow.via in ("dns", "api"):
            return self._endpoint(flow)
        return f"http://{flow.host or self._endpoint(flow)}{flow.path}"

    def _command(self, flow: Flow) -> list[str]:
        if flow.via == "dns":
            server = self.addresses[flow.via, flow.target, flow.version]
            return ["dig", "+tries=1", "+time=2", f"@{server}", _QUESTION]
        if flow.via == "api":
            url = f"https://{self._endpoint(flow)}/livez"
            return ["curl", "-fgksS", "-m", str(PATIENCE_S), "-H", _PADDING, url]
        url = f"http://{self._endpoint(flow)}{flow.path}"
        if flow.source == "batch" and flow.via in ("name", "alias"):
            return ["timeout", str(PATIENCE_S), "wget", "-nv", "-t", "1", "-O", "-", url]
        options = self._options_for_host(flow) if flow.host else []
        return ["curl", "-fgsS", "-m", str(PATIENCE_S), "-H", _PADDING, *options, url]

    def _options_for_host(self, flow: Flow) -> list[str]:
        """Return curl's options to request a proxy's host, and to follow its redirects.

        No authority has signed the certificates of these clusters, so curl does not verify them.
        """
        address = self._endpoint(flow).rpartition(":")[0]
        options = ["-H", f"Host: {flow.host}", "-L", "-k"]
        for port in (80, 443):
            options += ["--resolve", f"{flow.host}:{port}:{address}"]
        return options

    async def _attempt(self, flow: Flow, checks_server: bool) -> str:
        """Return why an attempt fails, or "".  Raises PodwireError if the client cannot start."""
        namespace, source = self.source(flow)
        done = await self._cluster.exec(source, *self._command(flow), namespace=namespace)
        if done.exit_code != (_CURL_REFUSED if flow.via == "closed" else 0):
            lines = (done.stderr or done.stdout).strip().splitlines() or ["no output"]
            return f"exit code {done.exit_code}: {lines[-1]}"
        has_page = checks_server and flow.via not in ("dns", "api", "closed")
        if has_page and not done.stdout.startswith(f"{flow.server} "):
            return f"not {flow.server} responded: {done.stdout[:20]!r}"
        return ""

    async def _fails(self, flow: Flow, effort: float) -> bool:
        for _ in range(max(1, round(flow.attempts * effort))):
            try:
                error = await self._attempt(flow, checks_server=True)
            except PodwireError:
                return False
            if error:
                self.errors[flow] = error
                return True
        return False

    async def _connects(self, flow: Flow) -> bool:
        try:
            return not await self._attempt(flow, checks_server=False)
        except PodwireError:
            return False

    async def failing(self, flows: Iterable[Flow], effort: float = 1) -> list[Flow]:
        """Return the flows of which an attempt fails; ``effort`` multiplies their attempts.

        A client that cannot be started does not fail.
        """
        flows = [*flows]
        return [*compress(flows, await asyncio.gather(*(self._fails(e, effort) for e in flows)))]

    async def _copy_of(self, workload: str) -> tuple[str, str] | None:
        """Create a second pod of an idle workload, which has another address, and return it."""
        namespace, name = self._pods[workload]
        pods = (await self._cluster._api.client.list(PODS)).items
        for pod in (each for each in pods if each["metadata"]["name"] == name):
            if pod["spec"]["containers"][0].get("command") != ["sleep", "infinity"]:
                break  # A second server would change what other clients reach.
            labels = {**pod["metadata"]["labels"]}
            labels.pop("pod-template-hash", None)  # The ReplicaSet would delete one of them.
            metadata = {"name": f"{name}-new", "namespace": namespace, "labels": labels}
            metadata["annotations"] = {_COPY: name}
            await self._cluster.apply(
                {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod["spec"]}
            )
            return namespace, metadata["name"]
        return None

    async def failing_in_new_pods(self, flows: Iterable[Flow]) -> dict[str, str]:
        """Repeat the flows of idle pods from new ones, and return the errors, as ``verify``."""
        flows = [each for each in flows if each.source in self._pods]
        copies = {e: await self._copy_of(e) for e in sorted({each.source for each in flows})}
        new = {workload: pod for workload, pod in copies.items() if pod}
        for namespace, name in new.values():
            try:
                await self._cluster.wait(f"pod/{name}", namespace=namespace, timeout=_NEW_POD_S)
            except PodwireError, TimeoutError:
                return {name: "it does not start"}
        await asyncio.sleep(_PROGRAMMED_S if new else 0)
        old, self._pods = self._pods, self._pods | new
        try:
            failing = await self.failing((each for each in flows if each.source in new), 0.5)
            return {str(each): self.errors[each] for each in failing}
        finally:
            self._pods = old

    async def connecting(self, flows: Iterable[Flow]) -> list[Flow]:
        """Return the flows to which any server responds."""
        flows = [*flows]
        return [*compress(flows, await asyncio.gather(*map(self._connects, flows)))]

    async def verify(self, wanted: Iterable[Flow]) -> dict[str, str]:
        """Return the errors of flows, also of those without a client or an address."""

        async def error_of(flow: Flow) -> str:
            try:
                for _ in range(2 * flow.attempts):
                    if error := await self._attempt(flow, checks_server=True):
                        return error
            except (KeyError, PodwireError) as raised:
                return repr(raised)
            return ""

        flows = [*wanted]
        errors = await asyncio.gather(*map(error_of, flows))
        return {str(flow): error for flow, error in zip(flows, errors, strict=True) if error}
