"""A node's configuration as agents/bird uses it (pure)."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import (
    BGP_PORT,
    CALICO_TIMERS,
    DEFAULT_ECMP_LIMIT,
    AddPaths,
    BfdConfig,
    BgpConfig,
    ChannelConfig,
    DeviceConfig,
    DirectConfig,
    GracefulRestart,
    KernelConfig,
    NextHopRule,
    SpeakerConfig,
    StaticConfig,
    StaticRoute,
)
from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.calico.confd.core.policy import export_filter, import_filter, kernel_filter
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, pack_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.bird.core.config import Timers
    from podwire.agents.bird.core.filters.language import Filter
    from podwire.agents.calico.confd.core.peering import Peer, Secret
    from podwire.agents.calico.confd.core.plan import BgpPlan

SCAN_S: Final = 2.0
# BIRD's graceful restart time, which applies unless a BGPPeer has ``maxRestartTime``.
RESTART_S: Final = 120
LOOPBACK: Final = 127
DESCRIPTION: Final = "Connection to BGP peer"
# ``protocol direct`` ignores interfaces of pods and of IPVS.
NOT_DIRECT: Final = ("-cali*", "-kube-ipvs*", "*")


class SpeakerConfigs:
    """Makes configurations, and reuses the sessions of the last one that are unchanged.

    Otherwise each new block of one of n nodes would make it compute n sessions.
    """

    def __init__(self, timers: Timers = CALICO_TIMERS, recovery_wait_s: float = 240.0) -> None:
        self._timers = timers
        self._recovery_wait_s = recovery_wait_s
        self._common: object = None
        self._sessions: dict[Peer, BgpConfig] = {}
        self._filters: dict[tuple[tuple[str, ...], bool], tuple[Filter, Filter]] = {}
        # Errors of sessions that were left out of the last configuration.
        self.problems: tuple[str, ...] = ()

    def make(self, plan: BgpPlan, passwords: Mapping[Secret, str] | None = None) -> SpeakerConfig:
        """See ``speaker_config``; only sessions that the speaker would reject are left out."""
        known = passwords or {}
        # Everything else that sessions depend on; if it changes, all of them are made again.
        common = (replace(plan, peers=(), problems=()), known)
        if common != self._common:
            self._common = common
            self._sessions, self._filters = {}, {}
        sessions: dict[Peer, BgpConfig] = {}
        problems = []
        for peer in plan.peers:
            try:
                sessions[peer] = self._sessions.get(peer) or self.session(plan, peer, known)
            except UsageError as error:
                problems.append(f"BGP peer {peer.name} is ignored: {error}")
        self._sessions, self.problems = sessions, tuple(problems)
        return _build(plan, tuple(self._sessions.values()), self._recovery_wait_s)

    def session(self, plan: BgpPlan, peer: Peer, passwords: Mapping[Secret, str]) -> BgpConfig:
        """One more session for the plan that was made last; raises UsageError."""
        key = (peer.filters, peer.as_number == plan.as_number)
        filters = self._filters.get(key)
        if filters is None:
            filters = self._filters[key] = (import_filter(plan, peer), export_filter(plan, peer))
        return _session(plan, peer, passwords, self._timers, filters)


def speaker_config(
    plan: BgpPlan, *, passwords: Mapping[Secret, str] | None = None
) -> SpeakerConfig:
    """The speaker's configuration; sessions whose password is not known yet are disabled."""
    return SpeakerConfigs().make(plan, passwords)


def _build(plan: BgpPlan, sessions: tuple[BgpConfig, ...], recovery_wait_s: float) -> SpeakerConfig:
    static = tuple(StaticRoute(Net.of(cidr)) for cidr in static_blackholes(plan))
    reachable = tuple(
        StaticRoute(Net.of(Prefix.single(peer.ip)), via=pack_ip(peer.reachable_by))
        for peer in plan.peers
        if peer.reachable_by is not None
    )
    return SpeakerConfig(
        router_id=plan.router_id,
        bgp=sessions,
        static=(StaticConfig((*static, *reachable)),),
        kernel=KernelConfig(
            learn=True,
            persist=True,
            scan_s=SCAN_S,
            merge_paths=DEFAULT_ECMP_LIMIT,
            graceful_restart=True,
            export_filter=kernel_filter(plan),
        ),
        direct=DirectConfig(interfaces=direct_interfaces(plan)),
        device=DeviceConfig(scan_s=SCAN_S),
        bfd=None if plan.bfd is None else BfdConfig(),
        listen_port=plan.listen_port,
        recovery_wait_s=recovery_wait_s,
        hostname=plan.node.name,
        afi=Afi.of_version(plan.version),
    )


def static_blackholes(plan: BgpPlan) -> tuple[Prefix, ...]:
    """Own blocks and service ranges; not blocks of one address, which would hide their pod."""
    blocks = tuple(block for block in plan.blocks if block.size > 1)
    return tuple(dict.fromkeys((*blocks, *plan.service_routes)))


def direct_interfaces(plan: BgpPlan) -> tuple[str, ...]:
    """The interface patterns of ``protocol direct``; the first match decides."""
    return (*(f"-{pattern}" for pattern in plan.ignored_interfaces), *NOT_DIRECT)


def cluster_id(text: str) -> int:
    """Parse a route reflector's cluster ID, written as an address; raises UsageError."""
    try:
        return parse_ip(text)
    except UsageError:
        raise UsageError(f"routeReflectorClusterID: {text!r} is not an IPv4 address") from None


def _neighbor_port(peer: Peer) -> int | None:
    """The port, or None for 179, for which nodes listen elsewhere; loopback ports stay."""
    return None if peer.port == BGP_PORT and peer.ip >> 24 != LOOPBACK else peer.port


def _session(
    plan: BgpPlan,
    peer: Peer,
    passwords: Mapping[Secret, str],
    timers: Timers,
    filters: tuple[Filter, Filter],
) -> BgpConfig:
    reflects = plan.is_reflector_for(peer)
    external = peer.as_number != plan.as_number
    rule = {"Self": NextHopRule.SELF, "Keep": NextHopRule.KEEP}.get(peer.next_hop, NextHopRule.AUTO)
    if rule is NextHopRule.KEEP and not external:
        rule = NextHopRule.AUTO
    if peer.keepalive_s is not None:
        timers = replace(timers, keepalive_s=peer.keepalive_s)
    channel = ChannelConfig(
        import_filter=filters[0], export_filter=filters[1], add_paths=AddPaths.ON, next_hop=rule
    )
    return BgpConfig(
        name=peer.name,
        neighbor=peer.ip,
        peer_as=peer.as_number,
        local_as=plan.as_number if peer.local_as is None else peer.local_as,
        source_address=plan.node.ip if peer.use_source else 0,
        neighbor_port=_neighbor_port(peer),
        description=DESCRIPTION,
        passive=peer.passive,
        multihop=64 if peer.ttl_hops is None else peer.ttl_hops,
        ttl_security=peer.ttl_hops is not None,
        password="" if peer.password is None else passwords.get(peer.password, ""),
        rr_client=reflects,
        rr_cluster_id=cluster_id(plan.node.cluster_id) if reflects else None,
        allow_local_as=peer.allow_local_as,
        timers=timers,
        ipv4=channel if plan.version == 4 else None,
        ipv6=channel if plan.version == 6 else None,
        graceful_restart=GracefulRestart.ON,
        graceful_restart_time_s=RESTART_S if peer.restart_s is None else peer.restart_s,
        disabled=peer.password is not None and peer.password not in passwords,
        # BIRD rejects BFD for a multihop peer without a source address.
        bfd=plan.bfd if peer.use_source else None,
    )
