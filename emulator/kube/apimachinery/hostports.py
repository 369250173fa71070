"""The ports of its node that a pod uses (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping


class HostPort(NamedTuple):
    """A port of the node that a pod uses; an empty ``ip`` means every address."""

    protocol: str
    port: int
    ip: str


def container_ports(spec: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """The ports of a pod's containers and sidecars; other init containers serve none."""
    sidecars = [
        each for each in spec.get("initContainers") or () if each.get("restartPolicy") == "Always"
    ]
    for container in (*(spec.get("containers") or ()), *sidecars):
        yield from container.get("ports") or ()


def host_ports(spec: Mapping[str, Any]) -> tuple[HostPort, ...]:
    """The node's ports that a pod's ``spec`` asks for; with hostNetwork those are all its ports."""
    found = []
    for port in container_ports(spec):
        number = port.get("hostPort") or 0
        if not number and spec.get("hostNetwork"):
            number = port.get("containerPort") or 0
        if number:
            ip = port.get("hostIP") or ""
            protocol = port.get("protocol") or "TCP"
            found.append(HostPort(protocol, int(number), "" if ip == "0.0.0.0" else ip))
    return tuple(found)


def ports_clash(wanted: Collection[HostPort], taken: Collection[HostPort]) -> bool:
    """Whether a port is in both; a port without an address matches every address."""
    return any(
        (port.protocol, port.port) == (other.protocol, other.port)
        and (not port.ip or not other.ip or port.ip == other.ip)
        for port in wanted
        for other in taken
    )
