"""Generates the Services of ``create service`` and ``expose``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.apimachinery import names
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    number_or_text,
    parse_pairs,
    parse_port,
    require,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request

EXPOSE_OPTIONS: Final[Mapping[str, Option]] = {
    "port": Option(),
    "target-port": Option(),
    "protocol": Option(),
    "type": Option(),
    "name": Option(),
    "labels": Option("l"),
    "selector": Option(),
    "cluster-ip": Option(),
    "external-ip": Option(),
    "session-affinity": Option(),
}
_MAX_NAME_LENGTH: Final = 63


def _service(request: Request, type_: str) -> Object:
    args, labels = request.args, {"app": request.name}
    if type_ == "ExternalName":
        require(args, "external-name")
        # The API server accepts a final dot.
        if names.dns1123_subdomain(args.text("external-name").removesuffix(".")):
            raise UsageError(f"invalid service external name {args.text('external-name')}")
    elif not args.all("tcp") and args.text("clusterip") != "None":
        raise UsageError("at least one tcp port specifier must be provided")
    spec = non_empty(
        type=type_,
        selector=labels,
        ports=[_tcp_port(text, args.number("node-port", 0)) for text in args.all("tcp")],
        clusterIP=args.text("clusterip"),
        externalName=args.text("external-name"),
    )
    service = new_object("v1", "Service", request.name, spec=spec)
    service["metadata"]["labels"] = labels
    return service


def _tcp_port(text: str, node_port: int) -> Object:
    """Return the port of ``--tcp=PORT[:TARGET]``."""
    port, _, target = text.partition(":")
    target = target or port
    return non_empty(
        name=text.replace(":", "-"),
        port=parse_port(port),
        targetPort=parse_port(target) if target.isdecimal() else target,
        protocol="TCP",
        nodePort=node_port,
    )


def _generator(type_: str, *flags: str) -> Generator:
    return Generator(
        lambda request: _service(request, type_),
        dict.fromkeys(("tcp", *flags), Option()),
        "[--tcp=PORT:TARGET_PORT]",
    )


SERVICES: Final[Mapping[str, Generator]] = {
    "clusterip": _generator("ClusterIP", "clusterip"),
    "externalname": _generator("ExternalName", "external-name"),
    "loadbalancer": _generator("LoadBalancer"),
    "nodeport": _generator("NodePort", "node-port"),
}


def exposed(args: Arguments, obj: Object) -> Object:
    """Return the Service that exposes a workload, a pod or a Service; raise UsageError."""
    selector = parse_pairs(args.all("selector")) or _selector(obj)
    if not selector:
        raise UsageError(
            "couldn't retrieve selectors via --selector flag or introspection: the "
            f"{obj['kind'].lower()} has no labels and cannot be exposed"
        )
    ports = list(_exposed_ports(args, obj))
    if not ports and args.text("cluster-ip") != "None":
        raise UsageError("couldn't find port via --port flag or introspection")
    affinity = args.text("session-affinity")
    if affinity not in ("", "None", "ClientIP"):
        raise UsageError(f"unknown session affinity: {affinity}")
    spec = non_empty(
        selector=selector,
        ports=ports,
        type=args.text("type"),
        clusterIP=args.text("cluster-ip"),
        sessionAffinity=affinity,
        externalIPs=args.all("external-ip"),
        loadBalancerIP=args.text("type") == "LoadBalancer" and args.text("load-balancer-ip"),
    )
    name = args.text("name") or obj["metadata"]["name"][:_MAX_NAME_LENGTH]
    service = new_object("v1", "Service", name, spec=spec)
    labels = parse_pairs(args.all("labels")) or obj["metadata"].get("labels")
    service["metadata"] |= non_empty(labels=labels)
    return service


def _selector(obj: Object) -> dict[str, str]:
    if obj["kind"] == "Pod":
        return dict(obj["metadata"].get("labels") or {})
    selector = (obj.get("spec") or {}).get("selector") or {}
    if obj["kind"] in ("Service", "ReplicationController"):
        return dict(selector)
    if selector.get("matchExpressions"):
        raise UsageError(
            "couldn't convert expressions - "
            f'"{selector["matchExpressions"]}" to map-based selector format'
        )
    return dict(selector.get("matchLabels") or {})


def _exposed_ports(args: Arguments, obj: Object) -> Iterator[Object]:
    """Yield the Service's ports; without ``--protocol``, each has the object's protocols."""
    declared = _declared_ports(obj)
    numbers = [parse_port(each) for each in args.all("port")] or list(declared)
    for position, number in enumerate(numbers, 1):
        protocols = args.all("protocol") or declared.get(number) or ["TCP"]
        for protocol in protocols:
            name = f"port-{position}" if len(numbers) > 1 else ""
            if len(protocols) > 1:
                name = f"port-{position}-{protocol.lower()}"
            target = number_or_text(args.text("target-port")) or number
            yield non_empty(name=name, port=number, targetPort=target, protocol=protocol)


def _declared_ports(obj: Object) -> dict[int, list[str]]:
    """Return the protocols of each port of a Service, or of the containers of another object."""
    pod = dig(obj, "spec", "template") or obj
    ports = items(obj, "spec", "ports") + [
        port for container in items(pod, "spec", "containers") for port in items(container, "ports")
    ]
    protocols: dict[int, list[str]] = {}
    for port in ports:
        number = port.get("port") or port.get("containerPort")
        protocols.setdefault(number, []).append(port.get("protocol") or "TCP")
    return protocols
