"""Derives the configuration of a router's BGP speaker from the topology.

A router connects to every router on its links.  Other machines connect to it, and get a session
when they do.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import (
    DEFAULT_ECMP_LIMIT,
    BfdConfig,
    BgpConfig,
    ChannelConfig,
    DeviceConfig,
    DirectConfig,
    KernelConfig,
    NextHopRule,
    SpeakerConfig,
    Timers,
)
from podwire.agents.bird.core.filters.language import (
    ACCEPT_ALL,
    Accept,
    Attr,
    Compare,
    Filter,
    If,
    NetIn,
    NetPattern,
    NextHopIn,
    Not,
    PathContains,
    Reject,
    Set,
)
from podwire.agents.bird.core.messages.attributes import DEFAULT_LOCAL_PREF
from podwire.agents.bird.core.net import Afi, Net
from podwire.emulator.net.addr import format_ip, ip_version, pack_ip
from podwire.emulator.net.topology import MANAGEMENT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.agents.bird.core.config import BfdOptions
    from podwire.emulator.net.topology import Address, Interface, Port, Topology

# A data center's timers: a silent neighbor is dropped after 9 s, and retried within seconds.
TIMERS: Final = Timers(
    hold_s=9,
    startup_hold_s=30,
    connect_delay_s=1.0,
    connect_retry_s=5.0,
    error_wait_min_s=1.0,
    error_wait_max_s=2.0,
    first_delay_s=0.0,
)
# The end that connects decides when to retry.
PASSIVE_TIMERS: Final = replace(TIMERS, error_wait_min_s=0.0, error_wait_max_s=0.0)
SCAN_S: Final = 2.0
# Below BGP's 100, for routes that have left the AS and returned.
DETOUR_PREFERENCE: Final = 90


class RouterConfigs:
    """The configurations of the router ``name`` for one IP version."""

    def __init__(
        self, topology: Topology, name: str, bfd: BfdOptions | None, version: int = 4
    ) -> None:
        self._version = version
        self._topology = topology
        self._router = router = topology.by_name[name]
        self._bfd = bfd
        self._routers_in_as = sum(each.asn == router.asn for each in topology.of_kind("router"))
        hidden: list[NetPattern] = []
        for segment in topology.segments:
            if segment.name == MANAGEMENT:
                hidden += [NetPattern.inside(Net.of(prefix)) for prefix in segment.prefixes]
        self._hide_management = If(NetIn(tuple(hidden)), (Reject(),))
        routers = [(own, port) for own, port in self._ports() if port.machine.kind == "router"]
        names = [port.machine.name for _, port in routers]
        # The sessions with routers, by the neighbor's address.
        self.routers: dict[int, BgpConfig] = {}
        for own, port in routers:
            is_one = names.count(port.machine.name) == 1
            for theirs in self._addresses(port.interface):
                self.routers[theirs.ip] = self._router_session(own, port, theirs.ip, is_one=is_one)

    def speaker(self, others: Iterable[BgpConfig] = ()) -> SpeakerConfig:
        """Return the whole configuration; ``others`` are results of ``accepted``."""
        return SpeakerConfig(
            router_id=self._router.ip,
            bgp=(*self.routers.values(), *others),
            kernel=KernelConfig(
                scan_s=SCAN_S, merge_paths=DEFAULT_ECMP_LIMIT, yields=True, export_filter=ACCEPT_ALL
            ),
            direct=DirectConfig(),
            device=DeviceConfig(scan_s=SCAN_S),
            bfd=None if self._bfd is None else BfdConfig(),
            hostname=self._router.name,
            afi=Afi.of_version(self._version),
        )

    def accepted(self, address: int, asn: int, name: str) -> BgpConfig | None:
        """Return the session for a machine that has connected; None unless it is on a link.

        In the router's own AS, it is a client of the route reflector.
        """
        addresses = (each for nic in self._router.interfaces for each in nic.addresses)
        own = next((each for each in addresses if address in each.subnet), None)
        if own is None or own.ip == address:
            return None
        from_outside = Not(NextHopIn((Net.of(own.subnet),)))
        next_hop = If(from_outside, (Set(Attr.NEXT_HOP, pack_ip(own.ip)),))
        export = Filter((self._hide_management, next_hop, Accept()), "to_nodes")
        channel = ChannelConfig(export_filter=export)
        return BgpConfig(
            f"Node_{_symbol(format_ip(address))}",
            address,
            asn,
            self._router.asn,
            own.ip,
            description=name,
            passive=True,
            multihop=0,
            rr_client=asn == self._router.asn,
            timers=PASSIVE_TIMERS,
            ipv4=channel if self._version == 4 else None,
            ipv6=channel if self._version == 6 else None,
            bfd=None if self._bfd is None else replace(self._bfd, passive=True),
            check_link=True,
        )

    def _ports(self) -> Iterator[tuple[Address, Port]]:
        """Yield the other ends of the router's links, each with the router's address there."""
        for nic in self._router.interfaces:
            for port in self._topology.ports[nic.segment]:
                if port.machine.name != self._router.name:
                    yield from ((own, port) for own in self._addresses(nic))

    def _addresses(self, nic: Interface) -> list[Address]:
        """Return an interface's first address of the IP version, if it has one."""
        return [each for each in nic.addresses if ip_version(each.ip) == self._version][:1]

    def _router_session(
        self, own: Address, port: Port, neighbor: int, *, is_one: bool
    ) -> BgpConfig:
        router, other = self._router, port.machine
        is_internal = other.asn == router.asn
        # The two ToRs of a rack reach each other's links through the spines (allowas-in).
        has_partner = router.role == "tor" and self._routers_in_as > 1
        channel = ChannelConfig(
            export_filter=Filter((self._hide_management, Accept()), "to_routers")
        )
        if is_internal:
            channel = replace(channel, import_filter=self._count_hops(), next_hop=NextHopRule.SELF)
        elif has_partner:
            detour = If(PathContains(router.asn), (Set(Attr.PREFERENCE, DETOUR_PREFERENCE),))
            channel = replace(channel, import_filter=Filter((detour, Accept()), "from_spines"))
        return BgpConfig(
            _symbol(other.name if is_one else f"{other.name}-{port.interface.name}"),
            neighbor,
            other.asn,
            router.asn,
            own.ip,
            description=other.name,
            multihop=0,
            rr_client=is_internal,
            allow_local_as=int(has_partner),
            timers=TIMERS,
            ipv4=channel if self._version == 4 else None,
            ipv6=channel if self._version == 6 else None,
            bfd=self._bfd,
            check_link=True,
        )

    def _count_hops(self) -> Filter:
        """Lower LOCAL_PREF at each hop inside an AS.

        There is no IGP and the AS path does not grow, so merged paths could otherwise form loops.
        """
        lowest = max(DEFAULT_LOCAL_PREF - self._routers_in_as, 0) + 1
        steps = (
            If(Compare(Attr.LOCAL_PREF, "=", value), (Set(Attr.LOCAL_PREF, value - 1),))
            for value in range(lowest, DEFAULT_LOCAL_PREF + 1)
        )
        return Filter((*steps, Accept()), "count_hops")


def _symbol(name: str) -> str:
    """Return a name that ``birdc`` takes without quotes, and that no other protocol has."""
    symbol = re.sub(r"[-.:]", "_", name)
    is_taken = re.fullmatch(r"(kernel|direct|device|static|bfd)1", symbol)
    return f"{symbol}_" if is_taken else symbol
