"""The backend pods of a Service, and their ports; pure.

Source: k8s.io/endpointslice/util and k8s.io/kubernetes/pkg/controller/endpoint.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished, is_ready
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    is_deleting,
    labels_of,
    pod_ips,
    service_versions,
    uid_of,
)
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

_place = attrgetter("place")
HEADLESS_LABEL = "service.kubernetes.io/headless"
# Labels of EndpointSlices: their Service, and the controller that keeps them.
SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"


class Port(NamedTuple):
    """A Service port as a pod serves it; ``name`` may be empty."""

    name: str
    protocol: str
    port: int
    app_protocol: str = ""


class Backend(NamedTuple):
    """One pod behind a Service."""

    ip: str
    node: str
    namespace: str
    name: str
    uid: str
    serving: bool
    """The pod is ready."""
    terminating: bool
    hostname: str
    ports: tuple[Port, ...]

    def target_ref(self) -> Object:
        """The reference endpoints carry."""
        return {"kind": "Pod", "namespace": self.namespace, "name": self.name, "uid": self.uid}


def wants_endpoints(service: Mapping[str, Any]) -> bool:
    """It has a selector and is not just a DNS alias."""
    spec = service["spec"]
    return bool(spec.get("selector")) and spec.get("type") != "ExternalName"


def wants_zone_shares(service: Object) -> bool:
    """Return whether a Service's topology mode is Auto; the older annotation takes precedence."""
    found = service["metadata"].get("annotations") or {}
    mode = found.get("service.kubernetes.io/topology-mode")
    return found.get("service.kubernetes.io/topology-aware-hints", mode) in ("Auto", "auto")


def is_headless(service: Mapping[str, Any]) -> bool:
    """``clusterIP: None``."""
    return bool(service["spec"].get("clusterIP") == "None")


class _Seen(NamedTuple):
    """What a version of a pod is for a Service; ``place`` sorts by address."""

    place: str
    backend: Backend | None


class SeenPods:
    """The pods of one Service at the last look.  Of many, few have changed since."""

    def __init__(self) -> None:
        self._by_ip_version: dict[int, SeenVersions[_Seen]] = {}

    def inspect(
        self, service: Mapping[str, Any], pods: Iterable[Object], version: int
    ) -> list[_Seen]:
        """Look at the pods that are new or have changed; return those with an address."""
        seen = self._by_ip_version.setdefault(version, SeenVersions())
        inputs = name_of(service), service["spec"].get("ports")
        found = seen.map(lambda pod: _inspect(service, pod, version), pods, inputs)
        return [each for each in found if each.backend is not None]


def _inspect(service: Mapping[str, Any], pod: Object, version: int) -> _Seen:
    backend = _backend(service, pod, version)
    number = 0 if backend is None else address_or_none(backend.ip) or 0
    return _Seen(f"{number:08x}.{uid_of(pod)}", backend)


def backends(
    service: Mapping[str, Any],
    pods: Iterable[Object],
    seen: SeenPods | None = None,
    version: int = 0,
) -> list[Backend]:
    """The pods of a Service that have an address and have not finished, sorted by address.

    The addresses are of one IP ``version``, by default the Service's primary one.
    """
    version = version or service_versions(service)[0]
    found = (SeenPods() if seen is None else seen).inspect(service, pods, version)
    found.sort(key=_place)
    return [each.backend for each in found if each.backend is not None]


def _backend(service: Mapping[str, Any], pod: Object, version: int) -> Backend | None:
    ip = next((each for each in pod_ips(pod) if (":" in each) == (version == 6)), "")
    if not ip or is_finished(pod):
        return None
    spec = pod["spec"]
    own_name = spec.get("hostname") if spec.get("subdomain") == name_of(service) else None
    return Backend(
        ip=ip,
        node=spec.get("nodeName", ""),
        namespace=namespace_of(pod),
        name=name_of(pod),
        uid=uid_of(pod),
        serving=is_ready(pod),
        terminating=is_deleting(pod),
        hostname=own_name or "",
        ports=_ports(service, pod),
    )


def _ports(service: Mapping[str, Any], pod: Mapping[str, Any]) -> tuple[Port, ...]:
    found = []
    for port in service["spec"].get("ports") or ():
        protocol = port.get("protocol") or "TCP"
        number = _target_port(port, protocol, pod)
        if number:
            app = port.get("appProtocol") or ""
            found.append(Port(port.get("name") or "", protocol, number, app))
    return tuple(found)


def _target_port(port: Mapping[str, Any], protocol: str, pod: Mapping[str, Any]) -> int:
    """The number a target port has in this pod; 0 if the pod has no port of that name."""
    target = port.get("targetPort")
    if target in (None, 0, ""):
        target = port["port"]
    if isinstance(target, int):
        return target
    for declared in container_ports(pod["spec"]):
        if (declared.get("name"), declared.get("protocol") or "TCP") == (target, protocol):
            return int(declared["containerPort"])
    return 0


def managed_by(manager: str, piece: Mapping[str, Any]) -> tuple[str, ...]:
    """Index the EndpointSlices of one manager by the key of their Service."""
    found = labels_of(piece)
    if found.get(MANAGED_BY) != manager or SERVICE_NAME not in found:
        return ()
    return (f"{namespace_of(piece)}/{found[SERVICE_NAME]}",)
