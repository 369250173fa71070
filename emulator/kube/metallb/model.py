"""MetalLB's configuration as typed values."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import IP_MAX, Prefix

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.labels import Selector

    Labels = Mapping[str, str]
    Selectors = tuple[Selector, ...]

# The name of the cluster file's pool.  No object can have it, because of its capital letters.
DEFAULT_POOL: Final = "loadBalancerPool"


def selects(selectors: Selectors, labels: Labels) -> bool:
    """Return whether any selector matches; an empty list selects everything."""
    return not selectors or any(each.matches(labels) for each in selectors)


class Range(NamedTuple):
    """Consecutive addresses, including ``last``; ``text`` is how the user wrote them."""

    first: int
    last: int
    text: str


class Reservation(NamedTuple):
    """A pool's ``serviceAllocation``; the lowest priority above 0 is preferred."""

    priority: int
    namespaces: tuple[str, ...]
    namespace_selectors: Selectors
    service_selectors: Selectors


class Pool(NamedTuple):
    """An IPAddressPool, or the cluster file's pool."""

    name: str
    ranges: tuple[Range, ...]
    labels: Labels
    auto_assign: bool = True
    avoids_buggy: bool = False
    reservation: Reservation | None = None

    def has(self, ip: int) -> bool:
        """Return whether an address belongs to the pool."""
        if self.avoids_buggy and ip <= IP_MAX and ip & 0xFF in (0, 0xFF):
            return False
        return any(each.first <= ip <= each.last for each in self.ranges)


class Scope(NamedTuple):
    """The pools, nodes and Services to which an advertisement applies."""

    pools: tuple[str, ...] = ()
    pool_selectors: Selectors = ()
    node_selectors: Selectors = ()
    service_selectors: Selectors = ()

    def has_pool(self, pool: Pool) -> bool:
        """Return whether a pool is selected; the cluster file's pool only by its name."""
        if pool.name in self.pools:
            return True
        if pool.name == DEFAULT_POOL or (self.pools and not self.pool_selectors):
            return False
        return selects(self.pool_selectors, pool.labels)

    def has_node(self, labels: Labels) -> bool:
        """Return whether a node with these labels is selected."""
        return selects(self.node_selectors, labels)


class L2Advertisement(NamedTuple):
    """No ``interfaces`` means all.  ``preferences`` add their weight to the nodes they select."""

    name: str
    scope: Scope
    interfaces: tuple[str, ...] = ()
    preferences: tuple[tuple[int, Selector], ...] = ()


class BgpAdvertisement(NamedTuple):
    """No ``peers`` means all.  ``communities`` are numbers with colons, or names of aliases."""

    name: str
    scope: Scope
    aggregation_length: int = 32
    local_pref: int = 0
    communities: tuple[str, ...] = ()
    peers: tuple[str, ...] = ()
    aggregation_length_v6: int = 128

    def length_for(self, version: int) -> int:
        """Return the prefix length of the routes of an IP version."""
        return self.aggregation_length if version == 4 else self.aggregation_length_v6


class Peer(NamedTuple):
    """A BGPPeer.  ``peer_asn`` is 0 for any other AS, and ``address`` is None for an interface."""

    name: str
    address: int | None
    my_asn: int
    peer_asn: int
    port: int = 179
    source: int | None = None
    router_id: int | None = None
    hold_s: float | None = None
    keepalive_s: float | None = None
    connect_s: float | None = None
    is_multihop: bool = False
    restarts_gracefully: bool = False
    password: str = ""
    # The namespace and name of a Secret with the key "password".
    password_secret: tuple[str, str] | None = None
    bfd_profile: str = ""
    node_selectors: Selectors = ()


class Defaults(NamedTuple):
    """The cluster file's ``loadBalancerPool`` and ``loadBalancerMode``."""

    pool: Prefix | None = None
    mode: str = "l2"
    pool6: Prefix | None = None

    @classmethod
    def of(cls, pools: Iterable[str], mode: str) -> Defaults:
        """Parse the pool's ranges, of which each IP version has at most one."""
        found = {each.version: each for each in map(Prefix.parse_any, filter(None, pools))}
        return cls(found.get(4), mode, found.get(6))


class Config(NamedTuple):
    """All objects, each kind sorted by name, followed by what the cluster file implies."""

    pools: tuple[Pool, ...]
    l2: tuple[L2Advertisement, ...]
    bgp: tuple[BgpAdvertisement, ...]
    peers: tuple[Peer, ...]
    # Communities by alias: two numbers, or three for a large one.
    aliases: Mapping[str, tuple[int, ...]]

    def pool_of(self, ip: int) -> Pool | None:
        """Return the pool of an address; an IPAddressPool takes it from the cluster file's pool."""
        for pool in self.pools:
            if any(each.first <= ip <= each.last for each in pool.ranges):
                return pool if pool.has(ip) else None
        return None
