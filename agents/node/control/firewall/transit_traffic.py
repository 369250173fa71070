"""Finds the traffic that a router's firewall would drop: ``NodeState.blocked`` of a router."""

from __future__ import annotations

from itertools import permutations
from typing import TYPE_CHECKING, Final

from podwire.agents.node.control.firewall.dry_run import FORWARDED, INCOMING, OUTGOING, DryRun, Flow
from podwire.emulator.net.addr import ip_version
from podwire.emulator.net.rule_text import REPLIES
from podwire.emulator.net.stack.packet import IPIP, TCP, UDP
from podwire.emulator.net.wire import sleeve, vxlan

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_state import Blocked
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.topology import Interface

# Forwarding is evaluated between one host of each of this many links.
MAX_LINKS: Final = 12
_BGP_PORT: Final = 179
_EPHEMERAL: Final = 49152
# No rule is likely to name this port, so what blocks it blocks connections in general.
_ANY_PORT: Final = 47811
_NAMES: Final = {TCP: "tcp", UDP: "udp", IPIP: "ipip"}
_TRANSIT: Final = (
    ("forwarded packets", TCP, 0),
    *(("VXLAN", UDP, port) for port in sorted(vxlan.PORTS)),
    ("IP in IP", IPIP, 0),
    ("the sleeve tunnel", UDP, sleeve.PORT),
)


def blocked_by_router(config: NodeConfig, ns: NetNs, version: int = 4) -> list[Blocked]:
    """Evaluate the router's BGP sessions, and the packets between hosts that it forwards."""
    run = DryRun(ns.netfilter.of(version))
    found: dict[tuple[str, int, str], Blocked] = {}
    general = set()
    subnets = ",".join(map(str, _own_subnets(config, version)))
    # With multipath routes, a router can get a reply whose request its conntrack has not seen.
    own_traffic = [f"-s {subnets}", f"-d {subnets}"]
    for purpose, port, peer, flow in (
        *_sessions(config, ns, version),
        *_transit(config, ns, version),
    ):
        verdict = run.verdict(flow)
        # A firewall can let a session open, and then drop its data.
        if is_data := verdict is None and bool(peer):
            verdict = run.verdict(flow._replace(is_data=True))
        if verdict is None or (flow.proto != TCP and verdict.text in general):
            continue
        if not peer and flow.proto == TCP:
            general.add(verdict.text)
        matches = [flow.match] if peer or flow.proto != TCP else own_traffic
        entry = found.setdefault(
            (purpose, port, verdict.text),
            {
                "purpose": purpose,
                "session": purpose if peer else "",
                "affects": "routes" if peer else "transit",
                "protocol": _NAMES[flow.proto],
                "port": port,
                "direction": ("in" if flow.in_dev else "out") if peer else "forward",
                "peers": [],
                "rule": verdict.text,
                "repair": verdict.repair(*matches, REPLIES),
            },
        )
        entry["is_data"] = is_data and entry.get("is_data", True)
        if peer and peer not in entry["peers"]:
            entry["peers"].append(peer)
    return [*found.values()]


def _own_subnets(config: NodeConfig, version: int) -> list[Prefix]:
    """Return the ranges of the pods, the nodes and the clients."""
    subnets = list(config.pod_network.pod_cidrs)
    for host in config.topology.of_kind("client", "node"):
        subnets += [address.subnet for address in host.nic.addresses]
    return [subnet for subnet in dict.fromkeys(subnets) if subnet.version == version]


def _address(nic: Interface, version: int) -> int:
    return next(each.ip for each in nic.addresses if ip_version(each.ip) == version)


def _sessions(config: NodeConfig, ns: NetNs, version: int) -> Iterator[tuple[str, int, str, Flow]]:
    for nic in config.machine.interfaces if config.machine.speaks_bgp else ():
        name = nic.name
        for port in config.topology.ports[nic.segment] if name in ns.devices else ():
            peer = port.machine
            if peer.name == config.name or not peer.speaks_bgp:
                continue
            own, ip = _address(nic, version), _address(port.interface, version)
            for ours, theirs, is_ours in (
                (_BGP_PORT, _EPHEMERAL, False),
                (_EPHEMERAL, _BGP_PORT, True),
            ):
                incoming = Flow(INCOMING, TCP, ip, own, theirs, ours, name, "", is_ours)
                outgoing = Flow(OUTGOING, TCP, own, ip, ours, theirs, "", name, not is_ours)
                yield from (("BGP", _BGP_PORT, peer.name, each) for each in (incoming, outgoing))


def _transit(config: NodeConfig, ns: NetNs, version: int) -> Iterator[tuple[str, int, str, Flow]]:
    hosts = {each.nic.segment: each for each in config.topology.of_kind("client", "node")}
    routed = [
        (host, route.dev)
        for host in hosts.values()
        if (route := ns.route_output(_address(host.nic, version))) is not None and route.dev
    ]
    # The hosts on the router's own links come first.
    own = {nic.segment for nic in config.machine.interfaces}
    routed.sort(key=lambda each: each[0].nic.segment not in own)
    for (source, in_dev), (target, out_dev) in permutations(routed[:MAX_LINKS], 2):
        # Only nodes have tunnels.
        kinds = _TRANSIT if source.kind == target.kind == "node" else _TRANSIT[:1]
        for purpose, proto, port in kinds if in_dev != out_dev else ():
            ports = _EPHEMERAL, port or _ANY_PORT
            ends = _address(source.nic, version), _address(target.nic, version)
            flow = Flow(FORWARDED, proto, *ends, *ports, in_dev, out_dev)
            yield purpose, port, "", flow
