"""Finds prefixes around given addresses, and free ranges that no policy names; pure."""

from __future__ import annotations

import itertools
import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.cluster.spec.ip_families import parse_pair, parse_range
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.spec.fields import Fields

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
_QUOTED_ADDRESS: Final = re.compile(r'"(\d+\.\d+\.\d+\.\d+(?:/\d+)?)"')


def named_in(objects: Any) -> list[Prefix]:
    """Return the IPv4 addresses and prefixes that occur anywhere in JSON values."""
    prefixes = []
    for text in set(_QUOTED_ADDRESS.findall(json.dumps(objects, default=str))):
        if prefix := prefix_or_none(text, strict=False):
            prefixes.append(prefix)
    return sorted(prefixes)


def range_in(fields: Fields, name: str) -> list[Prefix]:
    """Return the IPv4 range that a field of the cluster file sets, if it does."""
    if name not in fields:
        return []
    by_version = parse_pair(fields.text(name, ""), fields.path(name), (4, 6), parse_range)
    return [by_version[4]] if 4 in by_version else []


def limits_of(prefixes: Iterable[Prefix]) -> list[int]:
    """Return the first and the last address of each prefix."""
    addresses = []
    for prefix in prefixes:
        addresses += [prefix.network, prefix.broadcast]
    return addresses


def cover(addresses: Collection[int], longest: int = 32) -> Prefix:
    """Return the smallest prefix that contains all addresses, but at least a /``longest``."""
    low, high = min(addresses), max(addresses)
    common_bits = 32 - (low ^ high).bit_length()
    return Prefix.of(low, min(common_bits, longest))


def widened(prefix: Prefix, size: int, avoid: Iterable[Prefix]) -> Prefix:
    """Enlarge a prefix to ``size`` addresses, but stop before it overlaps more of ``avoid``."""
    obstacles = [other for other in avoid if not other.overlaps(prefix)]
    while prefix.size < size:
        wider = Prefix.of(prefix.network, prefix.length - 1)
        if any(map(wider.overlaps, obstacles)):
            break
        prefix = wider
    return prefix


def covering_prefixes(addresses: Collection[int], avoid: Sequence[Prefix] = ()) -> list[Prefix]:
    """Return few prefixes that contain the addresses.

    A prefix is split in halves while it is shorter than SITE_LENGTH or overlaps one of ``avoid``.
    """
    if not addresses:
        return []
    whole = cover(addresses)
    if whole.size == 1 or (whole.length >= SITE_LENGTH and not any(map(whole.overlaps, avoid))):
        return [whole]
    middle = whole.network + whole.size // 2
    lower = [ip for ip in addresses if ip < middle]
    upper = [ip for ip in addresses if ip >= middle]
    return covering_prefixes(lower, avoid) + covering_prefixes(upper, avoid)


class _PeerBlock(NamedTuple):
    """The addresses of one peer in a policy."""

    included: tuple[Prefix, ...]
    excluded: tuple[Prefix, ...]

    def covers(self, prefix: Prefix) -> bool:
        if any(excluded.covers(prefix) for excluded in self.excluded):
            return False
        return any(included.covers(prefix) for included in self.included)


def _peer_blocks(value: Any) -> Iterator[_PeerBlock]:
    """Yield the peers with addresses from anywhere in policies of any kind."""
    if isinstance(value, dict):
        included = [value[key] for key in ("cidr", "nets", "networks") if key in value]
        if included:
            excluded = [value.get("except"), value.get("notNets")]
            yield _PeerBlock(tuple(named_in(included)), tuple(named_in(excluded)))
        for member in value.values():
            yield from _peer_blocks(member)
    elif isinstance(value, list):
        for member in value:
            yield from _peer_blocks(member)


class Space:
    """The address space: what policies have ``named``, and what is ``used`` so far.

    An assumed address should not change a verdict, so it avoids what the policies name.
    """

    def __init__(self, policies: Sequence[Object], used: Iterable[Prefix]) -> None:
        self.named = named_in(policies)
        self.used = list(used)
        self._blocks = set(_peer_blocks(list(policies)))

    def assume(self, octet: int, length: int, *, for_pods: bool) -> Prefix:
        """Take an unused range, if possible one that no policy cuts through or singles out.

        The search starts at 10.``octet``.0.0.  Raises UsageError if no range is free.
        """
        leading_octets = [(10, (octet + step) % 256) for step in range(256)]
        free = []
        for first, second in (*leading_octets, *_OTHERS):
            candidate = Prefix((first << 24) | (second << 16), length)
            if not any(map(candidate.overlaps, self.used)):
                free.append(candidate)
        if not free:
            raise UsageError("the input leaves no address range free; set them in a cluster file")
        if for_pods:
            chosen = min(free, key=self._cost_for_pods)
        else:
            chosen = min(free, key=self._is_singled_out)
        self.used.append(chosen)
        return chosen

    def _is_singled_out(self, candidate: Prefix) -> bool:
        """Return whether a policy names a part of a range more specifically than a whole site."""
        return any(named.length > SITE_LENGTH and named.overlaps(candidate) for named in self.named)

    def _cost_for_pods(self, candidate: Prefix) -> tuple[bool, int]:
        """Return whether a policy cuts through a range, and how many peers contain all of it.

        Blocks are meant for addresses outside the cluster, so the fewest should contain pods.
        """
        is_cut = any(named != candidate and candidate.covers(named) for named in self.named)
        containing = [block for block in self._blocks if block.covers(candidate)]
        return is_cut, len(containing)

    def hosts(self, subnet: Prefix, taken: Collection[int], count: int) -> Iterator[int]:
        """Return at least ``count`` free addresses of a subnet; raises UsageError.

        Those that are in no smaller named or used range come first.
        """
        smaller = []
        for prefix in (*self.named, *self.used):
            if subnet.covers(prefix) and prefix != subnet:
                smaller.append(prefix)
        free = (ip for ip in range(subnet.network + 1, subnet.broadcast) if ip not in taken)
        candidates = list(itertools.islice(free, MAX_CANDIDATES))
        if len(candidates) < count:
            raise UsageError(f"nodeNetwork.cidr: {subnet} has fewer than {count} free addresses")
        preferred: list[int] = []
        for ip in candidates:
            if len(preferred) == count:
                break
            if not any(ip in prefix for prefix in smaller):
                preferred.append(ip)
        return iter(dict.fromkeys([*preferred, *candidates]))
