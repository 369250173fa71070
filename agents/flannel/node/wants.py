"""Reports flanneld's desired kernel state for diagnosis, with its leases as sessions."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from podwire.agents.flannel.core.backend import desired_state
from podwire.agents.flannel.core.config import BackendConfig
from podwire.agents.flannel.core.lease import parse_vxlan_data
from podwire.agents.flannel.node.daemon import PREFIX
from podwire.agents.flannel.node.lease_reasons import etcdctl
from podwire.agents.flannel.settings import FlannelNetworkSettings
from podwire.emulator.host.control.wants import (
    WantedChain,
    WantedDevice,
    WantedRoute,
    WantedVtep,
    Wants,
    restart_command,
    session,
)
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.faults import FLANNELD
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.flannel.core.config import NetworkConfig
    from podwire.agents.flannel.core.lease import Lease
    from podwire.agents.flannel.node.family import Knowledge
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_state import Session, SharedSettings


def flannel_wants(families: Sequence[Knowledge], now: float, config: NodeConfig) -> Wants:
    """Declare the state for the leases that flanneld knows; ``now`` is on its monotonic clock."""
    parts, first = [_family_wants(known) for known in families], families[0]
    return Wants(
        FLANNELD,
        restart_command(FLANNELD),
        [each for part in parts for each in part.devices],
        [each for part in parts for each in part.routes],
        [each for part in parts for each in part.vteps],
        chains=[each for known in families for each in _chains(known)],
        sessions=[_session(lease, now) for lease in (first.lease, *first.others)],
        shared=_shared(first.network, config, has_tunnels=any(part.vteps for part in parts)),
    )


def _shared(network: NetworkConfig, config: NodeConfig, *, has_tunnels: bool) -> SharedSettings:
    """Return the settings on which the nodes must agree to reach each other's pods."""
    backend, first = network.backend, config.pod_network
    assert isinstance(first, FlannelNetworkSettings)
    values = {"Network": str(network.network), "Backend.Type": backend.type}
    if has_tunnels:
        values |= {"Backend.VNI": str(backend.vni), "Backend.Port": str(backend.vxlan_port)}
    expected = BackendConfig(first.backend, version=backend.version)
    put = "put", f"{PREFIX}/config", json.dumps(first.configuration)
    is_edited = backend != expected or network.network not in first.pod_cidrs
    repair = []
    if config.system_pods:
        installed = first.system_pod()
        assert installed is not None, "flannel has a DaemonSet"
        repair = [installed.restart()]
    elif is_edited:
        restart = ["podwire", "exec", config.name, "--", *restart_command(FLANNELD).split()]
        repair = [etcdctl(config, *put), restart]
    return {"daemon": FLANNELD, "values": values, "repair": repair}


def _family_wants(known: Knowledge) -> Wants:
    network, own = known.network, known.lease
    state, _ = desired_state(
        network.backend, known.iface, own.subnet, known.others, network.network
    )
    routes = []
    for lease in known.others:
        via, peer = state.routes.get(lease.subnet), lease.attrs.public_ip
        if via is not None:
            routes.append(
                WantedRoute(Route(lease.subnet, via.dev, via.via, onlink=via.onlink), peer)
            )
        elif lease.subnet.network in network.network:
            route = Route(lease.subnet, gateway=peer)
            routes.append(WantedRoute(route, peer, problem=_why_ignored(known, lease)))
    devices, vteps = [], []
    if (link := state.link) is not None:
        mac = parse_vxlan_data(own.attrs.backend_data).vtep_mac
        addresses = [Prefix.single(own.subnet.network)]
        devices = [WantedDevice(link.name, link.mtu, mac, addresses, vxlan=(link.vni, link.port))]
        vteps = [WantedVtep(link.name, ip, mac, state.fdb[mac]) for ip, mac in state.neighs.items()]
    return Wants(FLANNELD, "", devices, routes, vteps)


def _why_ignored(known: Knowledge, lease: Lease) -> str:
    backend, theirs = known.network.backend.type, lease.attrs.backend_type
    if theirs != backend:
        return f"its lease is for the backend {theirs or 'none'}, not {backend}"
    if backend == "host-gw" and lease.attrs.public_ip not in known.iface.link:
        address = format_ip(lease.attrs.public_ip)
        return f"host-gw cannot cross a router, and {address} is outside {known.iface.link}"
    return "its lease is invalid"


def _chains(known: Knowledge) -> Iterator[WantedChain]:
    version = known.network.network.version
    for rules in known.rules:
        if rules.chain:
            yield WantedChain(rules.table, rules.chain, len(rules.rules), version=version)
        for chain, text in rules.jumps:
            yield WantedChain(rules.table, chain, texts=[text], version=version)


def _session(lease: Lease, now: float) -> Session:
    # Only a node's own lease has a known expiry.
    timer = ("", 0.0) if lease.expires_at is None else ("subnet lease", lease.expires_at - now)
    address = format_ip(lease.attrs.public_ip)
    return session(FLANNELD, "lease", address, f"holds {lease.subnet}", up=True, timer=timer)
