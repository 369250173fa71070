"""Finds the addresses, Services and ports through which clients reach a Gateway."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.resource import SERVICES
from podwire.emulator.kube.gateway.kinds import GATEWAY_ANNOTATION
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.kube.gateway.references import GatewaySnapshot

_NAME_LABEL: Final = "gateway.networking.k8s.io/gateway-name"


def published(gateway: Object) -> list[str]:
    """Return the IP addresses in a Gateway's status."""
    values = (str(dig(each, "value")) for each in items(gateway, "status", "addresses"))
    return [each for each in values if address_or_none(each) is not None]


def entrances_of(snapshot: GatewaySnapshot, gateway: Object) -> Iterator[Object]:
    """Yield the Services in front of a Gateway's proxies."""
    namespace, name, own = namespace_of(gateway), name_of(gateway), {*published(gateway)}
    for each in snapshot.all(SERVICES):
        key = dig(each, "metadata", "annotations", GATEWAY_ANNOTATION)
        key = key or f"{namespace_of(each)}/{dig(each, 'metadata', 'labels', _NAME_LABEL) or ''}"
        addresses = *addresses_of(each), *items(each, "spec", "clusterIPs")
        if key == f"{namespace}/{name}" or not own.isdisjoint(addresses):
            yield each


def proxies_of(snapshot: GatewaySnapshot, gateway: Object) -> set[str]:
    """Return the addresses at which a Gateway's proxies receive requests."""
    services = entrances_of(snapshot, gateway)
    behind = (snapshot.endpoints(e, port) for e in services for port in items(e, "spec", "ports"))
    return {*published(gateway), *(address for each in behind for address, _ in each)}


def outer_port(snapshot: GatewaySnapshot, table: Table, listener: Listener) -> int:
    """Return the port for clients; some controllers' listeners have their pods' ports."""
    ports = [
        (e, p) for e in entrances_of(snapshot, table.gateway) for p in items(e, "spec", "ports")
    ]
    if all(port["port"] != listener.port for _, port in ports):
        for service, port in ports:
            if any(number == listener.port for _, number in snapshot.endpoints(service, port)):
                return int(port["port"])
    return listener.port
