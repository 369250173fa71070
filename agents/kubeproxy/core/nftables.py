"""kube-proxy's table of nftables; pure.

Names, rules and their order follow kubernetes, pkg/proxy/nftables/proxier.go of 1.34.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, overload

from podwire.agents.kubeproxy.core.names import name_hash
from podwire.agents.kubeproxy.core.ruleset import MASQUERADE_MARK, NodePort
from podwire.emulator.net.addr import Prefix, ip_version, parse_address, split_host_port
from podwire.emulator.net.stack.hooks import Hook
from podwire.emulator.net.stack.netfilter.matches.sctp import SCTP
from podwire.emulator.net.stack.netfilter.nftables.ruleset import DSTNAT, FILTER, SRCNAT
from podwire.emulator.net.stack.netfilter.nftables.statements import (
    Address,
    AddressInSet,
    Balance,
    ChangeMark,
    Dnat,
    DropIt,
    Go,
    LacksMark,
    LocalAddress,
    Lookup,
    Masquerade,
    NewConnection,
    Reject,
    RememberSource,
    Return,
    Rule,
)
from podwire.emulator.net.stack.netfilter.nftables.tables import (
    AddressSet,
    Base,
    Chain,
    Element,
    Key,
    Table,
    VerdictMap,
)
from podwire.emulator.net.stack.packet import TCP, UDP

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import ServicePort
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig
    from podwire.agents.kubeproxy.core.topology import Choice
    from podwire.emulator.net.stack.netfilter.nftables.statements import Statement

TABLE: Final = "kube-proxy"
CLUSTER_IPS, NODE_PORT_IPS = "cluster-ips", "nodeport-ips"
SERVICE_IPS, SERVICE_NODE_PORTS = "service-ips", "service-nodeports"
NO_ENDPOINT_SERVICES, NO_ENDPOINT_NODE_PORTS = "no-endpoint-services", "no-endpoint-nodeports"
FIREWALL_IPS: Final = "firewall-ips"
SERVICES, MASQUERADING, MARK = "services", "masquerading", "mark-for-masquerade"
REJECT, FIREWALL_CHECK = "reject-chain", "firewall-check"
CLUSTER_IPS_CHECK: Final = "cluster-ips-check"
SERVICE_CHECK, NODE_PORT_CHECK = "service-endpoints-check", "nodeport-endpoints-check"
# The longest name without its prefix, such as ``endpoint-``.
MAX_NAME: Final = 240

PROTOCOLS: Final = {"tcp": TCP, "udp": UDP, "sctp": SCTP}
_BITS: Final = int(MASQUERADE_MARK, 16)
_MASQUERADE: Final = Go(MARK, returns=True)


def chain_name(service: ServicePort, endpoint: str = "") -> str:
    """What follows the prefix in names of a service port's chains, or of an endpoint's."""
    key = service.key
    text = f"{key.namespace}/{key.service}/{service.protocol}/{key.port}"
    if endpoint:
        ip, port = split_host_port(endpoint)
        text += f"__{ip.replace(':', '.')}/{port}"
    name = f"{name_hash(text)[:8]}-{text}"
    return name if len(name) <= MAX_NAME else f"{name[: MAX_NAME - 3]}..."


def _host(ip: str) -> Prefix:
    return Prefix.single(parse_address(ip))


def node_port_ips(node: NodeConfig) -> tuple[str, ...]:
    """Return the addresses that serve node ports."""
    return node.node_port_addresses or (node.node_ip,) * node.has_node_ports


def new_table(node: NodeConfig) -> Table:
    """The table without any service."""
    table = Table(TABLE, "rules for kube-proxy", node.version)
    table.sets[CLUSTER_IPS] = AddressSet(comment="Active ClusterIPs")
    table.sets[NODE_PORT_IPS] = AddressSet(comment="IPs that accept NodePort traffic")
    for ip in node_port_ips(node):
        table.sets[NODE_PORT_IPS].put(parse_address(ip), 0)
    table.maps |= {
        NO_ENDPOINT_SERVICES: VerdictMap(
            has_address=True,
            comment="vmap to drop or reject packets to services with no endpoints",
        ),
        NO_ENDPOINT_NODE_PORTS: VerdictMap(
            comment="vmap to drop or reject packets to service nodeports with no endpoints"
        ),
        FIREWALL_IPS: VerdictMap(
            has_address=True,
            comment="destinations that are subject to LoadBalancerSourceRanges",
        ),
        SERVICE_IPS: VerdictMap(
            has_address=True, comment="ClusterIP, ExternalIP and LoadBalancer IP traffic"
        ),
        SERVICE_NODE_PORTS: VerdictMap(comment="NodePort traffic"),
    }
    table.chains |= _base_chains() | _shared_chains(node)
    return table


def _base_chains() -> dict[str, Chain]:
    def chain(kind: str, hook: Hook, priority: int, *targets: str) -> Chain:
        first = (NewConnection(),) if kind == "filter" else ()
        rules = [Rule((*first, Go(target, returns=True))) for target in targets]
        return Chain(rules, base=Base(kind, hook, priority))

    # Source ranges apply to the destination before DNAT; the other checks see what DNAT has left.
    early = DSTNAT - 10
    return {
        "filter-prerouting-pre-dnat": chain("filter", Hook.PREROUTING, early, FIREWALL_CHECK),
        "filter-output-pre-dnat": chain("filter", Hook.OUTPUT, early, FIREWALL_CHECK),
        "filter-input": chain("filter", Hook.INPUT, FILTER, NODE_PORT_CHECK, SERVICE_CHECK),
        "filter-forward": chain("filter", Hook.FORWARD, FILTER, SERVICE_CHECK, CLUSTER_IPS_CHECK),
        "filter-output": chain("filter", Hook.OUTPUT, FILTER, SERVICE_CHECK, CLUSTER_IPS_CHECK),
        "nat-prerouting": chain("nat", Hook.PREROUTING, DSTNAT, SERVICES),
        "nat-output": chain("nat", Hook.OUTPUT, DSTNAT, SERVICES),
        "nat-postrouting": chain("nat", Hook.POSTROUTING, SRCNAT, MASQUERADING),
    }


def _shared_chains(node: NodeConfig) -> dict[str, Chain]:
    def by_address(name: str) -> Lookup:
        return Lookup(name, has_address=True, version=node.version)

    to_node = AddressInSet("daddr", NODE_PORT_IPS, node.version)
    checks = [
        Rule(
            (AddressInSet("daddr", CLUSTER_IPS, node.version), Reject()),
            "Reject traffic to invalid ports of ClusterIPs",
        )
    ]
    if node.service_cidrs:
        unallocated = (Address("daddr", node.service_cidrs), DropIt())
        checks.append(Rule(unallocated, "Drop traffic to unallocated ClusterIPs"))
    return {
        NODE_PORT_CHECK: Chain([Rule((to_node, Lookup(NO_ENDPOINT_NODE_PORTS)))]),
        SERVICE_CHECK: Chain([Rule((by_address(NO_ENDPOINT_SERVICES),))]),
        FIREWALL_CHECK: Chain([Rule((by_address(FIREWALL_IPS),))]),
        SERVICES: Chain(
            [
                Rule((by_address(SERVICE_IPS),)),
                Rule((to_node, Lookup(SERVICE_NODE_PORTS))),
            ]
        ),
        MASQUERADING: Chain(
            [
                Rule((LacksMark(_BITS), Return())),
                Rule((ChangeMark("^", _BITS),)),
                Rule((Masquerade(),)),
            ]
        ),
        CLUSTER_IPS_CHECK: Chain(checks),
        MARK: Chain([Rule((ChangeMark("|", _BITS),))]),
        REJECT: Chain(
            [Rule((Reject(),))],
            comment="helper for @no-endpoint-services / @no-endpoint-nodeports",
        ),
    }


@dataclass(frozen=True, slots=True)
class PortParts:
    """What one service port has in the table, apart from the chains of its endpoints."""

    chains: dict[str, Chain] = field(default_factory=dict)
    elements: dict[tuple[str, Key], Element] = field(default_factory=dict)
    node_ports: set[NodePort] = field(default_factory=set)


def port_parts(service: ServicePort, chosen: Choice, node: NodeConfig) -> PortParts:
    """The chains and elements of a service port."""
    builder = _PortBuilder(service, chosen, node)
    builder.build()
    return builder.made


class _PortBuilder:
    def __init__(self, service: ServicePort, chosen: Choice, node: NodeConfig) -> None:
        self._service = service
        self._chosen = chosen
        self._node = node
        self._name = chain_name(service)
        self._proto = PROTOCOLS[service.protocol]
        self._has_external = bool(chosen.local) if service.external_local else chosen.any
        self._cluster, self._local = f"service-{self._name}", f"local-{self._name}"
        self._external, self._firewall = f"external-{self._name}", f"firewall-{self._name}"
        self.made = PortParts()

    def build(self) -> None:
        service, chosen, node = self._service, self._chosen, self._node
        chains = self.made.chains
        internal = self._local if service.internal_local else self._cluster
        has_internal = bool(chosen.local) if service.internal_local else chosen.any
        self._dispatch(internal if has_internal else "")
        first: list[Rule] = []
        if has_internal and (node.masquerade_all or node.cluster_cidr is not None):
            # Replies to clients outside the cluster must return through this node.
            match: list[Statement] = [Address("daddr", (_host(service.cluster_ip),))]
            if not node.masquerade_all and node.cluster_cidr is not None:
                match.append(Address("saddr", (node.cluster_cidr,), inverted=True))
            first.append(Rule((*match, _MASQUERADE)))
        if chosen.any and service.is_externally_accessible:
            chains[self._external] = Chain(self._external_rules())
        if service.load_balancer_ips and service.source_ranges:
            chains[self._firewall] = Chain([self._firewall_rule()])
        for name, endpoints, is_used in (
            (self._cluster, chosen.cluster, service.uses_cluster_endpoints),
            (self._local, chosen.local, service.uses_local_endpoints),
        ):
            if endpoints and is_used:
                before = first if name == internal else []
                chains[name] = Chain([*before, *self._balance(endpoints)])

    def _dispatch(self, internal: str) -> None:
        """Add the verdict for packets to the port's addresses: forward or discard."""
        service, chosen = self._service, self._chosen
        lost = Element(DropIt() if chosen.any else Go(REJECT), service.key.text())
        to_external = Element(Go(self._external))
        put = self.made.elements.__setitem__

        def key(ip: str) -> Key:
            return parse_address(ip), self._proto, service.port

        if internal:
            put((SERVICE_IPS, key(service.cluster_ip)), Element(Go(internal)))
        else:
            put((NO_ENDPOINT_SERVICES, key(service.cluster_ip)), lost)
        for ip in (*service.external_ips, *service.load_balancer_ips):
            if chosen.any:
                put((SERVICE_IPS, key(ip)), to_external)
            if not self._has_external:
                put((NO_ENDPOINT_SERVICES, key(ip)), lost)
        if service.source_ranges:
            for ip in service.load_balancer_ips:
                put((FIREWALL_IPS, key(ip)), Element(Go(self._firewall)))
        if service.node_port:
            at_node = (0, self._proto, service.node_port)
            if chosen.any:
                put((SERVICE_NODE_PORTS, at_node), to_external)
                self.made.node_ports.add(NodePort(service.protocol, service.node_port))
            if not self._has_external:
                put((NO_ENDPOINT_NODE_PORTS, at_node), lost)

    def _external_rules(self) -> list[Rule]:
        rules = []
        if not self._service.external_local:
            rules.append(Rule((_MASQUERADE,)))
        else:
            to_any, is_local = Go(self._cluster), LocalAddress("saddr")
            if self._node.cluster_cidr is not None:
                of_pods = Address("saddr", (self._node.cluster_cidr,))
                rules.append(Rule((of_pods, to_any), "short-circuit pod traffic"))
            rules.append(Rule((is_local, _MASQUERADE), "masquerade local traffic"))
            rules.append(Rule((is_local, to_any), "short-circuit local traffic"))
        if self._has_external:
            rules.append(
                Rule((Go(self._local if self._service.external_local else self._cluster),))
            )
        return rules

    def _firewall_rule(self) -> Rule:
        service = self._service
        sources = service.source_ranges
        if any(parse_address(self._node.node_ip) in prefix for prefix in sources):
            # A connection from this node to the load balancer's IP can have that IP as its source.
            sources += tuple(map(_host, service.load_balancer_ips))
        return Rule((Address("saddr", sources, inverted=True), DropIt()))

    def _balance(self, endpoints: Sequence[str]) -> list[Rule]:
        names = _EndpointChains(self._service, endpoints)
        rules = []
        if self._service.affinity_s:
            version = self._node.version
            rules = [
                Rule((AddressInSet("saddr", affinity_set(name), version), Go(name)))
                for name in names
            ]
        return [*rules, Rule((Balance(names),))]


class _EndpointChains(Sequence[str]):
    """The names of endpoints' chains, made when they are needed: there may be thousands."""

    __slots__ = ("_endpoints", "_service")

    def __init__(self, service: ServicePort, endpoints: Sequence[str]) -> None:
        self._service = service
        self._endpoints = endpoints

    def __len__(self) -> int:
        return len(self._endpoints)

    @overload
    def __getitem__(self, at: int) -> str: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[str]: ...
    def __getitem__(self, at: int | slice) -> str | Sequence[str]:
        if isinstance(at, slice):
            return _EndpointChains(self._service, self._endpoints[at])
        return endpoint_chain(self._service, self._endpoints[at])


def endpoint_chain(service: ServicePort, endpoint: str) -> str:
    """The name of an endpoint's chain."""
    return f"endpoint-{chain_name(service, endpoint)}"


def affinity_set(chain: str) -> str:
    """The name of the set of an endpoint's clients, by that of its chain."""
    return f"affinity-{chain.removeprefix('endpoint-')}"


def make_endpoint(service: ServicePort, endpoint: str, chain: str) -> Chain:
    """The chain of an endpoint, whose rules are made when a packet comes by."""
    affinity = affinity_set(chain) if service.affinity_s else ""
    return Chain(functools.partial(_endpoint_rules, service.protocol, endpoint, affinity))


def _endpoint_rules(protocol: str, endpoint: str, affinity: str) -> list[Rule]:
    text, port = split_host_port(endpoint)
    ip = parse_address(text)
    rules = [Rule((Address("saddr", (Prefix.single(ip),)), _MASQUERADE))]
    if affinity:
        rules.append(Rule((RememberSource(affinity, ip_version(ip)),)))
    return [*rules, Rule((Dnat(PROTOCOLS[protocol], ip, int(port)),))]
