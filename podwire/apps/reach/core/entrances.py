"""The ways in which the outside reaches a Service.

A load balancer, external IPs and node ports open and close independently: source ranges, for
example, restrict only the load balancer.  Each is therefore a separate target in a ``Table``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.apps.reach.core.ranges import Ranges, prefix, union
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.addr import Prefix, address_or_none, ip_version, parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.diagnosis.core.model.evidence import Object

# "node-port" is one that the cluster assigns; a declared node port has "".
Via = Literal["", "load-balancer", "external-ip", "node-port"]
# The entrances that have the Service's own port, at addresses of their own.
OWN_ADDRESSES: Final[tuple[Via, ...]] = ("load-balancer", "external-ip")


class Entrance(NamedTuple):
    """A Service as the outside reaches it in one way, other than at a declared node port."""

    service: str
    via: Via


def only_ipv4(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the texts that are IPv4 addresses."""
    addresses = []
    for text in texts:
        address = address_or_none(text)
        if address is not None and ip_version(address) == 4:
            addresses.append(text)
    return tuple(addresses)


def own_addresses(service: Object) -> dict[Via, tuple[str, ...]]:
    """Return the addresses of a Service's load balancer, and its external IPs."""
    ingress = items(service, "status", "loadBalancer", "ingress")
    return {
        "load-balancer": only_ipv4(entry.get("ip") or "" for entry in ingress),
        "external-ip": only_ipv4(items(service, "spec", "externalIPs")),
    }


def source_ranges(service: Object) -> Ranges:
    """Return the IPv4 addresses in a Service's ``loadBalancerSourceRanges``."""
    listed = []
    for cidr in items(service, "spec", "loadBalancerSourceRanges"):
        address, _, length = cidr.strip().partition("/")
        if only_ipv4([address]):
            listed.append(prefix(*Prefix.of(parse_ip(address), int(length))))
    return union(listed)
