"""Decides how a node announces the addresses of a Service: in layer 2, by BGP, or both."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import ip_of_version, labels_of
from podwire.emulator.kube.metallb.model import BgpAdvertisement, L2Advertisement, selects
from podwire.emulator.kube.metallb.objects import parse_community
from podwire.emulator.net.addr import Prefix, address_or_none, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Set

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import Config, Labels, Peer, Pool

EXCLUDED: Final = "node.kubernetes.io/exclude-from-external-load-balancers"


class Route(NamedTuple):
    """A prefix for the ``peers`` with these names, or for all if there are none.

    ``local_pref`` is 0 if it is not set.  ``pool`` is DEFAULT_POOL for the cluster file's pool.
    """

    prefix: Prefix
    local_pref: int
    communities: tuple[tuple[int, ...], ...]
    peers: tuple[str, ...]
    pool: str

    def is_for(self, peer: Peer) -> bool:
        """Return whether a peer receives the route; a session carries only its own family."""
        is_selected = not self.peers or peer.name in self.peers
        return is_selected and self.prefix.version == ip_version(peer.address or 0)


def is_eligible(node: Object, *, ignores_exclusion: bool = False) -> bool:
    """Return whether a Node's speaker may announce: it has a network, and is not excluded."""
    is_excluded = EXCLUDED in labels_of(node) and not ignores_exclusion
    return not is_excluded and not is_true(node, "NetworkUnavailable")


def pool_address(config: Config, service: Object) -> tuple[Pool, int] | None:
    """Return a Service's pool and first address; None without one, or if it is another's."""
    spec = service["spec"]
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
        return None
    ip = address_or_none(next(iter(addresses_of(service)), ""))
    if ip is None or (pool := config.pool_of(ip)) is None:
        return None
    return pool, ip


def applying[Advertisement: (L2Advertisement, BgpAdvertisement)](
    advertisements: Iterable[Advertisement], pool: Pool, service: Object
) -> list[Advertisement]:
    """Return the advertisements that select a Service with an address of ``pool``."""
    labels = labels_of(service)
    return [
        each
        for each in advertisements
        if each.scope.has_pool(pool) and selects(each.scope.service_selectors, labels)
    ]


def serving_nodes(slices: Iterable[Object]) -> set[str]:
    """Return the nodes with a ready endpoint; "" stands for endpoints outside the cluster.

    A terminating pod that still passes its readiness probe keeps its connections.
    """
    return {
        endpoint.get("nodeName") or ""
        for each in slices
        for endpoint in each.get("endpoints") or ()
        if (state := endpoint.get("conditions") or {}).get("ready") is not False
        or state.get("serving")
    }


def is_served_at(service: Object, serving: Set[str], node: str) -> bool:
    """Return whether the traffic policy lets a node accept a Service's traffic."""
    is_local = service["spec"].get("externalTrafficPolicy") == "Local"
    return node in serving if is_local else bool(serving)


def peers_of(config: Config, labels: Labels, routers: Iterable[Peer] = ()) -> list[Peer]:
    """Return the sessions of a node with these labels.

    ``routers`` are its sessions in ``loadBalancerMode: bgp``; a BGPPeer with the address of one
    replaces it on all nodes.
    """
    peers = [
        each
        for each in config.peers
        if each.address is not None and selects(each.node_selectors, labels)
    ]
    configured = {each.address for each in config.peers}
    return peers + [each for each in routers if each.address not in configured]


def routes_of(
    config: Config, service: Object, serving: Set[str], node: str, labels: Labels
) -> list[Route]:
    """Return the BGP routes of an eligible node; ``serving`` is from ``serving_nodes``."""
    found = pool_address(config, service)
    if found is None or not is_served_at(service, serving, node):
        return []
    pool = found[0]
    return [
        Route(
            Prefix.of(ip, each.length_for(version)),
            each.local_pref,
            tuple(sorted({community(config, text) for text in each.communities})),
            each.peers,
            pool.name,
        )
        for version in (4, 6)
        if (ip := ip_of_version(addresses_of(service), version)) is not None
        for each in applying(config.bgp, pool, service)
        if each.scope.has_node(labels) and not missing_aliases(config, each)
    ]


def missing_aliases(config: Config, advertisement: BgpAdvertisement) -> list[str]:
    """Return the communities that no Community defines; the advertisement waits for them."""
    names = (text for text in advertisement.communities if ":" not in text)
    return [name for name in names if name not in config.aliases]


def community(config: Config, text: str) -> tuple[int, ...]:
    """Return the numbers of a community or of its alias."""
    return config.aliases.get(text) or parse_community(text)
