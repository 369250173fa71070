"""What felix and bird want in the kernel, and bird's sessions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.bird.core.net import Afi, Net
from podwire.agents.bird.core.snapshot import peer_state
from podwire.agents.bird.netlink import namespace_route
from podwire.agents.calico.felix.core.model import INTERFACE_PREFIX, VXLAN_DEVICE
from podwire.agents.calico.felix.core.tables import appended_lines
from podwire.agents.calico.resources.kinds import resource_key
from podwire.emulator.host.control.wants import (
    FORWARDING,
    WantedChain,
    WantedDevice,
    WantedRoute,
    WantedVtep,
    Wants,
    restart_command,
    session,
)
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.faults import BIRD, FELIX
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Mapping

    from podwire.agents.bird.core.machine.kernel import KernelProtocol
    from podwire.agents.bird.core.session.peer import Peer
    from podwire.agents.bird.ctl.core.show_daemon import BfdRow
    from podwire.agents.calico.felix.core.apply import Programmed
    from podwire.agents.calico.felix.core.chains import TableRules
    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.host.control.node_state import Session


def felix_wants(programmed: Programmed, present: Container[str]) -> Wants:
    """Declare what felix last computed.

    Of the pods' devices only the ``present`` ones count: the CNI plugin creates them after their
    endpoints, and deletes them before.
    """
    network, peers = programmed.network, programmed.peers
    devices = [
        WantedDevice(each.name, each.mtu, each.mac, [(each.address, 32)] if each.address else ())
        for each in network.tunnels
    ]
    routes, sysctls = [], [FORWARDING]
    for route in programmed.routes.values():
        if not route.dev.startswith(INTERFACE_PREFIX):
            gateway = route.gateway or 0
            routes.append(WantedRoute(route, peers[gateway].node if gateway in peers else gateway))
        elif route.dev in present:
            routes.append(WantedRoute(route, pod=route.dst.network))
            devices.append(WantedDevice(route.dev, pod=route.dst.network))
            # Without it, the pod cannot resolve its gateway.
            sysctls.append((f"net.ipv4.conf.{route.dev}.proxy_arp", 1))
    vteps = [WantedVtep(VXLAN_DEVICE, *peer) for peer in peers.values()]
    chains = [*_chains(programmed.tables)]
    return Wants(FELIX, restart_command(FELIX), devices, routes, vteps, sysctls, chains)


def _chains(tables: Mapping[str, TableRules]) -> Iterator[WantedChain]:
    for table, rules in tables.items():
        for chain in rules.inserts:
            yield WantedChain(table, chain.name, texts=chain.hashes())
        for chain in rules.appends:
            yield WantedChain(table, chain.name, texts=appended_lines(chain)[1])
        for chain in rules.chains:
            yield WantedChain(table, chain.name, len(chain.rules))


def bird_wants(kernel: KernelProtocol | None, sessions: list[Session]) -> Wants:
    """Declare the routes that bird has exported to the kernel, and those that it rejected."""
    routes = []
    if kernel is not None:
        installed = map(namespace_route, kernel.installed.values())
        routes = [WantedRoute(route, route.gateway or 0) for route in installed]
        for key, error in kernel.rejected.items():
            net = Net.from_key(Afi.IPV4, key)
            routes.append(WantedRoute(Route(Prefix(net.network, net.length)), problem=error))
    return Wants(BIRD, restart_command(BIRD), routes=routes, sessions=sessions)


def bird_sessions(peers: Iterable[Peer], bfd: Iterable[BfdRow], now: float) -> list[Session]:
    """Return the BGP sessions that the configuration enables, and the BFD sessions."""
    found: list[Session] = [
        {**_bgp_session(peer, now), "local_as": config.local_as, "is_reflector": config.rr_client}
        for peer in peers
        if not (config := peer.config).disabled
    ]
    found += [session(BIRD, "BFD", row.neighbor, row.state, up=row.state == "Up") for row in bfd]
    return found


def name_peers(sessions: Iterable[Session], config: NodeConfig, items: Mapping[str, Any]) -> None:
    """Name the peers of failed sessions by Calico's Nodes, whose addresses may be wrong."""
    down = {each["address"]: each for each in sessions if not each["up"]}
    for node in config.nodes if down else ():
        name = node.name if config.kubernetes_name == config.name else node.ip
        item = items.get(resource_key("Node", name))
        if item is not None and isinstance(item.value, dict):
            bgp = (item.value.get("spec") or {}).get("bgp") or {}
            address = str(bgp.get("ipv4Address", "")).partition("/")[0]
            if address in down and address != node.ip:
                down[address]["peer"] = node.name


def _bgp_session(peer: Peer, now: float) -> Session:
    address, state = format_ip(peer.config.neighbor), peer_state(peer)
    connection = peer.session
    if connection is None:
        error = "".join(peer.last_error) if peer.enabled else "disabled with birdc"
        timer = _next_timer(peer, now)
        return session(BIRD, "BGP", address, state, up=False, error=error, timer=timer)
    hold_at, negotiated = connection.timers.hold_at, connection.negotiated
    if hold_at is None or negotiated is None:
        return session(BIRD, "BGP", address, state, up=True)
    # Each message restarts the hold timer.
    timer = ("BGP hold timer", hold_at - now)
    silent_s = negotiated.hold_s - timer[1]
    return session(BIRD, "BGP", address, state, up=True, timer=timer, silent_for_s=silent_s)


def _next_timer(peer: Peer, now: float) -> tuple[str, float]:
    """The most significant timer of a session that is down."""
    timers = [
        ("BGP graceful restart timer", peer.exchange.neighbor_restart.until),
        ("BGP error wait", peer.error_wait.until),
    ]
    for connection in (peer.connections.outgoing, peer.connections.incoming):
        if connection is not None:
            timers += [
                ("BGP connect delay", connection.timers.delay_at),
                ("BGP connect retry timer", connection.timers.retry_at),
                ("BGP hold timer", connection.timers.hold_at),
            ]
    return next(((name, at - now) for name, at in timers if at is not None), ("", 0.0))
