"""Services and endpoints as kube-proxy's records; pure.

The API's objects are parsed here (kubernetes, pkg/proxy/serviceport.go and endpoint.go).  As
upstream, a proxier sees only the addresses of its IP version.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.client.meta import SOURCE_RANGES
from podwire.emulator.net.addr import (
    address_or_none,
    format_ip,
    ip_version,
    join_host_port,
    prefix_or_none,
    split_host_port,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.base.eras import ProxyBehavior
    from podwire.emulator.net.addr import Prefix


Mode = Literal["iptables", "nftables"]

# kube-proxy ignores services with these labels.
_PROXY_NAME_LABEL: Final = "service.kubernetes.io/service-proxy-name"
_HEADLESS_LABEL: Final = "service.kubernetes.io/headless"
_SERVICE_NAME_LABEL: Final = "kubernetes.io/service-name"
# The predecessor of externalTrafficPolicy; only kube-proxy 1.5 reads it.
_ONLY_LOCAL: Final = "service.beta.kubernetes.io/external-traffic"
# As the endpointslice controller writes them.
_READY: Final = {"ready": True, "serving": True, "terminating": False}
_STARTING: Final = {"ready": False, "serving": False, "terminating": False}
# The same addresses as ``parse_ip`` takes; matching is faster than parsing.
_OCTET: Final = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_IPV4_PORT: Final = re.compile(rf"{_OCTET}(?:\.{_OCTET}){{3}}:[0-9]+")
DEFAULT_AFFINITY_S: Final = 10800


class Key(NamedTuple):
    """A port of a service."""

    namespace: str
    service: str
    port: str

    def text(self, behavior: ProxyBehavior = MODERN.kube_proxy) -> str:
        """``ns/name:port``; an unnamed port has no colon, except in kube-proxy 1.5."""
        colon = self.port or behavior.colon_for_unnamed_port
        return f"{self.namespace}/{self.service}{':' + self.port if colon else ''}"


@value_class
class ServicePort:
    """One port of one service; addresses as text, ``affinity_s`` is 0 without affinity."""

    key: Key
    protocol: str
    cluster_ip: str
    port: int
    node_port: int = 0
    external_ips: tuple[str, ...] = ()
    load_balancer_ips: tuple[str, ...] = ()
    source_ranges: tuple[Prefix, ...] = ()
    external_local: bool = False
    internal_local: bool = False
    affinity_s: int = 0
    health_check_node_port: int = 0

    @property
    def version(self) -> int:
        """The IP version of all its addresses."""
        return 6 if ":" in self.cluster_ip else 4

    @property
    def is_externally_accessible(self) -> bool:
        """True if it has any address besides the cluster IP."""
        return bool(self.node_port or self.external_ips or self.load_balancer_ips)

    @property
    def uses_cluster_endpoints(self) -> bool:
        """True also for externalTrafficPolicy Local, for traffic from this node and its pods."""
        return not self.internal_local or self.is_externally_accessible

    @property
    def uses_local_endpoints(self) -> bool:
        """True if a Local policy applies to some of its traffic."""
        return self.internal_local or (self.external_local and self.is_externally_accessible)


class Endpoint(NamedTuple):
    """One address behind a service port."""

    ip: str
    port: int
    is_local: bool = False
    ready: bool = True
    serving: bool = True
    terminating: bool = False
    zone_hints: tuple[str, ...] = ()
    node_hints: tuple[str, ...] = ()

    def __str__(self) -> str:
        return join_host_port(self.ip, self.port)


def _addresses(values: Iterable[Any], version: int) -> tuple[str, ...]:
    """Return the valid addresses of an IP version, in canonical form."""
    parsed = (address_or_none(str(value)) for value in values)
    return tuple(format_ip(ip) for ip in parsed if ip is not None and ip_version(ip) == version)


def _prefixes(values: Iterable[Any], version: int) -> tuple[Prefix, ...]:
    # Old API servers accepted spaces around a range.
    parsed = (prefix_or_none(str(value).strip(), strict=False) for value in values)
    return tuple(prefix for prefix in parsed if prefix is not None and prefix.version == version)


def read_service(
    service: Mapping[str, Any], behavior: ProxyBehavior = MODERN.kube_proxy, version: int = 4
) -> list[ServicePort]:
    """The ports of a Service object; none for headless, ExternalName and ignored ones."""
    metadata, spec = service["metadata"], service.get("spec") or {}
    labels = metadata.get("labels") or {}
    if _PROXY_NAME_LABEL in labels or _HEADLESS_LABEL in labels:
        return []
    cluster_ips = _addresses((spec.get("clusterIP"), *(spec.get("clusterIPs") or ())), version)
    if spec.get("type") == "ExternalName" or not cluster_ips:
        return []
    is_balanced = spec.get("type") == "LoadBalancer"
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    annotations = metadata.get("annotations") or {}
    external_local = spec.get("externalTrafficPolicy") == "Local" or (
        behavior.reads_only_local and annotations.get(_ONLY_LOCAL) == "OnlyLocal"
    )
    annotated = [each.strip() for each in annotations.get(SOURCE_RANGES, "").split(",")]
    source_ranges = _prefixes(spec.get("loadBalancerSourceRanges") or annotated, version)
    if behavior.skips_open_ranges and any(prefix.length == 0 for prefix in source_ranges):
        # Every source is allowed, so the port needs no firewall chain.
        source_ranges = ()
    affinity_s = 0
    if spec.get("sessionAffinity") == "ClientIP":
        client_ip = (spec.get("sessionAffinityConfig") or {}).get("clientIP") or {}
        affinity_s = int(client_ip.get("timeoutSeconds") or DEFAULT_AFFINITY_S)
    return [
        ServicePort(
            key=Key(metadata.get("namespace", ""), metadata["name"], port.get("name") or ""),
            protocol=(port.get("protocol") or "TCP").lower(),
            cluster_ip=cluster_ips[0],
            port=int(port["port"]),
            node_port=int(port.get("nodePort") or 0),
            external_ips=_addresses(spec.get("externalIPs") or (), version),
            load_balancer_ips=_addresses(
                (entry.get("ip", "") for entry in ingress if entry.get("ipMode", "VIP") == "VIP"),
                version,
            ),
            source_ranges=source_ranges,
            external_local=external_local,
            internal_local=spec.get("internalTrafficPolicy") == "Local",
            affinity_s=affinity_s,
            health_check_node_port=(
                int(spec.get("healthCheckNodePort") or 0) if is_balanced and external_local else 0
            ),
        )
        for port in spec.get("ports") or ()
    ]


def read_service_cidrs(
    objects: Iterable[Mapping[str, Any]], version: int = 4
) -> tuple[Prefix, ...]:
    """Return the ranges of ServiceCIDR objects, sorted and without duplicates."""
    texts = (text for each in objects for text in (each.get("spec") or {}).get("cidrs") or ())
    return tuple(sorted(set(_prefixes(texts, version))))


class Backends(NamedTuple):
    """The endpoints of a service port, by their text ``ip:port``.

    ``plain`` are ready, serve, and have no topology hints: no policy needs to look at each of them,
    and all there is to know is whether they are on this node.
    """

    plain: dict[str, bool]
    others: dict[str, Endpoint]

    @classmethod
    def of(cls, endpoints: Iterable[Endpoint]) -> Backends:
        """The last entry for an address wins."""
        found = cls({}, {})
        for endpoint in endpoints:
            found.put(str(endpoint), endpoint)
        return found

    def put(self, text: str, endpoint: Endpoint) -> None:
        """Add an endpoint, or replace the one with its address."""
        if endpoint[3:] == _PLAIN:
            self.plain[text] = endpoint.is_local
            self.others.pop(text, None)
        else:
            self.others[text] = endpoint
            self.plain.pop(text, None)

    def __len__(self) -> int:
        return len(self.plain) + len(self.others)

    def every(self) -> list[Endpoint]:
        """All endpoints, sorted by their text."""
        found = dict(self.others)
        for text, is_local in self.plain.items():
            ip, port = split_host_port(text)
            found[text] = Endpoint(ip, int(port), is_local)
        return [found[text] for text in sorted(found)]


# The fields after ``is_local`` of a ready endpoint without hints, and of a starting one.
_PLAIN: Final = Endpoint("", 0)[3:]
_NOT_YET: Final = Endpoint("", 0, ready=False, serving=False)[3:]
NO_BACKENDS: Final = Backends({}, {})
# Which service port: its name as rules show it, and its protocol.
PortId = tuple[str, str]


class Wanted(NamedTuple):
    """A service port and its endpoints."""

    service: ServicePort
    backends: Backends


def slice_version(piece: Mapping[str, Any]) -> int:
    """Return the IP version of an EndpointSlice; 0 if it has names."""
    return {"IPv4": 4, "IPv6": 6}.get(piece.get("addressType", "IPv4"), 0)


def read_slice(
    piece: Mapping[str, Any],
    node_name: str,
    former: Mapping[Key, Backends] | None = None,
    version: int = 4,
) -> dict[Key, Backends]:
    """The endpoints of one EndpointSlice by service port.

    ``former`` are those it had before: of 100 endpoints, one or two have changed.
    """
    metadata = piece["metadata"]
    labels = metadata.get("labels") or {}
    service = labels.get(_SERVICE_NAME_LABEL)
    if not service or slice_version(piece) != version or _HEADLESS_LABEL in labels:
        return {}
    found: dict[Key, Backends] = {}
    for port in piece.get("ports") or ():
        if number := port.get("port"):
            key = Key(metadata.get("namespace", ""), service, port.get("name") or "")
            known = (former or {}).get(key, NO_BACKENDS)
            found[key] = _read_endpoints(
                piece.get("endpoints") or (), int(number), node_name, known, version
            )
    return found


def read_protocols(piece: Mapping[str, Any]) -> dict[str, str]:
    """Return the protocol of each port of an EndpointSlice, by the port's name."""
    return {
        port.get("name") or "": (port.get("protocol") or "TCP").lower()
        for port in piece.get("ports") or ()
    }


def _read_endpoints(
    entries: Iterable[Mapping[str, Any]], port: int, node_name: str, known: Backends, version: int
) -> Backends:
    """The endpoints of one port; the addresses of ``known`` ones are valid."""
    found = Backends({}, {})
    if not 0 < port < 65536:
        return found
    (plain, others), (known_plain, known_others) = found, known
    for entry in entries:
        addresses = entry.get("addresses")
        if not addresses:
            continue
        # Only the first address is used: consumers may treat the rest as the same endpoint.
        ip = addresses[0]
        text = f"{ip}:{port}" if version == 4 else f"[{ip}]:{port}"
        # One invalid address would make iptables-restore reject the rules of all services.
        if not (text in known_plain or text in known_others or _IPV4_PORT.fullmatch(text)):
            if not (valid := _addresses((ip,), version)):
                continue
            ip = valid[0]
            text = join_host_port(ip, port)
        is_local = entry.get("nodeName") == node_name
        conditions = entry.get("conditions")
        if conditions == _READY and not entry.get("hints"):
            plain[text] = is_local
            if others:
                others.pop(text, None)
        elif (
            conditions == _STARTING
            and (former := known_others.get(text)) is not None
            and former == (former.ip, port, is_local, *_NOT_YET)
        ):
            others[text] = former
            plain.pop(text, None)
        else:
            found.put(text, _read_endpoint(entry, str(ip), port, is_local=is_local))
    return found


def join_slices(slices: Iterable[Mapping[Key, Backends]]) -> dict[Key, Backends]:
    """Merge what ``read_slice`` gave; the last entry for an address wins.

    Takes some 50 ns an endpoint: only addresses that are in two slices need a closer look.
    """
    parts: dict[Key, list[Backends]] = {}
    for piece in slices:
        for key, part in piece.items():
            parts.setdefault(key, []).append(part)
    return {key: _join(of_key) for key, of_key in parts.items()}


def _join(parts: list[Backends]) -> Backends:
    if len(parts) == 1:
        return parts[0]
    joined = Backends({}, {})
    for part in parts:
        joined.plain.update(part.plain)
        joined.others.update(part.others)
    if joined.plain.keys().isdisjoint(joined.others):
        return joined
    return Backends.of(endpoint for part in parts for endpoint in part.every())


def _read_endpoint(entry: Mapping[str, Any], ip: str, port: int, *, is_local: bool) -> Endpoint:
    conditions = entry.get("conditions") or {}
    # If absent, ready and serving are true.
    ready = conditions.get("ready") is not False
    serving = conditions.get("serving") is not False
    terminating = bool(conditions.get("terminating"))
    hints = entry.get("hints")
    if not hints:
        return Endpoint(ip, port, is_local, ready, serving, terminating)
    return Endpoint(
        ip,
        port,
        is_local,
        ready,
        serving,
        terminating,
        zone_hints=tuple(str(zone.get("name")) for zone in hints.get("forZones") or ()),
        node_hints=tuple(str(node.get("name")) for node in hints.get("forNodes") or ()),
    )
