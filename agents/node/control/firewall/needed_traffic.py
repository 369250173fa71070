"""Finds the traffic that a node needs and that its firewall would drop: ``NodeState.blocked``."""

from __future__ import annotations

import re
import shlex
from typing import TYPE_CHECKING, Final, NamedTuple
from weakref import WeakKeyDictionary

from podwire.agents.kubelet.config import KUBELET_PORT
from podwire.agents.node.control.firewall.blanket_drops import listening_ports
from podwire.agents.node.control.firewall.dry_run import FORWARDED, INCOMING, OUTGOING, DryRun, Flow
from podwire.emulator.host.control.wants import one_command
from podwire.emulator.net.addr import IP_MAX, format_ip, ip_version, is_link_local, parse_address
from podwire.emulator.net.stack.packet import IPIP, TCP, UDP
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.net.topology import node_sources

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.agents.node.control.firewall.dry_run import BlockingRule
    from podwire.agents.node.services import Services
    from podwire.agents.pod_network.node_config import NodeConfig, Relay
    from podwire.emulator.host.control.node_state import Blocked, Session
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.stack.kernel import Kernel

# Forwarding is evaluated for this many pairs of a pod and a port, and this many node ports.
MAX_PORTS: Final = 32
_PROTOCOLS: Final = {"tcp": TCP, "udp": UDP, "ipip": IPIP}
_EPHEMERAL: Final = 49152
_BGP_PORT: Final = 179
_BFD_PORT: Final = 3784
# The port that pods are assumed to connect to.
_HTTPS: Final = 443
_PODS: Final = "its pods"
_SERVERS: Final = {"controlplane": ("the API server", "api"), "etcd": ("etcd", "routes")}


class _Need(NamedTuple):
    """Traffic between this node and ``peers``; see ``Blocked`` for the other fields."""

    purpose: str
    affects: str
    protocol: str
    port: int
    # The node's part: "client", "server", "peer" or "tunnel" (either end may start), "translated"
    # (the server of a node port), or "" for forwarded packets.
    role: str
    # Their names, by address.
    peers: Mapping[int, str]
    session: str = ""
    # Those of ``peers`` with which the daemon is configured to talk; None if it may need any.
    used: Collection[int] | None = None

    @property
    def has_data(self) -> bool:
        """Whether the node's own chains see later packets, as those of an established connection.

        Tunnels and BFD never answer at the sender's port, and a node port's packets are forwarded.
        """
        return self.role not in ("tunnel", "translated") and self.port != _BFD_PORT


# Not keyed by the kernel: compiled classes do not support weak references.
_cache: Final[WeakKeyDictionary[Services, dict[int, tuple[object, list[Blocked]]]]] = (
    WeakKeyDictionary()
)


def blocked(
    services: Services,
    kernel: Kernel,
    machines: Mapping[int, str],
    node_ports: Sequence[tuple[str, int]],
    sessions: Sequence[Session],
    version: int = 4,
) -> list[Blocked]:
    """Return the blocked traffic; the result is reused until the kernel or the inputs change.

    ``machines`` are the names of all machines by address.  The traffic is that of pods of one IP
    ``version``, and that of the daemons which they depend on.
    """
    config = services.config
    if config.machine.kind == "router" and kernel.root.netfilter.of(version).made_tables:
        from podwire.agents.node.control.firewall.transit_traffic import blocked_by_router

        return blocked_by_router(config, kernel.root, version)
    if not config.has_kubelet:
        return []
    pods = _pod_ports(kernel, version)
    unused = services.faults.programs.unused
    neighbors = bgp_neighbors(sessions, version)
    key = (kernel.generation, len(machines), tuple(node_ports), pods, unused, neighbors)
    cached = _cache.setdefault(services, {})
    known = cached.get(version)
    if known is None or known[0] != key:
        check = _Check(config, kernel, version)
        for need in _needs(config, kernel, machines, node_ports, version, unused, neighbors):
            check.local(need)
        check.forwarded(pods, [*services.network_ranges, *config.pod_network.pod_cidrs])
        ranges = services.network_ranges or config.pod_network.pod_cidrs
        for relay in config.relays:
            check.served(relay, [ip for ip, _, port in pods if not port], ranges)
        known = cached[version] = (key, list(check.found.values()))
    return known[1]


def bgp_neighbors(sessions: Sequence[Session], version: int) -> dict[int, str]:
    """Return the machines with which BGP sessions are configured, also those that are down."""
    of_bgp = (each for each in sessions if each["protocol"] == "BGP" and each["peer"])
    found = {parse_address(each["address"]): each["peer"] for each in of_bgp}
    return {ip: name for ip, name in found.items() if ip_version(ip) == version}


def _pod_ports(kernel: Kernel, version: int) -> list[tuple[int, str, int]]:
    """Return the address, protocol and port of each pod's servers, and port 0 for each pod."""
    found = []
    for name in kernel.netns_names():
        ns = kernel.netns(name)
        own = () if ns is kernel.root else ns.addrs(version)
        ips = [each.ip for each in own if each.dev != "lo" and not is_link_local(each.ip)]
        for ip in ips[:1]:
            found += [(ip, "tcp", port) for port in (0, *listening_ports(ns, ip))]
    return found[:MAX_PORTS]


def _needs(
    config: NodeConfig,
    kernel: Kernel,
    machines: Mapping[int, str],
    node_ports: Sequence[tuple[str, int]],
    version: int,
    unused: Collection[str],
    neighbors: Mapping[int, str],
) -> Iterator[_Need]:
    """Yield the node's traffic; ``unused`` are the daemons that their pod does not start."""
    network, known = config.pod_network, config.topology.by_name
    others = {
        ip: name
        for ip, name in machines.items()
        if name != config.name and (name not in known or known[name].kind == "node")
    }
    nodes = {ip: name for ip, name in others.items() if ip_version(ip) == 4}
    peers = (
        nodes
        if version == 4
        else {known[n].ip6: n for n in nodes.values() if n in known and known[n].ip6}
    )
    for relay in config.emulated_relays:
        if _is_used(relay, config):
            server = {relay.ip: relay.name}
            yield _Need(*_SERVERS[relay.name], "tcp", relay.port, "client", server)
            if relay.name == "controlplane":
                yield _Need("the kubelet", "kubelet", "tcp", KUBELET_PORT, "server", server)
    for protocol, port in node_ports[:MAX_PORTS]:
        if protocol in _PROTOCOLS:
            callers = peers or {config.gateway if version == 4 else config.machine.gateway6: ""}
            yield _Need("node ports", "node-ports", protocol, port, "translated", callers)
    # A network's first unit spreads its routes.
    spreads_routes = not any(each in unused for each in network.units[:1])
    for each in (each for each in network.traffic() if each.carries_pods or spreads_routes):
        affects = "pods" if each.carries_pods else "routes"
        need = _Need(each.purpose, affects, each.protocol, each.port, "peer", nodes, each.session)
        # Other protocols discover their peers, so that a lack of sessions may be the rule's effect.
        if each.port == _BGP_PORT:
            need = need._replace(peers={**peers, **neighbors}, used=neighbors)
        if neighbors or each.port not in (_BGP_PORT, _BFD_PORT):
            yield need
    used = {
        route.dev
        for route in kernel.root.routes("main", version)
        if not is_link_local(route.dst.network)
    }
    for link in kernel.root.links():
        if link.name in used and link.kind == "vxlan":
            yield _Need(
                f"{network.name}'s VXLAN",
                "pods",
                "udp",
                link.port,
                "tunnel",
                peers if (link.local or 0) > IP_MAX else nodes,
            )
        elif link.name in used and link.kind == "ipip":
            yield _Need("IP in IP", "pods", "ipip", 0, "tunnel", nodes)


def _is_used(relay: Relay, config: NodeConfig) -> bool:
    """Return whether the nodes' daemons connect to a server."""
    is_unused = relay.name == "etcd" and config.pod_network.discovers_nodes
    return relay.name in _SERVERS and not is_unused


class _Check:
    def __init__(self, config: NodeConfig, kernel: Kernel, version: int) -> None:
        self._config = config
        self._version = version
        self._root = kernel.root
        self._runs = {each: DryRun(kernel.root.netfilter.of(each)) for each in (4, version)}
        network = config.pod_network
        patterns = (network.intended_drops, *network.policy_drops.values())
        self._intended = [*filter(None, patterns)]
        self.found: dict[tuple[str, str, int, str, str], Blocked] = {}

    def local(self, need: _Need) -> None:
        """Evaluate each packet that the node sends or receives for a need."""
        version = ip_version(next(iter(need.peers), 0))
        own = self._config.ip if version == 4 else self._config.ip6
        proto, port = _PROTOCOLS[need.protocol], need.port
        nic = "lo" if own in need.peers else self._config.machine.nic.name
        other = _EPHEMERAL if proto == TCP or need.role != "peer" else port
        # After destination NAT, the packets of a node port are forwarded to a pod.
        entry = INCOMING[:1] if need.role == "translated" else INCOMING
        flows = []
        if need.role != "client":
            flows.append(Flow(entry, proto, 0, own, other, port, nic))
            if proto == TCP and need.role != "translated":
                flows.append(Flow(OUTGOING, proto, own, 0, port, other, "", nic, True))
        if need.role in ("client", "peer", "tunnel"):
            flows.append(Flow(OUTGOING, proto, own, 0, other, port, "", nic))
            if proto == TCP:
                flows.append(Flow(INCOMING, proto, 0, own, port, other, nic, "", True))
        for flow, verdict, ips in self._runs[version].session_verdicts(flows, need.peers):
            names = [need.peers[ip] for ip in ips if need.used is None or ip in need.used]
            if names and (need.has_data or not flow.is_data):
                repair = self._undo_for(flow, verdict) or verdict.repair(flow.match)
                self._add(need, flow, verdict, names if len(ips) < len(need.peers) else [], repair)

    def forwarded(self, pods: Sequence[tuple[int, str, int]], ranges: Sequence[Prefix]) -> None:
        """Evaluate connections between the node's pods and a pod on another node."""
        root, run = self._root, self._runs[self._version]
        cidr = next(each for each in ranges if each.version == self._version)
        remote = next(
            (
                route.dst.network + 2
                for route in root.routes("main", self._version)
                if route.gateway is not None and route.dst.network in cidr
            ),
            cidr.broadcast - 1,
        )
        outside = root.route_output(remote)
        for ip, protocol, port in pods:
            inside = root.route_output(ip)
            if inside is None or outside is None or not inside.dev:
                continue
            ends = [(remote, outside.dev, _EPHEMERAL), (ip, inside.dev, port)]
            if not port:
                ends = [(ip, inside.dev, _EPHEMERAL), (remote, outside.dev, _HTTPS)]
            for is_reply in (False, True):
                (src, in_dev, sport), (dst, out_dev, dport) = ends[::-1] if is_reply else ends
                flow = Flow(FORWARDED, TCP, src, dst, sport, dport, in_dev, out_dev, is_reply)
                if (verdict := run.verdict(flow)) is not None:
                    spare = _EPHEMERAL + 1
                    other = flow._replace(sport=spare) if is_reply else flow._replace(dport=spare)
                    found = run.verdict(other)
                    is_general = found is not None and found.text == verdict.text
                    only = 0 if is_general else port or _HTTPS
                    need = _Need("forwarded packets", "forwarding", protocol, only, "", {})
                    repair = self._undo_for(flow, verdict)
                    repair = repair or verdict.repair(f"-s {cidr}", f"-d {cidr}")
                    self._add(need, flow, verdict, [], repair)
                    break

    def served(self, relay: Relay, pods: Sequence[int], ranges: Sequence[Prefix]) -> None:
        """Evaluate new connections to the API server or etcd, if it has this node's address."""
        config, version = self._config, self._version
        own = config.ip if version == 4 else config.ip6
        if own not in relay.ips or not _is_used(relay, config):
            return
        is_api = relay.name == "controlplane"
        clients = dict.fromkeys(pods if is_api else (), _PODS)
        # On a single segment, each other node has its own relay, which this kernel does not see.
        if config.has_routed_control and version == 4:
            nodes = config.topology.of_kind("node")
            clients |= {node.ip: node.name for node in nodes if node.name != config.name}
        used = [each for each in ranges if is_api and each.version == version]
        sources = ",".join((*node_sources(config.topology, version), *map(str, used)))
        need = _Need(_SERVERS[relay.name][0], "clients", "tcp", relay.port, "server", {})
        for ip, name in clients.items():
            route = self._root.route_output(ip)
            flow = Flow(INCOMING, TCP, ip, own, _EPHEMERAL, relay.port, route.dev if route else "")
            if name == _PODS:
                flow = flow._replace(chains=INCOMING[1:], is_translated=True)
            for packet, verdict, _ in self._runs[version].session_verdicts([flow], [ip]):
                if verdict.owner is RuleOwner.USER:
                    exception = f"-s {sources} -d {format_ip(own)} {packet.match}"
                    repair = self._undo_for(packet, verdict) or verdict.repair(exception)
                    self._add(need, packet, verdict, [name], repair)

    def _undo_for(self, flow: Flow, verdict: BlockingRule) -> str:
        """Return the command that takes back the change which blocks a flow; "" if none does."""
        if self._root.kernel.journal is None or verdict.owner is not RuleOwner.USER:
            return ""
        from podwire.agents.node.control.firewall.rule_trials import blocking_change

        change = blocking_change(self._root, flow)
        return "" if change is None else one_command(*map(shlex.join, change["undo"]))

    def _add(
        self, need: _Need, flow: Flow, verdict: BlockingRule, peers: list[str], repair: str
    ) -> None:
        rule = verdict.text
        is_declared = any(re.search(pattern, rule) for pattern in self._intended)
        # kube-proxy rejects the ports of Services without endpoints.
        if verdict.owner is RuleOwner.KUBE_PROXY or (
            verdict.owner is RuleOwner.DAEMON and is_declared
        ):
            return
        direction = "forward" if flow.chains == FORWARDED else "in" if flow.in_dev else "out"
        key = (need.purpose, need.protocol, need.port, direction, repair)
        if (known := self.found.get(key)) is not None:
            known["peers"] = sorted({*known["peers"], *peers}) if known["peers"] and peers else []
            return
        self.found[key] = {
            "purpose": need.purpose,
            "session": need.session or need.purpose,
            "affects": need.affects,
            "protocol": need.protocol,
            "port": need.port,
            "direction": direction,
            "peers": peers,
            "rule": rule,
            "repair": repair,
            "is_data": flow.is_data,
        }
