"""Finds what the arguments of ``podwire trace`` stand for."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote, urlsplit

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.cluster.client.pod_names import find_pod, kind_called
from podwire.emulator.cluster.client.status import machines_of
from podwire.emulator.cluster.diagnosis.core.attempt import Client, Destination
from podwire.emulator.cluster.faults.targets import laptop_hint
from podwire.emulator.kube.apimachinery.labels import format_label_selector, format_labels
from podwire.emulator.kube.apimachinery.names import port_name
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import (
    DEPLOYMENTS,
    ENDPOINTSLICES,
    INGRESSES,
    PODS,
    REPLICATIONCONTROLLERS,
    SERVICES,
)
from podwire.emulator.net.addr import format_ip, is_port, parse_ip
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.cluster.diagnosis.core.attempt import Protocol
    from podwire.emulator.cluster.diagnosis.core.evidence import Object
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_INGRESS: Final = ("ingress", "ingresses", "ing")
# A host name that is safe in an HTTP header and in a DNS question.
_HOST: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)
MAX_ALIASES: Final = 8
# In place of the rules or paths of an Ingress that has only a default backend.
_DEFAULT: Final[tuple[Object, ...]] = ({},)


class Target(NamedTuple):
    """A destination and the addresses that the API has for it.

    ``name`` is what a pod would look up, or "".  ``requests`` are the URLs of an Ingress.
    """

    destination: Destination
    addresses: tuple[str, ...] = ()
    name: str = ""
    requests: tuple[Destination, ...] = ()


class Endpoints(NamedTuple):
    """The number of pods among which an address's Service chooses, and their nodes."""

    total: int = 0
    nodes: frozenset[str] = frozenset()


class Targets:
    """Resolves names in one namespace."""

    def __init__(self, api: RestClient, status: ClusterStatus, namespace: str) -> None:
        self._api, self._status, self._namespace = api, status, namespace

    def machine(self, name: str) -> str:
        """Return the machine of a Node, which Kubernetes may call by its address."""
        machines = machines_of(self._status)
        return next((each["name"] for each in machines if each.get("node_name") == name), name)

    async def client(self, label: str) -> Client:
        """Return the source; its address is "" for a pod that has none yet."""
        namespace = self._namespace
        for node in machines_of(self._status):
            if label and label in (node["name"], node.get("node_name")):
                return Client(
                    label, node["name"], address_of(self._status, node), namespace=namespace
                )
        name = await find_pod(self._api, label, namespace)
        pod = await self._get(PODS, name, namespace)
        if pod is None:
            raise UsageError(
                f"FROM: {name!r} is neither a node nor a pod in namespace {namespace!r}"
                f"{laptop_hint(name)}"
            )
        node_name = self.machine(pod["spec"].get("nodeName") or "")
        return Client(name, node_name, "".join(_addresses([pod])), name, namespace)

    async def target(self, label: str, *, udp: bool) -> Target:
        """Return the target; without addresses and a kind, nothing in the API matches it."""
        if "://" in label:
            if udp:
                raise UsageError("TO: a URL cannot be probed with UDP; use HOST:PORT")
            url = _url(label)
            found = await self._find(url, url.host)
            is_known = found.addresses or found.destination.kind
            return found if is_known else await self._served(url) or found
        if label.startswith("[") or "::" in label:
            raise UsageError(f"TO: {label!r} is an IPv6 address; trace supports only IPv4")
        name, colon, port_text = label.partition(":")
        if "/" in port_text:
            raise UsageError(f"TO: {port_text!r} is not a port; for a path, use http://{label}")
        port = await self._port(name, port_text) if colon else 0
        if udp and not port:
            raise UsageError(f"TO: a UDP probe needs a port: {name}:PORT")
        protocol: Protocol = "udp" if udp else "tcp" if port else "icmp"
        wanted = Destination(label, name, port, protocol)
        kind, slash, own = name.partition("/")
        if slash and kind.lower().partition(".")[0] in _INGRESS:
            if udp:
                raise UsageError("TO: an Ingress cannot be probed with UDP")
            return await self._ingress(wanted, own)
        return await self._find(wanted, name)

    async def _find(self, wanted: Destination, name: str) -> Target:
        with contextlib.suppress(UsageError):
            parse_ip(name)
            return Target(wanted, (name,))
        for node in machines_of(self._status):
            if name and name in (node["name"], node.get("node_name")):
                return Target(
                    wanted._replace(kind="Node", name=node["name"]),
                    (address_of(self._status, node),),
                )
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
            return Target(wanted, (format_ip(machines[machines[name].runs_on or name].ip),))
        return Target(wanted, name=name)

    async def _service_or_pod(
        self, wanted: Destination, name: str, namespace: str
    ) -> Target | None:
        service = await self._get(SERVICES, name, namespace)
        ports = () if service is None else service["spec"].get("ports") or ()
        # The name of both a pod and a Service, as of 'podwire run', means the Service at its ports.
        if not any(each.get("port") == wanted.port for each in ports) and (
            pod := await self._get(PODS, name, namespace)
        ):
            return Target(_of(wanted, "Pod", name, namespace), _addresses([pod]))
        if service is None:
            return None
        found = await self._service(wanted, service, name, namespace)
        return found._replace(name=wanted.host)

    async def _of_kind(self, wanted: Destination, kind: Resource, name: str) -> Target:
        own, namespace = name.partition("/")[2], self._namespace
        found = await self._get(kind, own, namespace)
        if found is None:
            raise UsageError(f"TO: {name!r} not found in namespace {namespace!r}")
        if kind == SERVICES:
            return await self._service(wanted._replace(host=own), found, own, namespace)
        pods: Sequence[Object] = [found]
        if kind != PODS:
            selector = found["spec"].get("selector")
            is_map = kind == REPLICATIONCONTROLLERS
            text = format_labels(selector) if is_map else format_label_selector(selector)
            listed = (await self._api.list(PODS, namespace, label_selector=text)).items
            pods = [each for each in listed if not each["metadata"].get("deletionTimestamp")]
            if not pods:
                raise UsageError(f"{name!r} has no pods")
            if not _addresses(pods):
                kind, own = PODS, pods[0]["metadata"]["name"]
        return Target(_of(wanted, kind.kind, own, namespace), _addresses(pods))

    async def _service(
        self, wanted: Destination, service: Object, name: str, namespace: str
    ) -> Target:
        spec, destination = service["spec"], _of(wanted, "Service", name, namespace)
        if spec.get("type") == "ExternalName":
            return Target(destination, await self._alias(spec["externalName"]), name)
        if spec.get("clusterIP") not in (None, "", "None"):
            return Target(destination, (spec["clusterIP"],))
        ready = await self._ready(name, namespace)
        return Target(destination, tuple(sorted({each["addresses"][0] for each in ready})))

    async def _alias(self, name: str) -> tuple[str, ...]:
        """Return the addresses of the Service to which the alias of an ExternalName leads."""
        for _ in range(MAX_ALIASES):
            first, *rest = name.split(".")
            service = await self._get(SERVICES, first, rest[0]) if rest[1:2] == ["svc"] else None
            if service is None:
                break
            if service["spec"].get("type") != "ExternalName":
                nowhere = Destination(name, name, 0, "icmp")
                return (await self._service(nowhere, service, first, rest[0])).addresses
            name = service["spec"]["externalName"]
        return ()

    async def _ingress(self, wanted: Destination, name: str) -> Target:
        ingress = await self._get(INGRESSES, name, self._namespace)
        if ingress is None:
            raise UsageError(f"TO: {wanted.host!r} not found in namespace {self._namespace!r}")
        addresses = _balancer_addresses(ingress)
        spec, urls = ingress["spec"], []
        secure = {host for each in spec.get("tls") or () for host in each.get("hosts") or ()}
        for rule in spec.get("rules") or _DEFAULT:
            is_secure = wanted.port == 443 if wanted.port else rule.get("host") in secure
            scheme = "https" if is_secure else "http"
            host = (rule.get("host") or "").replace("*", "any") or (*addresses, name)[0]
            base = _of(wanted, "Ingress", name, self._namespace)._replace(
                host=host, port=wanted.port or DEFAULT_PORTS[scheme], protocol="tcp", scheme=scheme
            )
            for path in (rule.get("http") or {}).get("paths") or _DEFAULT:
                # The literal start of a regular expression.
                literal = re.split(r"[(\[*?$]", path.get("path") or "/")[0]
                urls.append(base._replace(path=quote(literal or "/")))
        return Target(urls[0], addresses, requests=tuple(urls))

    async def _served(self, url: Destination) -> Target | None:
        """Return the Ingress that has a rule for the host of a URL."""
        patterns = url.host, f"*.{url.host.partition('.')[2]}"
        ingresses = (await self._api.list(INGRESSES)).items
        matches = [
            (not url.path.startswith(path.get("path") or "/"), -len(path.get("path") or ""), index)
            for index, each in enumerate(ingresses)
            for rule in each["spec"].get("rules") or ()
            if rule.get("host") in patterns
            for path in (rule.get("http") or {}).get("paths") or _DEFAULT
        ]
        if not matches:
            return None
        ingress = ingresses[min(matches)[2]]
        meta = ingress["metadata"]
        destination = _of(url, "Ingress", meta["name"], meta["namespace"])
        return Target(destination, _balancer_addresses(ingress))

    async def endpoints(self, address: str, port: int) -> Endpoints:
        """Return the endpoints behind a Service's address or node port, and an address's node."""
        with contextlib.suppress(PodwireError, OSError):
            is_node = any(
                address in (each["ip"], address_of(self._status, each))
                for each in machines_of(self._status)
            )
            for service in (await self._api.list(SERVICES)).items:
                spec, meta = service["spec"], service["metadata"]
                own = spec.get("clusterIP"), *(spec.get("externalIPs") or ())
                is_own = address in (*own, *_balancer_addresses(service))
                if any(
                    (is_own and each["port"] == port) or (is_node and each.get("nodePort") == port)
                    for each in spec.get("ports") or ()
                ):
                    ready = await self._ready(meta["name"], meta["namespace"])
                    nodes = {self.machine(each.get("nodeName") or "") for each in ready}
                    return Endpoints(
                        len({each["addresses"][0] for each in ready}), frozenset(nodes)
                    )
            pods = await self._api.list(PODS, field_selector=f"status.podIP={address}")
            nodes = {self.machine(each["spec"].get("nodeName") or "") for each in pods.items}
            return Endpoints(0, frozenset(nodes))
        return Endpoints()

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

    async def namespaces_with(self, service: str) -> list[str]:
        """Return the namespaces that have a Service of this name."""
        services = (await self._api.list(SERVICES)).items
        return [s["metadata"]["namespace"] for s in services if s["metadata"]["name"] == service]

    async def _ready(self, service: str, namespace: str) -> list[Object]:
        selector = f"kubernetes.io/service-name={service}"
        slices = await self._api.list(ENDPOINTSLICES, namespace, label_selector=selector)
        return [
            each
            for piece in slices.items
            if piece.get("addressType") == "IPv4"
            for each in piece.get("endpoints") or ()
            if (each.get("conditions") or {}).get("ready", True)
        ]

    async def _port(self, name: str, text: str) -> int:
        """Return a port's number; a Service or a container may have a name for it."""
        if is_port(text):
            return int(text)
        if not port_name(text):
            first, _, rest = name.rpartition("/")[2].partition(".")
            namespace = rest.partition(".")[0] or self._namespace
            service = await self._get(SERVICES, first, namespace)
            for each in () if service is None else service["spec"].get("ports") or ():
                if each.get("name") == text:
                    return int(each["port"])
            if kind_called(name) not in (None, SERVICES):
                first = await find_pod(self._api, name, namespace)
            pod = await self._get(PODS, first, namespace)
            for container in () if pod is None else pod["spec"].get("containers") or ():
                for each in container.get("ports") or ():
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


def address_of(status: ClusterStatus, machine: ComponentStatus) -> str:
    """Return a machine's address; of a node with two routers, the one that both can reach."""
    known = status["topology"]["machines"] if machine.get("rack") else ()
    own = (each.get("loopback") for each in known if each["name"] == machine["name"])
    return str(next(own, None) or machine["ip"])


def _url(text: str) -> Destination:
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError as error:
        raise UsageError(f"TO: {text!r} is not a valid URL: {error}") from None
    if parts.scheme not in DEFAULT_PORTS:
        raise UsageError(f"TO: {text!r} is not an http or https URL; use HOST:PORT")
    if not _HOST.fullmatch(parts.hostname or "") or port == 0 or "@" in parts.netloc:
        raise UsageError(f"TO: {text!r} is not a URL of the form {parts.scheme}://HOST[:PORT]/PATH")
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return Destination(
        text,
        parts.hostname or "",
        port or DEFAULT_PORTS[parts.scheme],
        "tcp",
        parts.scheme,
        quote(path, safe="%/?&=:;,+@!$'()*", errors="replace"),
    )


def _of(wanted: Destination, kind: str, name: str, namespace: str) -> Destination:
    return wanted._replace(kind=kind, name=name, namespace=namespace)


def _addresses(pods: Sequence[Object]) -> tuple[str, ...]:
    return tuple(ip for pod in pods if (ip := pod.get("status", {}).get("podIP")))


def _balancer_addresses(found: Object) -> tuple[str, ...]:
    balancer = (found.get("status") or {}).get("loadBalancer") or {}
    return tuple(each["ip"] for each in balancer.get("ingress") or () if each.get("ip"))
