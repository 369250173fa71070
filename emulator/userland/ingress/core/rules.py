"""The routing rules of a cluster's Ingresses, by host.

Source: kubernetes/ingress-nginx, internal/ingress/controller.  Of two Ingresses with the same host
and path the older one wins, unless it is a canary.
"""

from __future__ import annotations

import re
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.go.booleans import TRUE
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, key_of
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.ingress.core.access import ENFORCED, OPEN, Access, Closure, access_of
from podwire.emulator.userland.ingress.core.settings import effective_options

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.client.store import Lister


PREFIX: Final = "nginx.ingress.kubernetes.io/"
CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"
DEFAULT_CLASS: Final = "ingressclass.kubernetes.io/is-default-class"
SERVICE_NAME: Final = "kubernetes.io/service-name"
BY_SERVICE: Final = "by-service"
ANY_HOST: Final = "_"
# The API server accepts any number as the port of an EndpointSlice.
_PORTS: Final = range(1, 65536)
_HOST_NAME: Final = re.compile(r"(?<![^\s,])(?:\*\.)?[a-z0-9][a-z0-9.-]*(?![^\s,])")
_ALIAS: Final = Closure("server-alias", "the annotation server-alias is not emulated")
_REJECTED: Final = Closure("configuration", "nginx rejects it, as the controller's log shows")
# Annotations that have an effect; others are named in the log.
ANNOTATIONS: Final = frozenset(
    (
        *("rewrite-target", "use-regex", "ssl-redirect", "force-ssl-redirect", "app-root"),
        *("permanent-redirect", "temporal-redirect", "backend-protocol", "proxy-body-size"),
        *("upstream-vhost", "proxy-read-timeout", "proxy-connect-timeout"),
        *ENFORCED,
    )
)


class Known(NamedTuple):
    """The API objects to which Ingresses refer; ``slices`` must have the index BY_SERVICE."""

    services: Lister
    slices: Lister
    secrets: Lister
    # The addresses of the names to which ExternalName Services refer.
    resolved: Mapping[str, Sequence[str]] = MappingProxyType({})


class Backend(NamedTuple):
    """A port of a Service, and the addresses of its ready pods."""

    name: str
    addresses: tuple[str, ...]


class Rule(NamedTuple):
    """Where requests for a path go; ``kind`` is the pathType, ``options`` are annotations.

    ``backend`` is None without a Service port to forward to.  ``ingress`` is NAMESPACE/NAME.
    """

    path: str
    kind: str
    backend: Backend | None
    ingress: str
    options: Mapping[str, str]
    access: Access = OPEN


class Host(NamedTuple):
    """The rules for one host name; ``secret`` is the key of its certificate, "" without TLS."""

    name: str
    rules: tuple[Rule, ...]
    secret: str


def slices_by_service(piece: Mapping[str, Any]) -> tuple[str, ...]:
    """Return an EndpointSlice's keys in the index BY_SERVICE."""
    service = (piece["metadata"].get("labels") or {}).get(SERVICE_NAME)
    return (f"{namespace_of(piece)}/{service}",) if service else ()


def is_ours(
    ingress: Mapping[str, Any],
    classes: Iterable[Mapping[str, Any]],
    controller: str,
    class_name: str,
    *,
    without_class: bool = False,
) -> bool:
    """Whether this controller serves an Ingress: by its class, or as the default one.

    ``without_class``: it serves every Ingress that names no class.
    """
    wanted = ingress["spec"].get("ingressClassName")
    if wanted is None:
        named = annotations_of(ingress).get(CLASS_ANNOTATION)
        if named is not None:
            ours = {name_of(each) for each in classes if _controller(each) == controller}
            return named == class_name or named in ours
        return without_class or any(
            _controller(each) == controller and annotations_of(each).get(DEFAULT_CLASS) == "true"
            for each in classes
        )
    return any(name_of(each) == wanted and _controller(each) == controller for each in classes)


def watches_without_class(argv: Iterable[str]) -> bool:
    """The boolean flag ``--watch-ingress-without-class``; without a value it is true."""
    flags = (word.partition("=") for word in argv)
    values = [
        v if eq else "true" for name, eq, v in flags if name == "--watch-ingress-without-class"
    ]
    return bool(values) and values[-1].lower() in ("1", "t", "true")


def status_addresses(listed: str) -> list[dict[str, str]]:
    """The entries of an Ingress's status for ``--publish-status-address``."""
    found = []
    for address in filter(None, (each.strip() for each in listed.split(","))):
        is_ip = ":" in address or address.replace(".", "").isdecimal()
        found.append({"ip" if is_ip else "hostname": address})
    return found


def _controller(ingress_class: Mapping[str, Any]) -> str:
    return str((ingress_class.get("spec") or {}).get("controller") or "")


def read_hosts(
    ingresses: Iterable[Mapping[str, Any]],
    known: Known,
    defaults: Mapping[str, str] | None = None,
    rejected: Collection[str] = (),
) -> list[Host]:
    """Return the hosts of these Ingresses, those without a name as ANY_HOST, which comes first.

    ``defaults`` is the data of the controller's ConfigMap.  ``rejected`` are the keys of the
    Ingresses that nginx rejects.  They are left out, unless a broader rule could then serve the
    requests that they restrict.
    """
    rules: dict[str, dict[tuple[str, str], Rule]] = {ANY_HOST: {}}
    secrets: dict[str, str] = {}
    closed_hosts: dict[str, Access] = {}
    aliases: dict[str, Rule] = {}
    for ingress in sorted(ingresses, key=precedence):
        spec, namespace = ingress["spec"], namespace_of(ingress)
        options = effective_options(options_of(ingress), defaults or {})
        key = f"{namespace}/{name_of(ingress)}"
        access = access_of(options, namespace, defaults or {}, known.secrets.get_by_key)
        hosts = [each.get("host") or ANY_HOST for each in items(spec, "rules") or [{}]]
        if access.closure and access.closure.is_for_host:
            closed_hosts |= dict.fromkeys(hosts, access)
        if access != OPEN:
            closed = Rule("/", "Prefix", None, key, {}, Access(closure=_ALIAS))
            aliases |= dict.fromkeys(_HOST_NAME.findall(options.get("server-alias", "")), closed)
        if key in rejected:
            for host, path in _literal_paths(spec) if access != OPEN else ():
                rule = Rule(
                    path, "ImplementationSpecific", None, key, {}, Access(closure=_REJECTED)
                )
                rules.setdefault(host, {}).setdefault((path, rule.kind), rule)
            continue

        def add(
            host: str,
            path: str,
            kind: str,
            backend: Mapping[str, Any] | None,
            where: tuple[str, str, Mapping[str, str], Access] = (namespace, key, options, access),
        ) -> None:
            found = find_backend(where[0], backend or {}, known)
            rule = Rule(path, kind, found, *where[1:])
            rules.setdefault(host or ANY_HOST, {}).setdefault((path, kind), rule)

        for each in spec.get("rules") or ():
            host = each.get("host") or ""
            for path in (each.get("http") or {}).get("paths") or ():
                kind = path.get("pathType") or "ImplementationSpecific"
                add(host, path.get("path") or "/", kind, path.get("backend"))
            if spec.get("defaultBackend"):
                add(host, "/", "Prefix", spec["defaultBackend"])
        if spec.get("defaultBackend") and not spec.get("rules"):
            add("", "/", "Prefix", spec["defaultBackend"])
        for each in spec.get("tls") or ():
            secret = f"{namespace}/{each.get('secretName') or ''}"
            for host in each.get("hosts") or [rule.get("host") for rule in items(spec, "rules")]:
                secrets.setdefault(host or ANY_HOST, secret)
    for name, rule in aliases.items():
        rules.setdefault(name, {(rule.path, rule.kind): rule})
    for name, access in closed_hosts.items():
        for place, rule in rules.get(name, {}).items():
            rules[name][place] = rule._replace(access=access)
    return [
        Host(name, tuple(found.values()), secrets.get(name, "")) for name, found in rules.items()
    ]


def _literal_paths(spec: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the host of each path, and the path up to its first special character."""
    for rule in items(spec, "rules") or [{}]:
        paths = [each.get("path") or "/" for each in items(rule, "http", "paths")]
        for path in ("/",) if spec.get("defaultBackend") else paths:
            yield rule.get("host") or ANY_HOST, re.split(r"[^\w/.-]", path)[0] or "/"


def is_canary(ingress: Mapping[str, Any]) -> bool:
    """Return whether an Ingress is meant to get only a part of another one's requests."""
    return options_of(ingress).get("canary") in TRUE


def precedence(ingress: Mapping[str, Any]) -> tuple[bool, bool, str, str]:
    """Return the key by which Ingresses are sorted; of equal paths, the first one wins."""
    # Only an Ingress that is yet to be created lacks the time.
    created = ingress["metadata"].get("creationTimestamp") or ""
    return is_canary(ingress), not created, created, key_of(ingress)


def options_of(ingress: Mapping[str, Any]) -> dict[str, str]:
    """The annotations for this controller, without their prefix."""
    return {
        name.removeprefix(PREFIX): text
        for name, text in annotations_of(ingress).items()
        if name.startswith(PREFIX)
    }


def find_backend(namespace: str, backend: Mapping[str, Any], known: Known) -> Backend | None:
    """The pods behind a Service's port; None if there is no such port."""
    wanted = backend.get("service") or {}
    name, port = wanted.get("name") or "", wanted.get("port") or {}
    service = known.services.get(namespace, name)
    if service is None:
        return None
    requested = port.get("name") or port.get("number")
    if external_name := external_name_of(service):
        number = external_port(service, requested)
        ips = known.resolved.get(external_name, ()) if number in _PORTS else ()
        servers = tuple(sorted(join_host_port(ip, number) for ip in ips))
        return Backend(_upstream_name(namespace, name, requested), servers)
    found = [
        each
        for each in service["spec"].get("ports") or ()
        if requested in (each.get("name"), each["port"])
    ]
    if not found:
        return None
    port_name = found[0].get("name") or ""
    addresses = [
        join_host_port(address, number)
        for piece in known.slices.by_index(BY_SERVICE, f"{namespace}/{name}")
        for number in [_number(piece, port_name)]
        if number in _PORTS
        for endpoint in piece.get("endpoints") or ()
        if (endpoint.get("conditions") or {}).get("ready") is not False
        for address in endpoint["addresses"]
    ]
    return Backend(_upstream_name(namespace, name, requested), tuple(sorted(addresses)))


def external_name_of(service: Mapping[str, Any]) -> str:
    """Return the name to which an ExternalName Service refers; "" for other types."""
    spec = service["spec"]
    return str(spec.get("externalName") or "") if spec.get("type") == "ExternalName" else ""


def external_port(service: Mapping[str, Any], requested: object) -> int:
    """Return the port of an ExternalName's servers; the Service need not list a numbered one."""
    for port in service["spec"].get("ports") or ():
        if requested in (port.get("name"), port["port"]):
            target = port.get("targetPort")
            return int(target if isinstance(target, int) and target else port["port"])
    return requested if isinstance(requested, int) else 0


def _upstream_name(namespace: str, service: str, port: object) -> str:
    return f"{namespace}-{service}-{port}"


def service_of_upstream(upstream: str, services: Iterable[Mapping[str, Any]]) -> tuple[str, str]:
    """Return the name and namespace of a ``Backend``'s Service; its own name if there is none."""
    for service in services:
        name, namespace = name_of(service), namespace_of(service)
        prefix, _, number = upstream.rpartition("-")
        if external_name_of(service) and prefix == f"{namespace}-{name}" and number.isdecimal():
            return name, namespace
        for port in service["spec"].get("ports") or ():
            if any(
                upstream == _upstream_name(namespace, name, port.get(k)) for k in ("name", "port")
            ):
                return name, namespace
    return upstream, ""


def _number(piece: Mapping[str, Any], name: str) -> int:
    ports = piece.get("ports") or ()
    return next((each.get("port", 0) for each in ports if (each.get("name") or "") == name), 0)
