"""Gives each Service of the type LoadBalancer an address that clients can use; pure.

For ``reach``, the emulated cluster's pool will not do: it can be absent or too small, it ignores
Services of other classes, and its addresses would be missing from the outside.  A Service therefore
keeps the IPv4 addresses that the input has for it, or gets one from a range that no real host uses.

For ``up --from``, the nodes announce those addresses of a dump that lie in their subnet.
"""

from __future__ import annotations

import itertools
import re
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.reach.blueprint.addresses import cover, widened
from podwire.apps.reach.core.entrances import only_ipv4
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.unemulated_addresses import mark_unemulated
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.emulator.kube.apimachinery.objects import Object

ASSUMED_ADDRESSES: Final = Prefix.parse("240.0.0.0/16")
_ASSUMED_ADDRESS: Final = re.compile(r"(?<![\w.])240\.0\.[0-9]+\.[0-9]+(?![\w/])")
# No controller serves this class, so none changes the addresses.
_CLASS: Final = "podwire.dev/reach"
# A pool has room for this many addresses, if they are free.
_POOL_SIZE: Final = 32
_UNROUTED: Final = "External addresses that only nodes and pods can reach here"
_PENDING: Final = "Load balancers that have no address in the dump, but may get one here"


def _addresses_of(service: Object) -> tuple[str, ...]:
    ingress = items(service, "status", "loadBalancer", "ingress")
    return only_ipv4(entry.get("ip") or "" for entry in ingress)


def announceable(services: Iterable[Object]) -> list[int]:
    """Return the addresses that a pool can assign: each is the only one of only one Service."""
    users: Counter[str] = Counter()
    single = []
    for service in services:
        users.update(addresses := _addresses_of(service))
        if len(addresses) == 1 and not service["spec"].get("loadBalancerClass"):
            single.append(addresses[0])
    return sorted(parse_ip(address) for address in single if users[address] == 1)


def announce(
    services: Sequence[Object],
    cluster: dict[str, Any],
    subnet: Prefix,
    taken: Sequence[Prefix],
    differences: Differences,
) -> None:
    """Give the cluster a pool with the Services' addresses in a subnet, and mark all others."""
    on_link = [ip for ip in announceable(services) if ip in subnet]
    announced = set()
    if on_link and "loadBalancerPool" not in cluster:
        # A pool does not assign its first and last address.
        pool = widened(cover([on_link[0] - 1, on_link[-1] + 1]), _POOL_SIZE, taken)
        if not any(map(pool.overlaps, taken)):
            cluster["loadBalancerPool"] = str(pool)
            announced = set(map(format_ip, on_link))
    for service in services:
        for address in (*_addresses_of(service), *only_ipv4(items(service, "spec", "externalIPs"))):
            if address not in announced:
                mark_unemulated(service, [address])
                differences.add(_UNROUTED, f"{address} of Service {key_of(service)}")
            elif address in _addresses_of(service):
                service["spec"]["loadBalancerIP"] = address


def add_pending(services: Iterable[Object], differences: Differences) -> None:
    """List the load balancers of a dump that wait for an address."""
    for service in services:
        is_balancer = service["spec"].get("type") == "LoadBalancer"
        if is_balancer and not items(service, "status", "loadBalancer", "ingress"):
            differences.add(_PENDING, key_of(service))


def assign_addresses(objects: Iterable[Object]) -> None:
    """Set the class and the status of the load balancers among a blueprint's objects."""
    free = map(format_ip, itertools.count(ASSUMED_ADDRESSES.network + 1))
    for obj in objects:
        if obj["kind"] != "Service" or dig(obj, "spec", "type") != "LoadBalancer":
            continue
        addresses = _addresses_of(obj) or (next(free),)
        obj["spec"]["loadBalancerClass"] = _CLASS
        obj["status"] = {"loadBalancer": {"ingress": [{"ip": each} for each in addresses]}}


def without_assumed_addresses(cause: str) -> str:
    """Replace the addresses in a cause that a real load balancer would not have."""
    return _ASSUMED_ADDRESS.sub("<load balancer>", cause)
