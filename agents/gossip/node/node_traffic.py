"""Programs the routes to other nodes' own addresses, which ``core.node_routes`` has chosen.

They cannot be in the main table, because gossip's probes and the tunnels' packets have the same
destinations, and must use the direct link.  So iptables marks those, and rules choose the table::

    32000: to NODES fwmark DIRECT lookup main                 gossip and the tunnels
    32001: to NODES lookup main suppress_prefixlength 31      other programs' host routes
    32002: to NODES fwmark RELAYED iif TUNNEL lookup 7947     packets of other nodes
    32003: to NODES lookup 7946                               this node and its pods

A relay also tunnels the last hop, so that a reply arrives where strict ``rp_filter`` expects it.
Like the pods' packets, relayed ones are exempt from conntrack, and so from NAT.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.node.dataplane import DIRECT_MARK, PROTOCOL
from podwire.agents.gossip.settings import GOSSIP
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.wants import (
    FORWARDING_OF,
    NODE_ADDRESSES,
    WantedChain,
    WantedRoute,
    WantedRule,
    Wants,
    restart_command,
)
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.devices.tunnel import Ipip
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.ip.rules import Rule

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.gossip.core.node_routes import NodeHops
    from podwire.agents.gossip.core.routing import NodeIps
    from podwire.agents.gossip.node.dataplane import Tunnel
    from podwire.agents.gossip.settings import GossipNetworkSettings
    from podwire.agents.pod_network import Machine

OWN_TABLE: Final = "7946"
RELAY_TABLE: Final = "7947"
# After the rules that are added without a preference, and before that of the main table.
FIRST_PREFERENCE: Final = 32000
# Neither kube-proxy nor the CNI plugin portmap uses these bits of the mark, or ``DIRECT_MARK``.
RELAYED_MARK: Final = 0x800
SOURCE_MARK: Final = 0x1000
# The bit by which kube-proxy requests masquerading.
KUBE_PROXY_MARK: Final = 0x4000
DIRECT_CHAIN: Final = "GOSSIP-DIRECT"
RELAY_CHAIN: Final = "GOSSIP-NODE-RELAY"
SOURCE_CHAIN: Final = "GOSSIP-NODE-SOURCE"
LOOSE_RP_FILTER: Final = 2


class _Chain(NamedTuple):
    """A chain with its rules, and the ``match`` of the jump to it from the built-in ``hook``."""

    table: str
    hook: str
    match: str
    name: str
    rules: tuple[str, ...]

    @property
    def jump(self) -> str:
        return f"{self.match} -j {self.name}"


class _Setup(NamedTuple):
    """All that the routes need; it changes only with the range of the nodes' addresses."""

    rules: tuple[Rule, ...] = ()
    chains: tuple[_Chain, ...] = ()
    sysctls: tuple[tuple[str, int], ...] = ()


class NodeTraffic:
    """The routes, rules and chains for the nodes' addresses of one IP version."""

    def __init__(
        self, version: int, tunnel: Tunnel, network: GossipNetworkSettings, machine: Machine
    ) -> None:
        self._version = version
        self.tunnel = tunnel
        self._network = network
        self._config = config = machine.config
        self._linux = machine.kernel.root
        self._netfilter = self._linux.netfilter.of(version)
        self._own_ip = config.ip if version == 4 else config.ip6
        self._setup = _Setup()
        # Each route, and the IPv4 address of the node that it leads to.
        self._routes: dict[Route, int] = {}
        # The values to restore when the setup is removed.
        self._sysctls_before: dict[str, int] = {}

    def update(self, hops: NodeHops, nodes: Mapping[str, NodeIps]) -> None:
        """Install the routes for these hops; without any, remove everything."""
        addresses = {
            name: address
            for name, node in nodes.items()
            if (address := node.ip if self._version == 4 else node.ip6)
        }
        routes = {
            self._route(addresses[name], nodes[hop].ip, table): nodes[name].ip
            for table, next_hops in ((OWN_TABLE, hops.own), (RELAY_TABLE, hops.relayed))
            for name, hop in next_hops.items()
            if name in addresses
        }
        setup = self._setup_for(self._range_of([*addresses.values()])) if routes else _Setup()
        if setup != self._setup:
            self._remove_setup()
            self._setup = setup
            self._install_setup()
        before, self._routes = self._routes, routes
        for route in (each for each in before if each not in routes):
            self._linux.route_notes.pop(route.dst, None)
            with contextlib.suppress(UsageError):
                self._linux.route_del(route)
        self._install_routes([each for each in routes if each not in before])
        for name, hop in hops.relayed.items():
            if name in addresses:
                note = f"address of {name}" + (f", through {hop}" if hop != name else "")
                self._linux.route_notes[Prefix.single(addresses[name])] = note

    def repair(self) -> None:
        """Restore what an administrator has removed."""
        self._install_setup()
        self.restore_routes()

    def restore_routes(self) -> None:
        """Restore the routes, which the kernel deletes when the tunnel goes down."""
        self._install_routes([*self._routes])

    def wants(self) -> Wants:
        """Return what is installed."""
        version, chains = self._version, []
        for chain in self._setup.chains:
            chains += [
                WantedChain(chain.table, chain.hook, texts=[f"-j {chain.name}"], version=version),
                WantedChain(chain.table, chain.name, len(chain.rules), version=version),
            ]
        return Wants(
            GOSSIP,
            restart_command(GOSSIP),
            sysctls=self._setup.sysctls,
            chains=chains,
            policy_routes=[WantedRoute(route, peer) for route, peer in self._routes.items()],
            rules=[WantedRule(rule, version) for rule in self._setup.rules],
            affects=NODE_ADDRESSES,
        )

    # -- what is wanted ----------------------------------------------------------------------------

    def _route(self, address: int, hop: int, table: str) -> Route:
        return Route(
            Prefix.single(address),
            self.tunnel.name,
            self.tunnel.next_hop(hop),
            src=self._own_ip,
            protocol=PROTOCOL,
            onlink=True,
            table=table,
        )

    def _range_of(self, addresses: Sequence[int]) -> Prefix:
        """Return this node's subnet, widened until it contains all these addresses."""
        subnet = self._config.network if self._version == 4 else self._config.network6
        found = subnet or Prefix.single(self._own_ip)
        for address in (self._own_ip, *addresses):
            while address not in found:
                found = Prefix.of(found.network, found.length - 1)
        return found

    def _setup_for(self, nodes: Prefix) -> _Setup:
        device, first = self.tunnel.name, FIRST_PREFERENCE
        direct = Rule(first, dst=nodes, mark=DIRECT_MARK, mask=DIRECT_MARK, table="main")
        mark = RELAYED_MARK
        rules = (
            # Gossip and the tunnels use only IPv4.
            *((direct,) if self._version == 4 else ()),
            Rule(first + 1, dst=nodes, table="main", suppress_prefixlength=nodes.width - 1),
            Rule(first + 2, dst=nodes, mark=mark, mask=mark, iif=device, table=RELAY_TABLE),
            Rule(first + 3, dst=nodes, table=OWN_TABLE),
        )
        return _Setup(rules, tuple(self._chains(nodes)), tuple(self._sysctls()))

    def _chains(self, nodes: Prefix) -> Iterator[_Chain]:
        device = self.tunnel.name
        if self._version == 4:
            marks = (f"{match} {_set_mark(DIRECT_MARK)}" for match in self._direct_matches())
            yield _Chain("mangle", "OUTPUT", f"-d {nodes}", DIRECT_CHAIN, tuple(marks))
        # The range of the nodes can be so wide that it contains that of the pods.
        pod_ranges = [each for each in self._network.pod_cidrs if each.version == self._version]
        skip_pods = [f"-d {each} -j RETURN" for each in pod_ranges if each.overlaps(nodes)]
        own = "-m addrtype --dst-type LOCAL -j RETURN"
        relay = (*skip_pods, own, _set_mark(RELAYED_MARK), "-j NOTRACK")
        yield _Chain("raw", "PREROUTING", f"-d {nodes} -i {device}", RELAY_CHAIN, relay)
        # MASQUERADE would take the tunnel's address, and not the one that a neighbor sees.  So
        # these chains take over what kube-proxy and the pod network would masquerade.
        leaving = f"-d {nodes} -o {device}"
        swap = f"-j MARK --set-xmark {SOURCE_MARK:#x}/{SOURCE_MARK | KUBE_PROXY_MARK:#x}"
        take_over = (*skip_pods, f"{_has_mark(KUBE_PROXY_MARK)} {swap}")
        yield _Chain("mangle", "POSTROUTING", leaving, SOURCE_CHAIN, take_over)
        sources = (_has_mark(SOURCE_MARK), *(f"-s {each}" for each in pod_ranges))
        snat = (f"{each} -j SNAT --to-source {format_ip(self._own_ip)}" for each in sources)
        yield _Chain("nat", "POSTROUTING", leaving, SOURCE_CHAIN, (*skip_pods, *snat))

    def _direct_matches(self) -> Iterator[str]:
        yield f"-p udp --sport {PORT}"
        yield f"-p tcp --sport {PORT}"
        yield f"-p tcp --dport {PORT}"
        if 4 in self._network.ip_families:
            yield "-p 4"
        if 6 in self._network.ip_families:
            yield f"-p udp --dport {self._network.ports.vxlan}"

    def _sysctls(self) -> Iterator[tuple[str, int]]:
        if self._version != 4:
            return
        if 4 not in self._network.ip_families:
            yield FORWARDING_OF[4]
        # The reverse path of a relayed packet is in the relay's table.
        yield f"net.ipv4.conf.{self.tunnel.name}.src_valid_mark", 1
        if self._network.settings.reroutes_node_traffic:
            # The probes and ARP requests of a link that recovers arrive beside the detour.
            for nic in self._config.machine.interfaces:
                yield f"net.ipv4.conf.{nic.name}.rp_filter", LOOSE_RP_FILTER

    # -- the kernel --------------------------------------------------------------------------------

    def _install_routes(self, routes: Sequence[Route]) -> None:
        for route in routes:
            # If the tunnel is down or deleted, the route follows when it is up again.
            with contextlib.suppress(UsageError):
                self._linux.route_replace(route)

    def _install_setup(self) -> None:
        linux = self._linux
        # Without the mark, the tunnel would refuse a far end that has a route into the tunnel.
        if isinstance(device := linux.devices.get(self.tunnel.name), Ipip):
            device.fwmark = DIRECT_MARK if self._setup.rules else 0
        for name, value in self._setup.sysctls:
            if (before := linux.sysctl.read(name, linux.devices)) is not None:
                self._sysctls_before.setdefault(name, before)
                linux.sysctl[name] = value
        for chain in self._setup.chains:
            lines = [f":{chain.name} - [0:0]", *(f"-A {chain.name} {e}" for e in chain.rules)]
            if not self._position(chain, f"-j {chain.name}"):
                # The first rule that translates a source decides.
                position = self._position(chain, "-j MASQUERADE")
                where = f"-I {chain.hook} {position}" if position else f"-A {chain.hook}"
                lines.append(f"{where} {chain.jump}")
            self._restore(chain.table, *lines)
        for rule in self._setup.rules:
            if rule not in (policy := linux.routing_policy(self._version)).rules:
                policy.add(rule)

    def _remove_setup(self) -> None:
        linux = self._linux
        for rule in self._setup.rules:
            if rule in (policy := linux.routing_policy(self._version)).rules:
                policy.delete(rule)
        for chain in self._setup.chains:
            # An administrator may have removed either, or may use the chain.
            with contextlib.suppress(UsageError):
                self._restore(chain.table, f"-D {chain.hook} {chain.jump}")
            with contextlib.suppress(UsageError):
                self._restore(chain.table, f"-F {chain.name}", f"-X {chain.name}")
        for name, value in self._setup.sysctls:
            before = self._sysctls_before.pop(name, None)
            if before is not None and linux.sysctl.read(name, linux.devices) == value:
                linux.sysctl[name] = before

    def _position(self, chain: _Chain, text: str) -> int:
        """Return the number of the first rule with this text in a chain's hook, or 0."""
        table = self._netfilter.tables.get(chain.table)
        rules = () if table is None else table.chains[chain.hook].rules
        return next((n for n, rule in enumerate(rules, 1) if text in rule.spec.save()), 0)

    def _restore(self, table: str, *lines: str) -> None:
        self._netfilter.restore("\n".join((f"*{table}", *lines, "COMMIT\n")))


def _has_mark(mark: int) -> str:
    return f"-m mark --mark {mark:#x}/{mark:#x}"


def _set_mark(mark: int) -> str:
    return f"-j MARK --set-xmark {mark:#x}/{mark:#x}"
