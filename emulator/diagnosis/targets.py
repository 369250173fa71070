"""Finds what the arguments of ``podwire trace`` stand for."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, urlsplit

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.http_urls import has_scheme
from podwire.emulator.cluster.client.status import addresses_of, machines_of
from podwire.emulator.cluster.faults.targets import laptop_hint
from podwire.emulator.diagnosis.core.attempt import Client, Destination
from podwire.emulator.diagnosis.core.evidence import Evidence
from podwire.emulator.diagnosis.core.families import only, version_of
from podwire.emulator.diagnosis.core.objects import (
    SERVICE_NAME,
    container_ports,
    endpoints_of,
    external_addresses,
    ports_of,
)
from podwire.emulator.diagnosis.gather import list_if_defined, versions_of
from podwire.emulator.kube.apimachinery.names import port_name
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import is_deleting, pod_ips, service_versions
from podwire.emulator.kube.client.pod_references import find_pod, kind_called, pods_of
from podwire.emulator.kube.client.resource import (
    DEPLOYMENTS,
    ENDPOINTSLICES,
    INGRESSES,
    PODS,
    SERVICES,
)
from podwire.emulator.kube.gateway.kinds import GATEWAYS, ROUTES
from podwire.emulator.kube.gateway.matching import Request
from podwire.emulator.kube.gateway.references import INPUTS, GatewaySnapshot
from podwire.emulator.kube.gateway.trace_plans import Plan, plan_object, plan_url
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version, is_port
from podwire.emulator.net.topology import Topology
from podwire.emulator.userland.ingress.core.routes import ingress_for, requests_for
from podwire.emulator.userland.ingress.core.rules import service_of_upstream

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.attempt import Protocol
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

DEFAULT_PORTS: Final = {"http": 80, "https": 443}
# The kinds that stand for HTTP requests, by their names.
_ROUTING: Final = {
    **dict.fromkeys(("ingress", "ingresses", "ing"), INGRESSES),
    **dict.fromkeys(("gateway", "gateways", "gtw"), GATEWAYS),
    **dict.fromkeys(("httproute", "httproutes"), ROUTES),
}
# A host name that is safe in an HTTP header and in a DNS question.
_HOST: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)
# An IPv6 address that is followed by %DEVICE, also in brackets or in a URL.
_SCOPED: Final = re.compile(r"(\w+://\[|\[)?[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*%", re.IGNORECASE)
MAX_ALIASES: Final = 8


class Target(NamedTuple):
    """A destination and the addresses that the API has for it.

    ``name`` is what a pod would look up, or "".  ``requests`` are the URLs of an Ingress or a
    route.  ``servers`` replace the addresses if these have ports of their own.  ``reason`` is why
    no Gateway serves the target.
    """

    destination: Destination
    addresses: tuple[str, ...] = ()
    name: str = ""
    requests: tuple[Destination, ...] = ()
    servers: tuple[tuple[str, int], ...] = ()
    note: str = ""
    reason: Reason | None = None


class Endpoints(NamedTuple):
    """The number of pods among which an address's Service chooses, and their nodes.

    ``servers`` are their addresses and ports, if every client in the cluster can be sent to each.
    """

    total: int = 0
    nodes: frozenset[str] = frozenset()
    servers: tuple[tuple[str, int], ...] = ()
    has_affinity: bool = False


class Targets:
    """Resolves names in one namespace, to addresses of one IP ``version``."""

    def __init__(
        self, api: RestClient, status: ClusterStatus, namespace: str, version: int = 0
    ) -> None:
        """Without a ``version``, an address or a Service decides, and otherwise the cluster."""
        self._api, self._status, self._namespace = api, status, namespace
        self._is_chosen = bool(version)
        self._machines = addresses_of(status)
        self.version = version or versions_of(status)[0]

    def of_version(self, version: int) -> Targets:
        """Return the same names with the addresses of another IP version."""
        return Targets(self._api, self._status, self._namespace, version)

    def machine(self, name: str) -> str:
        """Return the machine of a Node, which Kubernetes may call by its address."""
        machines = machines_of(self._status) if name else ()
        return next((each["name"] for each in machines if each.get("node_name") == name), name)

    async def client(self, label: str) -> Client:
        """Return the source, with no address for a pod that has none yet."""
        namespace = self._namespace
        if own := self._machines.get(node := self.machine(label)):
            return Client(label, node, own[0], "", namespace, own)
        name = await find_pod(self._api, label, namespace)
        pod = await self._get(PODS, name, namespace)
        if pod is None:
            raise UsageError(
                f"FROM: {name!r} is neither a node nor a pod in namespace {namespace!r}"
                f"{laptop_hint(name)}"
            )
        node_name = self.machine(pod["spec"].get("nodeName") or "")
        own = pod_ips(pod)
        return Client(name, node_name, "".join(own[:1]), name, namespace, own)

    async def target(self, label: str, *, udp: bool) -> Target:
        """Return the target; without addresses and a kind, nothing in the API matches it."""
        if _SCOPED.match(label):
            raise UsageError(
                f"TO: {label!r} has a scope, which trace does not support; "
                "use an address that is not link-local"
            )
        if has_scheme(label):
            if udp:
                raise UsageError("TO: a URL cannot be probed with UDP; use HOST:PORT")
            url = _url(label)
            found = await self._find(url, url.host)
            is_known = found.addresses or found.destination.kind
            return found if is_known else await self._served(url) or found
        name, colon, port_text = _split(label)
        if "/" in port_text:
            raise UsageError(f"TO: {port_text!r} is not a port; for a path, use http://{label}")
        port = await self._port(name, port_text) if colon else 0
        if udp and not port:
            raise UsageError(f"TO: a UDP probe needs a port: {name}:PORT")
        transport: Protocol = "udp" if udp else "tcp"
        wanted = Destination(label, name, port, transport if port else "icmp")
        kind, slash, _ = name.partition("/")
        if slash and (routing := _ROUTING.get(kind.lower().partition(".")[0])):
            if udp:
                raise UsageError("TO: a Gateway, a route or an Ingress cannot be probed with UDP")
            return await self._routing(wanted, routing)
        return await self._find(wanted, name)

    async def _find(self, wanted: Destination, name: str) -> Target:
        if (ip := address_or_none(name)) is not None:
            if self._is_chosen and ip_version(ip) != self.version:
                raise UsageError(f"TO: {name} is not an IPv{self.version} address")
            self.version = ip_version(ip)
            return Target(wanted._replace(host=format_ip(ip)), (format_ip(ip),))
        if addresses := self._machines.get(node := self.machine(name)):
            return Target(wanted._replace(kind="Node", name=node), only(addresses, self.version))
        if kind := kind_called(name):
            return await self._of_kind(wanted, kind, name)
        if not _HOST.fullmatch(name):
            return Target(wanted)
        # NAME, NAME.NAMESPACE, or that followed by svc and the cluster's domain.
        first, *rest = name.lower().removesuffix(".").split(".")
        if rest[1:2] in ([], ["svc"]):
            found = await self._service_or_pod(wanted, first, rest[0] if rest else self._namespace)
            if found is not None:
                return found
        status = self._status
        machines = Topology.from_json(status["topology"]).by_name if "topology" in status else {}
        if name in machines:
            own = [*map(format_ip, machines[machines[name].runs_on or name].addresses)]
            if not self._is_chosen and not only(own, self.version):
                self.version = 4
            if not only(own, self.version):
                raise UsageError(f"TO: {name} has no IPv{self.version} address")
            return Target(wanted, only(own, self.version)[:1])
        return Target(wanted, name=name)

    async def _service_or_pod(
        self, wanted: Destination, name: str, namespace: str
    ) -> Target | None:
        service = await self._get(SERVICES, name, namespace)
        # The name of both a pod and a Service means the Service in a URL and at its ports.
        is_served = any(wanted.scheme or e["port"] == wanted.port for e in ports_of(service or {}))
        if not is_served and (pod := await self._get(PODS, name, namespace)):
            is_unclear = wanted.scheme or (service and wanted.port)
            note = f"this is pod {name}; clients cannot reach it by that name" if is_unclear else ""
            return Target(_of(wanted, "Pod", name, namespace), self._addresses([pod]), note=note)
        if service is None:
            return None
        found = await self._service(wanted, service, name, namespace)
        return found._replace(name=wanted.host)

    async def _of_kind(self, wanted: Destination, kind: Resource, name: str) -> Target:
        own, namespace = name.partition("/")[2], self._namespace
        found = await self._existing(kind, name)
        if kind == SERVICES:
            return await self._service(wanted._replace(host=own), found, own, namespace)
        pods: Sequence[Object] = [found]
        if kind != PODS:
            pods = await pods_of(self._api, kind, name, namespace)
            pods = [each for each in pods if not is_deleting(each)] or pods
            if not self._addresses(pods):
                kind, own = PODS, name_of(pods[0])
        return Target(_of(wanted, kind.kind, own, namespace), self._addresses(pods))

    async def _existing(self, kind: Resource, name: str) -> Object:
        """Return the object ``KIND/NAME``, or raise UsageError."""
        if (found := await self._get(kind, name.partition("/")[2], self._namespace)) is None:
            raise UsageError(f"TO: {name!r} not found in namespace {self._namespace!r}")
        return found

    def _addresses(self, pods: Sequence[Object]) -> tuple[str, ...]:
        return only((ip for pod in pods for ip in pod_ips(pod)), self.version)

    async def _service(
        self, wanted: Destination, service: Object, name: str, namespace: str, aliases: int = 0
    ) -> Target:
        spec, destination = service["spec"], _of(wanted, "Service", name, namespace)
        if spec.get("type") == "ExternalName":
            # The API has addresses only if the alias leads to another Service.
            first, *rest = spec["externalName"].split(".")
            is_followed = rest[1:2] == ["svc"] and aliases < MAX_ALIASES
            if is_followed and (other := await self._get(SERVICES, first, rest[0])):
                found = await self._service(wanted, other, first, rest[0], aliases + 1)
                return Target(destination, found.addresses, name)
            return Target(destination, name=name)
        if not self._is_chosen and service_versions(service)[0] in versions_of(self._status):
            self.version = service_versions(service)[0]
        if not is_headless(service):
            return Target(destination, only(_cluster_ips(spec), self.version))
        behind = endpoints_of(service, None, await self._slices(service, self.version))
        return Target(destination, tuple(sorted({each.ip for each in behind if each.ready})))

    async def _routing(self, wanted: Destination, kind: Resource) -> Target:
        found = await self._existing(kind, wanted.host)
        wanted = _of(wanted, kind.kind, name_of(found), self._namespace)._replace(protocol="tcp")
        if kind == INGRESSES:
            plan = Plan((*external_addresses(found),), (*requests_for(found, wanted.port),))
            return self._planned(wanted, plan)
        world = await self.world()
        found = world.get(kind, self._namespace, wanted.name) or {}
        return self._planned(wanted, plan_object(world, kind.kind, found, wanted.port))

    async def _served(self, url: Destination) -> Target | None:
        """Return the Gateway or the Ingress for the host of a URL; one that works comes first."""
        plan = plan_url(await self.world(), Request(url.port, url.host, url.path))
        ingress = ingress_for((await self._api.list(INGRESSES)).items, url.host, url.path)
        if ingress and (plan is None or plan.reason):
            url = _of(url, "Ingress", name_of(ingress), namespace_of(ingress))
            return self._planned(url, Plan((*external_addresses(ingress),)))
        return plan and self._planned(url._replace(kind=GATEWAYS.kind), plan)

    def _planned(self, wanted: Destination, plan: Plan) -> Target:
        if plan.addresses and not self._is_chosen:
            self.version = version_of(plan.addresses[0])
        addresses = only(plan.addresses, self.version)
        host = (*addresses, wanted.name)[0]
        urls = tuple(
            Destination(wanted.label, e.host or host, e.port, "tcp", scheme, e.target)._replace(
                kind=wanted.kind, name=wanted.name, namespace=wanted.namespace, headers=e.headers
            )
            for scheme, e in plan.requests
        )
        return Target((*urls, wanted)[0], addresses, "", urls, note=plan.note, reason=plan.reason)

    async def world(self) -> GatewaySnapshot:
        """Read the objects that decide how Gateways route; only two lists if there are none."""
        found: dict[Resource, Sequence[Object]] = {}
        for kind in dict.fromkeys((GATEWAYS, ROUTES, *INPUTS)):
            if len(found) < 2 or any(found.values()):
                listed = await list_if_defined(self._api, kind)
                found[kind] = listed.items if listed else ()
        return GatewaySnapshot(lambda kind: found.get(kind, ()))

    async def pods_at(self, address: str) -> list[Object]:
        """Return the pods that have an address."""
        # The API selects only by the primary address.
        selector = "" if versions_of(self._status)[1:] else f"status.podIP={address}"
        listed = await self._api.list(PODS, field_selector=selector)
        return [each for each in listed.items if address in pod_ips(each)]

    async def endpoints(self, address: str, port: int) -> Endpoints:
        """Return the endpoints behind a Service's address or node port, and an address's node."""
        with contextlib.suppress(PodwireError, OSError):
            machines = machines_of(self._status)
            is_node = any(address in (e["ip"], *self._machines[e["name"]]) for e in machines)
            for service in (await self._api.list(SERVICES)).items:
                is_own = address in (*_cluster_ips(service["spec"]), *external_addresses(service))
                for each in ports_of(service):
                    if (is_own and each["port"] == port) or (
                        is_node and each.get("nodePort") == port
                    ):
                        return await self._behind(service, each, address)
            pods = await self.pods_at(address)
            nodes = {self.machine(each["spec"].get("nodeName") or "") for each in pods}
            return Endpoints(0, frozenset(nodes))
        return Endpoints()

    async def _behind(self, service: Object, port: Object, address: str) -> Endpoints:
        spec, slices = service["spec"], await self._slices(service, version_of(address))
        found = endpoints_of(service, port, slices)
        servers = {(each.ip, each.port): None for each in found if each.port}
        listed = (each for own in slices.all("EndpointSlice") for each in items(own, "endpoints"))
        is_local = spec.get("internalTrafficPolicy") == "Local" or any("hints" in e for e in listed)
        return Endpoints(
            len({each.ip for each in found}),
            frozenset(self.machine(each.node) for each in found),
            (*servers,) if address in _cluster_ips(spec) and not is_local else (),
            spec.get("sessionAffinity") == "ClientIP",
        )

    async def service_of(self, upstream: str) -> tuple[str, str]:
        """Return the name and namespace of the Service for an Ingress controller's upstream."""
        with contextlib.suppress(PodwireError, OSError):
            return service_of_upstream(upstream, (await self._api.list(SERVICES)).items)
        return upstream, ""

    async def has_dns(self) -> bool:
        """Whether cluster DNS is installed, even if only in part."""
        service = await self._get(SERVICES, "kube-dns", "kube-system")
        return bool(service or await self._get(DEPLOYMENTS, "coredns", "kube-system"))

    async def is_dns_starting(self) -> bool:
        """Whether the first rollout of cluster DNS, which follows the cluster's start, goes on."""
        with contextlib.suppress(PodwireError, OSError):
            found = await self._get(DEPLOYMENTS, "coredns", "kube-system")
            if found is not None and found["metadata"].get("generation") == 1:
                conditions = found.get("status", {}).get("conditions") or ()
                return all(each.get("reason") != "NewReplicaSetAvailable" for each in conditions)
        return False

    async def _slices(self, service: Object, version: int) -> Evidence:
        """Read a Service's EndpointSlices of one IP version."""
        selector = f"{SERVICE_NAME}={name_of(service)}"
        found = await self._api.list(ENDPOINTSLICES, namespace_of(service), label_selector=selector)
        own = [each for each in found.items if each.get("addressType") == f"IPv{version}"]
        return Evidence(objects={"EndpointSlice": own})

    async def _port(self, name: str, text: str) -> int:
        """Return a port's number; a Service or a container may have a name for it."""
        if is_port(text):
            return int(text)
        if not port_name(text):
            first, _, rest = name.rpartition("/")[2].partition(".")
            namespace = rest.partition(".")[0] or self._namespace
            service = await self._get(SERVICES, first, namespace)
            for each in items(service, "spec", "ports"):
                if each.get("name") == text:
                    return int(each["port"])
            if kind_called(name) not in (None, SERVICES):
                first = await find_pod(self._api, name, namespace)
            for each in container_ports(await self._get(PODS, first, namespace) or {}):
                if each.get("name") == text:
                    return int(each["containerPort"])
        raise UsageError(f"TO: {text!r} is not a port")

    async def _get(self, resource: Resource, name: str, namespace: str) -> Object | None:
        try:
            return dict(await self._api.get(resource, namespace, name))
        except ApiError as error:
            if error.status != 404:
                raise
            return None


def _split(label: str) -> tuple[str, str, str]:
    """Split a target at the colon before its port; an IPv6 address needs brackets for a port."""
    if label.startswith("["):
        name, bracket, rest = label[1:].partition("]")
        if bracket and ":" in name and address_or_none(name) is not None and rest[:1] in ("", ":"):
            return name, rest[:1], rest[1:]
    elif label.count(":") < 2:
        return label.partition(":")
    elif address_or_none(label) is not None:
        return label, "", ""
    raise UsageError(f"TO: {label!r} is not an IPv6 address such as fd00::1 or [fd00::1]:80")


def _url(text: str) -> Destination:
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError as error:
        raise UsageError(f"TO: {text!r} is not a valid URL: {error}") from None
    if parts.scheme not in DEFAULT_PORTS:
        raise UsageError(f"TO: {text!r} is not an http or https URL; use HOST:PORT")
    host = parts.hostname or ""
    if not (_HOST.fullmatch(host) or address_or_none(host)) or port == 0 or "@" in parts.netloc:
        raise UsageError(f"TO: {text!r} is not a URL of the form {parts.scheme}://HOST[:PORT]/PATH")
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return Destination(
        text,
        host,
        port or DEFAULT_PORTS[parts.scheme],
        "tcp",
        parts.scheme,
        quote(path, safe="%/?&=:;,+@!$'()*", errors="replace"),
    )


def _of(wanted: Destination, kind: str, name: str, namespace: str) -> Destination:
    return wanted._replace(kind=kind, name=name, namespace=namespace)


def _cluster_ips(spec: Object) -> Sequence[str]:
    return spec.get("clusterIPs") or (spec.get("clusterIP") or "",)
