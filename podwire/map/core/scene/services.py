"""Summarizes Services, Gateways and Ingress controllers, which all have the same shape."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.families import only
from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.views.objects import external_addresses, label
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.gateway.entrances import proxies_of, published
from podwire.emulator.kube.gateway.kinds import PROXY_NAMESPACE
from podwire.emulator.kube.gateway.tables import backends_of, mirror_backends_of, table_of
from podwire.emulator.net.addr import join_host_port
from podwire.map.core.keys import INGRESS_CONTROLLER, object_key
from podwire.map.core.scene.entrances import Entrance, backend_key
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.gateway.attachment import Table

# The lines for routes in a Gateway's box.
MAX_ROUTE_LINES: Final = 2


class Service(NamedTuple):
    """A Service, a Gateway or an Ingress controller."""

    key: str
    name: str
    # The lines below the name: the cluster IPs with the ports, and then the external addresses; or
    # a Gateway's address and routes.
    addresses: tuple[str, ...]
    # Whether each of its pods and backends is ready, by their keys.
    endpoints: Mapping[str, bool]
    is_system: bool
    kind: str = "Service"


def endpoints_by_service(evidence: Evidence) -> dict[str, dict[str, bool]]:
    """Return the readiness of the pods in all EndpointSlices, by the keys of Service and pod."""
    by_service: dict[str, dict[str, bool]] = {}
    for endpoint_slice in evidence.all("EndpointSlice"):
        namespace = endpoint_slice["metadata"].get("namespace", "")
        labels = endpoint_slice["metadata"].get("labels") or {}
        service_key = key("service", labels.get("kubernetes.io/service-name", ""), namespace)
        pods = by_service.setdefault(service_key, {})
        for endpoint in endpoint_slice.get("endpoints") or ():
            target = endpoint.get("targetRef") or {}
            if target.get("kind") == "Pod":
                # The API defines a missing condition as ready.
                is_ready = (endpoint.get("conditions") or {}).get("ready") is not False
                pods[key("pod", target.get("name", ""), namespace)] = is_ready
    return by_service


def summarize_service(
    service_key: str, per_version: Sequence[Object], endpoints: Mapping[str, bool]
) -> Service:
    """Summarize a Service, of which ``per_version`` has one copy for each IP version."""
    lines = []
    external: list[str] = []
    for copy in per_version:
        if address := _cluster_address(copy):
            lines.append(address)
        external += external_addresses(copy)
    external_line = ", ".join(dict.fromkeys(external))
    service = per_version[0]
    if service.get("spec", {}).get("type") == "LoadBalancer":
        lines.append(f"LB {external_line or 'pending'}")
    elif external_line:
        lines.append(f"external {external_line}")
    in_system_namespace = service["metadata"].get("namespace") in ("kube-system", PROXY_NAMESPACE)
    return Service(
        key=service_key,
        name=service["metadata"]["name"],
        addresses=tuple(dict.fromkeys(lines)),
        endpoints=endpoints,
        is_system=in_system_namespace or service_key == "service/default/kubernetes",
    )


def _cluster_address(service: Object) -> str:
    """Return a Service's address with its ports, such as "10.3.0.10:53,9153"."""
    spec = service.get("spec", {})
    host: str = spec.get("externalName") or spec.get("clusterIP", "")
    if host == "None":
        host = "headless"
    ports = _port_list(port["port"] for port in spec.get("ports") or ())
    if host and ports:
        return join_host_port(host, ports)
    return host


def _port_list(ports: Iterable[int]) -> str:
    return ",".join(dict.fromkeys(map(str, ports)))


def summarize_gateway(gateway_key: str, gateway: Object, evidence: Evidence) -> Service:
    """Summarize a Gateway; its endpoints are its proxies' pods and its routes' Services."""
    gateways = evidence.derived(gateway_snapshot)
    routing = table_of(gateways, gateway)
    pods = evidence.pods_by_address
    endpoints = {}
    for proxy_address in sorted(proxies_of(gateways, gateway) & pods.keys()):
        endpoints[object_key("pod", pods[proxy_address])] = True
    for _, backend in (*backends_of(routing), *mirror_backends_of(routing)):
        endpoints[key("service", backend.name, backend.namespace)] = bool(backend.endpoints)
    address = "pending"
    if addresses := only(published(gateway), evidence.version) or published(gateway):
        ports = _port_list(listener.port for listener in routing.listeners)
        address = join_host_port(addresses[0], ports)
    return Service(
        key=gateway_key,
        name=f"Gateway {name_of(gateway)}",
        addresses=(address, *_route_lines(routing)),
        endpoints=endpoints,
        is_system=False,
        kind="Gateway",
    )


def summarize_ingress_controller(
    entrance: Entrance, endpoints: Mapping[str, Mapping[str, bool]]
) -> Service:
    """Summarize an Ingress controller; ``endpoints`` are those of ``endpoints_by_service``."""
    # The other Service in front of a controller is that of its admission webhook.
    front = max(entrance.fronts, key=lambda service: bool(external_addresses(service)))
    address = _cluster_address(front)
    if external := external_addresses(front):
        ports = _port_list(port["port"] for port in front["spec"].get("ports") or ())
        address = join_host_port(external[0], ports)
    backends_by_ingress: dict[str, dict[str, None]] = {}
    for route in entrance.routes:
        backend = backend_key(route).rpartition("/")[2] or "no backend"
        backends_by_ingress.setdefault(label(route.ingress), {})[backend] = None
    lines = [f"{name} → {', '.join(backends)}" for name, backends in backends_by_ingress.items()]
    connected = dict(endpoints.get(object_key("service", front), {}))
    for service in sorted(entrance.backends):
        connected[service] = any(endpoints.get(service, {}).values())
    return Service(
        key=entrance.key,
        name=INGRESS_CONTROLLER,
        addresses=(address, *_first_lines(lines)),
        endpoints=connected,
        is_system=False,
        kind=INGRESS_CONTROLLER,
    )


def _route_lines(routing: Table) -> list[str]:
    """Return a line such as "shop → web, api" for the first routes, and a count of the others."""
    backends_by_route: dict[str, list[str]] = {}
    accepted = set()
    for parent in routing.parents:
        backends_by_route[label(parent.route)] = []
        if parent.hostnames:
            accepted.add(label(parent.route))
    for route, backend in backends_of(routing):
        backends_by_route[label(route)].append(backend.name)
    for route, backend in mirror_backends_of(routing):
        backends_by_route[label(route)].append(f"{backend.name} (mirror)")
    lines = []
    for name, backends in backends_by_route.items():
        target = ", ".join(dict.fromkeys(backends))
        if not target:
            target = "no backend" if name in accepted else "not accepted"
        lines.append(f"{name} → {target}")
    return _first_lines(lines)


def _first_lines(lines: list[str]) -> list[str]:
    if len(lines) <= MAX_ROUTE_LINES:
        return lines
    shown = lines[: MAX_ROUTE_LINES - 1]
    return [*shown, f"+{len(lines) - len(shown)} routes"]
