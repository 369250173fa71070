"""Collects what a node's daemons want and know, for ``NodeState``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.notices import API_SERVER, ETCD
from podwire.emulator.host.control.wants import WantedDevice, Wants, session
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.faults import BIRD, KUBELET
from podwire.emulator.net.stack.ip.fib import RouteType

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import (
        BalancerSettings,
        ControlServer,
        ProxyState,
        Session,
        Tunnel,
    )
    from podwire.emulator.net.stack.netns import NetNs

# Of each protocol, a brief state has at most this many sessions that are up and quiet.
MAX_BRIEF_SESSIONS: Final = 32
# A peer that is up has missed a keepalive when it has been silent for this part of its timer.
_OVERDUE: Final = 0.4


def all_wants(services: Services) -> list[Wants]:
    """Return the declarations of the machine itself, its pod network and kube-proxy."""
    nic = WantedDevice(services.config.machine.nic.name)
    found = [Wants("node", devices=[nic], sessions=_server_sessions(services))]
    if services.pods is not None:
        found += services.pods.wants()
    if services.router is not None:
        found.append(services.router.wants(BIRD))
    found += [proxier.wants() for proxier in services.proxiers.values()]
    if services.bgp_speaker is not None:
        found.append(services.bgp_speaker.wants())
    return found


def _server_sessions(services: Services) -> list[Session]:
    config, now = services.config, asyncio.get_running_loop().time()
    servers = {}
    if config.has_kubelet and config.runs_kubernetes:
        servers["controlplane"] = (KUBELET, "API", API_SERVER)
    if config.has_kubelet and not config.pod_network.discovers_nodes:
        servers["etcd"] = (next(iter(config.pod_network.units), "node"), "etcd", ETCD)
    found = []
    for relay in config.relays:
        if relay.name in servers:
            daemon, protocol, name = servers.pop(relay.name)
            outage = services.notices.outage(name)
            since, error = outage or (now, "")
            found.append(
                session(
                    daemon,
                    protocol,
                    format_ip(relay.ip),
                    "unreachable" if outage else "connected",
                    up=outage is None,
                    peer=relay.name,
                    error=error,
                    silent_for_s=now - since,
                )
            )
    return found


def emulated_servers(services: Services) -> list[ControlServer]:
    """Return the servers with which the daemons have a session over the emulated network."""
    used = {each["peer"] for each in _server_sessions(services)}
    return [
        {"name": relay.name, "address": format_ip(relay.ip), "port": relay.port}
        for relay in services.config.emulated_relays
        if relay.name in used
    ]


def sessions_of(services: Services, wants: Sequence[Wants]) -> list[Session]:
    """Return the sessions of the daemons that run, with the names of their peers.

    A session that is down is omitted if the topology has no link for it.
    """
    stopped = {name for name, unit in services.units.items() if unit.gate.is_dead}
    declared = (each for one in wants for each in one.sessions if "membership" not in each)
    found = [each for each in declared if each["daemon"] not in stopped]
    for each in found:
        each["peer"] = each["peer"] or services.links.name_of(parse_address(each["address"]))
    topology, own = services.config.topology, services.config.name
    return [each for each in found if each["up"] or topology.has_two_way_link(own, each["peer"])]


def count_sessions(sessions: Sequence[Session]) -> dict[str, list[int]]:
    """Return the numbers of sessions that are up and of all sessions, by protocol."""
    counts: dict[str, list[int]] = {}
    for each in sessions:
        count = counts.setdefault(each["protocol"], [0, 0])
        count[0] += each["up"]
        count[1] += 1
    return counts


def is_overdue(session: Session) -> bool:
    """Return whether a peer has missed a keepalive."""
    silent_s = session["silent_for_s"]
    return silent_s > _OVERDUE * (silent_s + session["expires_in_s"])


def notable_sessions(sessions: Sequence[Session]) -> list[Session]:
    """Leave out the healthy sessions beyond ``MAX_BRIEF_SESSIONS``."""
    healthy: dict[str, int] = {}
    kept = []
    for each in sessions:
        if each["up"] and not is_overdue(each):
            count = healthy[each["protocol"]] = healthy.get(each["protocol"], 0) + 1
            if count > MAX_BRIEF_SESSIONS:
                continue
        kept.append(each)
    return kept


def tunnels_of(ns: NetNs, wants: Sequence[Wants], name_of: Callable[[int], str]) -> list[Tunnel]:
    """Group the nodes to which daemons want routes by device."""
    peers: dict[str, dict[str, None]] = {}
    for one in wants:
        for route, peer, _, problem in one.routes:
            if peer and not problem and (name := name_of(peer)):
                peers.setdefault(route.dev, {})[name] = None
    found = [tunnel for one in wants for tunnel in one.tunnels]
    for device, names in peers.items():
        if device in ns.devices:
            link = ns.link(device)
            kind = link.kind if link.kind in ("vxlan", "ipip") else "direct"
            found.append({"kind": kind, "device": device, "port": link.port, "peers": [*names]})
    return found


def subnets_of(ns: NetNs, services: Services) -> list[str]:
    """Return the ranges of the node's pods; see ``NodeNetwork.pod_subnets``."""
    declared = () if services.pods is None else services.pods.pod_subnets()
    if declared is not None:
        return [*declared]
    subnets = (
        str(route.dst)
        for pods in services.faults.pod_ranges
        for route in ns.layer(pods.network).main
        if route.type is RouteType.BLACKHOLE and route.dst.network in pods
    )
    return [*dict.fromkeys(subnets)]


def proxy_state(services: Services, *, brief: bool) -> ProxyState:
    """Return what kube-proxy last programmed."""
    proxiers = [*services.proxiers.values()]
    return {
        "mode": proxiers[0].mode if proxiers else "",
        "version": max(services.applied.rules.reached, 0),
        "ports": [] if brief else [port for proxier in proxiers for port in proxier.ports()],
    }


def balancer_settings(services: Services) -> BalancerSettings:
    """Return what announcements depend on, apart from the API's objects."""
    config = services.config
    return {
        "pools": [str(each) for each in (config.balancer_pool, config.balancer_pool6) if each],
        "mode": config.balancer_mode,
        "is_delegated": services.pods is not None and services.pods.peers_with_routers,
    }
