"""Finds what the arguments of ``podwire trace`` stand for.

FROM is a machine or a pod.  TO is a URL or ``NAME[:PORT]``, and its name is tried as:

1. ``ingress/NAME``, ``gateway/NAME`` or ``httproute/NAME``, which stand for HTTP requests;
2. an IP address;
3. a node, client or router;
4. ``KIND/NAME``, such as ``svc/web`` or ``deployment/web``;
5. a pod or a Service: ``web``, ``web.shop`` or ``web.shop.svc.cluster.local``;
6. another machine of the topology, such as ``etcd``;
7. in a URL, the host of a Gateway or an Ingress.

Any other name is left to the client's resolver.

``-4``, ``-6`` or an address such as ``[fd00::1]:80`` selects the IP version.  Otherwise, the trace
uses the version that the pod's libc prefers, with a note if the other has a different result.
Without a lookup, it uses the primary family of the Service or the cluster.
"""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.cluster.faults.targets import laptop_hint
from podwire.diagnosis.core.model.attempt import Client, Destination
from podwire.diagnosis.core.model.families import only, version_of
from podwire.diagnosis.core.probes.target_syntax import (
    HOST_NAME,
    SCOPED_ADDRESS,
    parse_url,
    routing_kind_of,
    split_port,
)
from podwire.diagnosis.core.servers.handling import MAX_ALIASES
from podwire.diagnosis.core.views.objects import (
    container_ports,
    endpoints_of,
    external_addresses,
    ports_of,
)
from podwire.diagnosis.directory import Directory, cluster_ips
from podwire.diagnosis.gather import versions_of
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_urls import has_scheme
from podwire.emulator.kube.apimachinery.names import port_name
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, pod_ips, service_versions
from podwire.emulator.kube.client.pod_references import find_pod, kind_called, pods_of
from podwire.emulator.kube.client.resource import INGRESSES, PODS, SERVICES
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.matching import Request
from podwire.emulator.kube.gateway.trace_plans import Plan, plan_object, plan_url
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version, is_port
from podwire.emulator.net.topology import Topology
from podwire.emulator.userland.ingress.core.routes import ingress_for, requests_for

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Protocol
    from podwire.diagnosis.core.model.evidence import Object
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient


class Target(NamedTuple):
    """A destination and the addresses that the API has for it.

    ``name`` is what a pod would look up, or "".  ``requests`` are the URLs of an Ingress or a
    route.  ``servers`` replace the addresses if each has its own port.  ``reason`` is why
    no Gateway serves the target.
    """

    destination: Destination
    addresses: tuple[str, ...] = ()
    name: str = ""
    requests: tuple[Destination, ...] = ()
    servers: tuple[tuple[str, int], ...] = ()
    note: str = ""
    reason: Reason | None = None


class Targets(Directory):
    """Resolves names in one namespace, to addresses of one IP ``version``."""

    def __init__(
        self, api: RestClient, status: ClusterStatus, namespace: str, version: int = 0
    ) -> None:
        """Without a ``version``, an address or a Service decides, and otherwise the cluster."""
        super().__init__(api, status)
        self._namespace = namespace
        # Whether the user has chosen the version, so that a target cannot change it.
        self._is_chosen = bool(version)
        self.version = version or versions_of(status)[0]

    def of_version(self, version: int) -> Targets:
        """Return the same names with the addresses of another IP version."""
        return Targets(self._api, self._status, self._namespace, version)

    async def client(self, label: str) -> Client:
        """Return the source, with no address for a pod that has none yet."""
        namespace = self._namespace
        node = self.machine(label)
        if addresses := self._machines.get(node):
            return Client(label, node, addresses[0], namespace=namespace, addresses=addresses)
        name = await find_pod(self._api, label, namespace)
        pod = await self._get(PODS, name, namespace)
        if pod is None:
            raise UsageError(
                f"FROM: {name!r} is neither a node nor a pod in namespace {namespace!r}"
                f"{laptop_hint(name)}"
            )
        node = self.machine(pod["spec"].get("nodeName") or "")
        return Client.of_pod(pod, node, ip=next(iter(pod_ips(pod)), ""))

    async def target(self, label: str, *, udp: bool) -> Target:
        """Return the target; without addresses and a kind, nothing in the API matches it."""
        if SCOPED_ADDRESS.match(label):
            raise UsageError(
                f"TO: {label!r} has a scope, which trace does not support; "
                "use an address that is not link-local"
            )
        if has_scheme(label):
            if udp:
                raise UsageError("TO: a URL cannot be probed with UDP; use HOST:PORT")
            return await self._url_target(parse_url(label))
        name, colon, port_text = split_port(label)
        if "/" in port_text:
            raise UsageError(f"TO: {port_text!r} is not a port; for a path, use http://{label}")
        port = await self._port(name, port_text) if colon else 0
        if udp and not port:
            raise UsageError(f"TO: a UDP probe needs a port: {name}:PORT")
        wanted = Destination(label, name, port, _protocol(port, udp=udp))
        if routing_kind := routing_kind_of(name):
            if udp:
                raise UsageError("TO: a Gateway, a route or an Ingress cannot be probed with UDP")
            return await self._routing(wanted, routing_kind)
        return await self._find(wanted, name)

    async def _url_target(self, url: Destination) -> Target:
        """Return what a URL's host names, or else the Gateway or the Ingress that serves it."""
        target = await self._find(url, url.host)
        if target.addresses or target.destination.kind:
            return target
        return await self._served(url) or target

    async def _find(self, wanted: Destination, name: str) -> Target:
        """Return the address, machine, workload, pod or Service that a name stands for."""
        ip = address_or_none(name)
        if ip is not None:
            if self._is_chosen and ip_version(ip) != self.version:
                raise UsageError(f"TO: {name} is not an IPv{self.version} address")
            self.version = ip_version(ip)
            return Target(wanted._replace(host=format_ip(ip)), (format_ip(ip),))
        node = self.machine(name)
        if addresses := self._machines.get(node):
            return Target(wanted._replace(kind="Node", name=node), only(addresses, self.version))
        if kind := kind_called(name):
            return await self._of_kind(wanted, kind, name)
        if not HOST_NAME.fullmatch(name):
            return Target(wanted)
        if target := await self._by_dns_name(wanted, name):
            return target
        return self._other_machine(wanted, name) or Target(wanted, name=name)

    async def _by_dns_name(self, wanted: Destination, dns_name: str) -> Target | None:
        """Return the Service or pod for NAME, NAME.NAMESPACE or NAME.NAMESPACE.svc[.DOMAIN]."""
        name, *suffix = dns_name.lower().removesuffix(".").split(".")
        if not suffix:
            return await self._service_or_pod(wanted, name, self._namespace)
        if len(suffix) == 1 or suffix[1] == "svc":
            return await self._service_or_pod(wanted, name, namespace=suffix[0])
        return None

    def _other_machine(self, wanted: Destination, name: str) -> Target | None:
        """Return a server or the gateway, which may have only IPv4; None for any other name."""
        machines = Topology.from_json(self._status["topology"]).by_name
        if name not in machines:
            return None
        host = machines[machines[name].runs_on or name]
        addresses = list(map(format_ip, host.addresses))
        if not self._is_chosen and not only(addresses, self.version):
            self.version = 4
        usable = only(addresses, self.version)
        if not usable:
            raise UsageError(f"TO: {name} has no IPv{self.version} address")
        return Target(wanted, usable[:1])

    async def _service_or_pod(
        self, wanted: Destination, name: str, namespace: str
    ) -> Target | None:
        """Return the Service or the pod with a name; None if there is neither."""
        service = await self._get(SERVICES, name, namespace)
        # The name of both a pod and a Service means the Service in a URL and at its ports.
        ports = ports_of(service or {})
        is_served = any(wanted.scheme or port["port"] == wanted.port for port in ports)
        if not is_served and (pod := await self._get(PODS, name, namespace)):
            note = ""
            if wanted.scheme or (service and wanted.port):
                note = f"this is pod {name}; clients cannot reach it by that name"
            destination = wanted.standing_for("Pod", name, namespace)
            return Target(destination, self._addresses([pod]), note=note)
        if service is None:
            return None
        target = await self._service(wanted, service, name, namespace)
        return target._replace(name=wanted.host)

    async def _of_kind(self, wanted: Destination, kind: Resource, reference: str) -> Target:
        """Return the Service, the pod or the pods of the workload that ``KIND/NAME`` names."""
        name, namespace = reference.partition("/")[2], self._namespace
        obj = await self._existing(kind, reference)
        if kind == SERVICES:
            return await self._service(wanted._replace(host=name), obj, name, namespace)
        pods: Sequence[Object] = [obj]
        if kind != PODS:
            all_pods = await pods_of(self._api, kind, reference, namespace)
            pods = [pod for pod in all_pods if not is_deleting(pod)] or all_pods
            # The diagnosis then explains why one of the pods has no address.
            if not self._addresses(pods):
                kind, name = PODS, name_of(pods[0])
        return Target(wanted.standing_for(kind.kind, name, namespace), self._addresses(pods))

    async def _existing(self, kind: Resource, reference: str) -> Object:
        """Return the object ``KIND/NAME``, or raise UsageError."""
        obj = await self._get(kind, reference.partition("/")[2], self._namespace)
        if obj is None:
            raise UsageError(f"TO: {reference!r} not found in namespace {self._namespace!r}")
        return obj

    def _addresses(self, pods: Sequence[Object]) -> tuple[str, ...]:
        """Return the pods' addresses of this IP version."""
        return only(chain.from_iterable(map(pod_ips, pods)), self.version)

    async def _service(
        self, wanted: Destination, service: Object, name: str, namespace: str, aliases: int = 0
    ) -> Target:
        """Return a Service's ClusterIP, or the ready endpoints of a headless one.

        ``aliases`` is the number of ExternalName Services that have led to this one.
        """
        spec = service["spec"]
        destination = wanted.standing_for("Service", name, namespace)
        if spec.get("type") == "ExternalName":
            addresses = await self._alias_addresses(wanted, spec["externalName"], aliases)
            return Target(destination, addresses, name=name)
        primary_version = service_versions(service)[0]
        if not self._is_chosen and primary_version in versions_of(self._status):
            self.version = primary_version
        if not is_headless(service):
            return Target(destination, only(cluster_ips(spec), self.version))
        endpoints = endpoints_of(service, None, await self._slices(service, self.version))
        ready = {endpoint.ip for endpoint in endpoints if endpoint.ready}
        return Target(destination, tuple(sorted(ready)))

    async def _alias_addresses(
        self, wanted: Destination, external_name: str, aliases: int
    ) -> tuple[str, ...]:
        """Return the addresses for an ExternalName, which the API has only if it is a Service's."""
        labels = external_name.split(".")
        if labels[2:3] != ["svc"] or aliases >= MAX_ALIASES:
            return ()
        name, namespace = labels[:2]
        service = await self._get(SERVICES, name, namespace)
        if not service:
            return ()
        target = await self._service(wanted, service, name, namespace, aliases + 1)
        return target.addresses

    # Ingresses and Gateways

    async def _routing(self, wanted: Destination, kind: Resource) -> Target:
        """Return the addresses and the URLs of an Ingress, a Gateway or a route."""
        obj = await self._existing(kind, wanted.host)
        wanted = wanted.standing_for(kind.kind, name_of(obj), self._namespace)
        wanted = wanted._replace(protocol="tcp")
        if kind == INGRESSES:
            plan = Plan(tuple(external_addresses(obj)), tuple(requests_for(obj, wanted.port)))
        else:
            snapshot = await self.gateway_snapshot()
            obj = snapshot.get(kind, self._namespace, wanted.name) or {}
            plan = plan_object(snapshot, kind.kind, obj, wanted.port)
        return self._planned(wanted, plan)

    async def _served(self, url: Destination) -> Target | None:
        """Return the Gateway or the Ingress for the host of a URL; one that works comes first."""
        gateway_plan = plan_url(
            await self.gateway_snapshot(), Request(url.port, url.host, url.path)
        )
        ingress = ingress_for((await self._api.list(INGRESSES)).items, url.host, url.path)
        if ingress and (gateway_plan is None or gateway_plan.reason):
            url = url.standing_for("Ingress", name_of(ingress), namespace_of(ingress))
            return self._planned(url, Plan(tuple(external_addresses(ingress))))
        if gateway_plan is None:
            return None
        return self._planned(url._replace(kind=GATEWAYS.kind), gateway_plan)

    def _planned(self, wanted: Destination, plan: Plan) -> Target:
        """Return the target for the addresses and requests of a plan."""
        if plan.addresses and not self._is_chosen:
            self.version = version_of(plan.addresses[0])
        addresses = only(plan.addresses, self.version)
        default_host = addresses[0] if addresses else wanted.name
        urls = []
        for scheme, request in plan.requests:
            url = wanted._replace(
                host=request.host or default_host,
                port=request.port,
                protocol="tcp",
                scheme=scheme,
                path=request.target,
                headers=request.headers,
            )
            urls.append(url)
        return Target(
            destination=urls[0] if urls else wanted,
            addresses=addresses,
            requests=tuple(urls),
            note=plan.note,
            reason=plan.reason,
        )

    # Ports

    async def _port(self, name: str, text: str) -> int:
        """Return the number of the port ``text`` of the target ``name``, or raise UsageError."""
        if is_port(text):
            return int(text)
        name_problems = port_name(text)
        number = None if name_problems else await self._named_port(name, text)
        if number is None:
            raise UsageError(f"TO: {text!r} is not a port")
        return number

    async def _named_port(self, reference: str, wanted: str) -> int | None:
        """Return the number of a Service's or else of a container's port with a name, or None."""
        without_kind = reference.rpartition("/")[2]
        name, _, suffix = without_kind.partition(".")
        namespace = suffix.partition(".")[0] or self._namespace
        service = await self._get(SERVICES, name, namespace)
        for port in items(service, "spec", "ports"):
            if port.get("name") == wanted:
                return int(port["port"])
        if kind_called(reference) not in (None, SERVICES):
            name = await find_pod(self._api, reference, namespace)
        pod = await self._get(PODS, name, namespace)
        for port in container_ports(pod or {}):
            if port.get("name") == wanted:
                return int(port["containerPort"])
        return None


def _protocol(port: int, *, udp: bool) -> Protocol:
    """Return the protocol of a probe; a target without a port is pinged."""
    if not port:
        return "icmp"
    return "udp" if udp else "tcp"
