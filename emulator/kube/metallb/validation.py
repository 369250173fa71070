"""The checks of MetalLB's webhook, and warnings about the fields that have no effect here."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import advise
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.metallb import objects
from podwire.emulator.kube.metallb.model import Defaults, selects
from podwire.emulator.kube.metallb.objects import ConfigError
from podwire.emulator.net.addr import Prefix, ip_version

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import BgpAdvertisement, Config, Pool, Range

WITHOUT_EFFECT: Final = {
    "BGPPeer": (
        *("bfdProfile", "vrf", "interface", "dynamicASN"),
        *("localASN", "enableGracefulRestart", "disableMP", "dualStackAddressFamily"),
    ),
}
# These restrict a session and are not emulated, so the speaker does not open it.
CLOSING: Final = {"BGPPeer": ("password", "passwordSecret")}
_READERS: Final[dict[str, Callable[[Object], object]]] = {
    "IPAddressPool": objects.read_pool,
    "L2Advertisement": objects.read_l2_advertisement,
    "BGPAdvertisement": objects.read_bgp_advertisement,
    "Community": objects.read_aliases,
    "BGPPeer": objects.read_peer,
}


def validate(new: Object, stored: Iterable[Object], nodes: Sequence[Object]) -> None:
    """Raise ConfigError if an object is invalid or conflicts with the ``stored`` ones."""
    kind, name = new["kind"], name_of(new)
    if kind in _READERS:  # a BFDProfile has only its schema
        _READERS[kind](new)
    others = []
    for each in stored:
        if (each["kind"], name_of(each)) != (kind, name):
            others.append(each)
        elif namespace_of(each) != namespace_of(new):
            raise ConfigError(f'duplicate definition of "{name}" in namespace {namespace_of(each)}')
    config = objects.read_config([*others, new], Defaults())
    if kind == "IPAddressPool":
        _check_overlaps(config, name)
    if kind in ("IPAddressPool", "BGPAdvertisement"):
        for pool in config.pools:
            _check_advertisements(config, pool, nodes)
    elif kind == "BGPPeer":
        mine = next(each for each in config.peers if each.name == name)
        for peer in config.peers:
            if peer is not mine and mine.address is not None and peer._replace(name=name) == mine:
                raise ConfigError(f"peer {name} already exists as {peer.name}")
    elif kind == "Community":
        known = {*objects.read_config(others, Defaults()).aliases}
        for alias, _ in objects.read_aliases(new):
            if alias in known:
                raise ConfigError(f'duplicate definition of community "{alias}"')
            known.add(alias)


def validate_for_frr(new: Object, stored: Iterable[Object], nodes: Sequence[Object]) -> None:
    """Raise ConfigError if a BGPPeer gives a node a second AS, which only the native mode can."""
    if new["kind"] != "BGPPeer":
        return
    mine, vrf = objects.read_peer(new), new["spec"].get("vrf", "")
    labels = [each for each in map(labels_of, nodes) if selects(mine.node_selectors, each)]
    same_vrf = (each for each in stored if (each.get("spec") or {}).get("vrf", "") == vrf)
    for peer in objects.read_config(same_vrf, Defaults()).peers:
        is_different = peer.name != mine.name and peer.my_asn != mine.my_asn
        if is_different and any(selects(peer.node_selectors, each) for each in labels):
            raise ConfigError(
                f"peer {mine.name} has myAsn different from {peer.name}, in FRR mode peers "
                "selecting the same node must have the same myAsn within the same VRF"
            )


def _check_overlaps(config: Config, name: str) -> None:
    ranges = sorted((each, pool.name) for pool in config.pools for each in pool.ranges)
    for low, high in itertools.pairwise(ranges):
        if high[0].first <= low[0].last and name in (low[1], high[1]):
            (new, _), (old, owner) = (high, low) if high[1] == name else (low, high)
            raise ConfigError(
                f'CIDR "{new.text}" in pool "{name}" overlaps with already defined CIDR '
                f'"{old.text}" in pool "{owner}"'
            )


def _check_advertisements(config: Config, pool: Pool, nodes: Sequence[Object]) -> None:
    found = [each for each in config.bgp if each.scope.has_pool(pool)]
    for each, addresses in itertools.product(found, pool.ranges):
        length, wanted = _shortest_prefix(addresses), each.length_for(ip_version(addresses.first))
        if wanted < length:
            raise ConfigError(
                f"invalid aggregation length {wanted}: prefix {length} in this "
                f"pool is more specific than the aggregation length for addresses {addresses.text}"
            )
    for one, other in itertools.combinations(found, 2):
        if one.local_pref != other.local_pref and _share_updates(one, other, nodes):
            raise ConfigError(
                f"invalid local preference: {one.name} sets {one.local_pref} and {other.name} "
                f"sets {other.local_pref} for the same routes of pool {pool.name}"
            )


def _shortest_prefix(addresses: Range) -> int:
    """Return the length of the largest prefix inside a range."""
    width = Prefix.single(addresses.first).length
    for bits in range(width, 0, -1):
        start = -(-addresses.first >> bits) << bits
        if start + (1 << bits) - 1 <= addresses.last:
            return width - bits
    return width


def _share_updates(one: BgpAdvertisement, other: BgpAdvertisement, nodes: Sequence[Object]) -> bool:
    """Return whether some node sends the same prefix to the same peer for both."""
    if one.aggregation_length != other.aggregation_length:
        return False
    if one.scope.service_selectors or other.scope.service_selectors:
        return False
    if one.peers and other.peers and {*one.peers}.isdisjoint(other.peers):
        return False
    labels = (node["metadata"].get("labels") or {} for node in nodes)
    return any(one.scope.has_node(each) and other.scope.has_node(each) for each in labels)


def warnings(kind: str, obj: Object, *, has_routers: bool, has_ipv6: bool = False) -> Iterator[str]:
    """Describe the parts of an object that have no effect."""
    spec = obj.get("spec") or {}
    for field in WITHOUT_EFFECT.get(kind, ()):
        if spec.get(field):
            yield f"spec.{field} is not emulated, and has no effect"
    for field in CLOSING.get(kind, ()):
        if spec.get(field):
            yield f"spec.{field} is not emulated, so no session is established with this peer"
    if kind == "BFDProfile":
        yield "BFD is not emulated for MetalLB's sessions: this BFDProfile has no effect"
    if kind == "BGPPeer" and not has_ipv6 and ":" in spec.get("peerAddress", ""):
        yield "this cluster has no IPv6: no session is established with this peer"
    if kind == "BGPPeer" and not has_routers:
        remedy = advise(
            "add racks, routers or clients to the cluster file", in_browser="use an L2Advertisement"
        )
        yield (
            "this cluster has no router or client to peer with, and sessions with routers outside "
            f"it are not emulated; {remedy}"
        )
    if kind == "IPAddressPool" and not has_ipv6 and ":" in "".join(spec.get("addresses") or ()):
        yield "this cluster has no IPv6: Services get only the pool's IPv4 addresses"
