"""Derives address ranges from the input, or assumes ones that it does not name; pure."""

from __future__ import annotations

import itertools
import json
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.ip_families import parse_pair, parse_range
from podwire.emulator.net.addr import Prefix, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from podwire.emulator.cluster.spec.fields import Fields
    from podwire.emulator.kube.apimachinery.objects import Object

# Assumed ranges are in 10.0.0.0/8, like those of most clusters, from these second octets on.
NODES_OCTET: Final = 20
SERVICES_OCTET: Final = 96
PODS_OCTET: Final = 244
# The first two octets of the other private ranges.
_OTHERS: Final = ((172, 28), (172, 29), (192, 168), (100, 100), (100, 101), (198, 18))
# Addresses that share no longer prefix than this belong to different networks.
SITE_LENGTH: Final = 8
# How many addresses of a subnet are examined for ones that no policy names.
MAX_CANDIDATES: Final = 2048


def named_in(objects: Any) -> list[Prefix]:
    """Return the IPv4 addresses and prefixes that occur anywhere in JSON values."""
    texts = set(re.findall(r'"(\d+\.\d+\.\d+\.\d+(?:/\d+)?)"', json.dumps(objects, default=str)))
    return sorted(filter(None, (prefix_or_none(each, strict=False) for each in texts)))


def range_in(fields: Fields, name: str) -> list[Prefix]:
    """Return the IPv4 range that a field of the cluster file sets, if it does."""
    if name not in fields:
        return []
    found = parse_pair(fields.text(name, ""), fields.path(name), (4, 6), parse_range)
    return [found[4]] if 4 in found else []


def cover(addresses: Collection[int], longest: int = 32) -> Prefix:
    """Return the smallest prefix that contains all addresses, but at least a /``longest``."""
    low, high = min(addresses), max(addresses)
    return Prefix.of(low, min(32 - (low ^ high).bit_length(), longest))


def widened(prefix: Prefix, size: int, avoid: Iterable[Prefix]) -> Prefix:
    """Enlarge a prefix to ``size`` addresses, as far as it touches no more of ``avoid``."""
    others = [each for each in avoid if not each.overlaps(prefix)]
    while prefix.size < size:
        wider = Prefix.of(prefix.network, prefix.length - 1)
        if any(map(wider.overlaps, others)):
            break
        prefix = wider
    return prefix


def clusters(addresses: Collection[int], avoid: Sequence[Prefix] = ()) -> list[Prefix]:
    """Return few prefixes that contain the addresses, each in one site and beside ``avoid``."""
    if not addresses:
        return []
    whole = cover(addresses)
    if whole.size == 1 or (whole.length >= SITE_LENGTH and not any(map(whole.overlaps, avoid))):
        return [whole]
    middle = whole.network + whole.size // 2
    halves = [ip for ip in addresses if ip < middle], [ip for ip in addresses if ip >= middle]
    return [each for half in halves for each in clusters(half, avoid)]


def _blocks(value: Any) -> Iterator[tuple[list[Prefix], list[Prefix]]]:
    """Yield the ranges that each peer in policies includes, and those that it excludes."""
    if isinstance(value, dict):
        if included := [value[key] for key in ("cidr", "nets", "networks") if key in value]:
            yield named_in(included), named_in([value.get("except"), value.get("notNets")])
        value = list(value.values())
    for each in value if isinstance(value, list) else ():
        yield from _blocks(each)


class Space:
    """The address space: what policies have ``named``, and what is ``used`` so far."""

    def __init__(self, policies: Sequence[Object], used: Iterable[Prefix]) -> None:
        self.named, self.used = named_in(policies), list(used)
        self._blocks = {(tuple(a), tuple(b)) for a, b in _blocks(list(policies))}

    def assume(self, octet: int, length: int, *, for_pods: bool) -> Prefix:
        """Take an unused range, if possible one that no policy cuts through or singles out.

        Blocks are meant for addresses outside the cluster, so the fewest should contain pods.
        """

        def cost(prefix: Prefix) -> tuple[int, int]:
            if not for_pods:
                return any(e.length > SITE_LENGTH and e.overlaps(prefix) for e in self.named), 0
            return any(e != prefix and prefix.covers(e) for e in self.named), sum(
                any(e.covers(prefix) for e in included) and not any(e.covers(prefix) for e in rest)
                for included, rest in self._blocks
            )

        octets = (*((10, (octet + step) % 256) for step in range(256)), *_OTHERS)
        ranges = (Prefix(first << 24 | second << 16, length) for first, second in octets)
        if not (free := [each for each in ranges if not any(map(each.overlaps, self.used))]):
            raise UsageError("the input leaves no address range free; set them in a cluster file")
        self.used.append(min(free, key=cost))
        return self.used[-1]

    def hosts(self, subnet: Prefix, taken: Collection[int], count: int) -> Iterator[int]:
        """Yield ``count`` free addresses; if possible ones in no smaller range that is known."""
        inside = [e for e in (*self.named, *self.used) if subnet.covers(e) and e != subnet]
        free = (ip for ip in range(subnet.network + 1, subnet.broadcast) if ip not in taken)
        first = list(itertools.islice(free, MAX_CANDIDATES))
        if len(first) < count:
            raise UsageError(f"nodeNetwork.cidr: {subnet} has fewer than {count} free addresses")
        plain = (ip for ip in first if not any(ip in each for each in inside))
        return iter(dict.fromkeys([*itertools.islice(plain, count), *first]))
