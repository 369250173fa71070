"""The rules of current kube-proxy versions in iptables mode; pure.

Order and text follow syncProxyRules of kubernetes, pkg/proxy/iptables/proxier.go.  Services are
sorted by name, while upstream has the random order of a Go map.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.kubeproxy.core import names
from podwire.agents.kubeproxy.core.ruleset import (
    MASQUERADE_MARK,
    Jump,
    NodeConfig,
    NodePort,
    PortRules,
    Ruleset,
    Table,
    comment,
)
from podwire.emulator.net.addr import parse_address, split_host_port
from podwire.emulator.net.stack.netfilter.matches.fields import CommentMatch
from podwire.emulator.net.stack.netfilter.matches.rate import StatisticMatch, parse_probability
from podwire.emulator.net.stack.netfilter.rules import RuleSpec

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

    from podwire.agents.kubeproxy.core.model import ServicePort
    from podwire.agents.kubeproxy.core.topology import Choice
    from podwire.emulator.net.stack.netfilter.extension import Match

_MARK: Final = f"{MASQUERADE_MARK}/{MASQUERADE_MARK}"
_NEW: Final = "-m conntrack --ctstate NEW"
_LOCAL_SOURCE: Final = "-m addrtype --src-type LOCAL"
_LOCAL_DESTINATION: Final = "-m addrtype --dst-type LOCAL"
_LOOPBACKS: Final = {4: "127.0.0.0/8", 6: "::1/128"}


def _jump(table: str, source: str, target: str, text: str, extra: str = "") -> Jump:
    return Jump(table, source, target, " ".join(filter(None, (extra, text and comment(text)))))


_EXTERNAL: Final = "kubernetes externally-visible service portals"
_PORTALS: Final = "kubernetes service portals"
_LB_FIREWALL: Final = "kubernetes load balancer firewall"
JUMPS: Final = (
    _jump("filter", "INPUT", names.EXTERNAL_SERVICES, _EXTERNAL, _NEW),
    _jump("filter", "FORWARD", names.EXTERNAL_SERVICES, _EXTERNAL, _NEW),
    _jump("filter", "INPUT", names.NODEPORTS, "kubernetes health check service ports"),
    _jump("filter", "FORWARD", names.SERVICES, _PORTALS, _NEW),
    _jump("filter", "OUTPUT", names.SERVICES, _PORTALS, _NEW),
    _jump("filter", "FORWARD", names.FORWARD, "kubernetes forwarding rules"),
    _jump("filter", "INPUT", names.PROXY_FIREWALL, _LB_FIREWALL, _NEW),
    _jump("filter", "OUTPUT", names.PROXY_FIREWALL, _LB_FIREWALL, _NEW),
    _jump("filter", "FORWARD", names.PROXY_FIREWALL, _LB_FIREWALL, _NEW),
    _jump("nat", "OUTPUT", names.SERVICES, _PORTALS),
    _jump("nat", "PREROUTING", names.SERVICES, _PORTALS),
    _jump("nat", "POSTROUTING", names.POSTROUTING, "kubernetes postrouting rules"),
)
FIREWALL_JUMPS: Final = (
    _jump("filter", "INPUT", names.FIREWALL, ""),
    _jump("filter", "OUTPUT", names.FIREWALL, ""),
)


class _Chains(NamedTuple):
    """Names of one service port's chains."""

    cluster: str
    local: str
    external: str
    firewall: str


def common_rules(node: NodeConfig) -> Ruleset:
    """The rules that do not depend on services; those of services come before them."""
    filtering, nat = Table(), Table()
    for chain in (
        names.SERVICES, names.EXTERNAL_SERVICES, names.FORWARD, names.NODEPORTS,
        names.PROXY_FIREWALL,
    ):  # fmt: skip
        filtering.chain(chain)
    for chain in (names.SERVICES, names.NODEPORTS, names.POSTROUTING, names.MARK_MASQ):
        nat.chain(chain)
    nat.rule(names.POSTROUTING, f"-m mark ! --mark {_MARK} -j RETURN")
    # Clear the mark, so that the packet is not masqueraded again after encapsulation.
    nat.rule(names.POSTROUTING, f"-j MARK --xor-mark {MASQUERADE_MARK}")
    nat.rule(
        names.POSTROUTING,
        comment("kubernetes service traffic requiring SNAT"),
        "-j MASQUERADE",
        "--random-fully" if node.random_fully and node.behavior.has_random_fully else "",
    )
    nat.rule(names.MARK_MASQ, f"-j MARK --or-mark {MASQUERADE_MARK}")
    # In IPv6 the chain exists, but stays empty.
    has_firewall = node.localhost_node_ports or node.version == 6
    if has_firewall:
        filtering.chain(names.FIREWALL)
    if node.serves_localhost:
        filtering.rule(
            names.FIREWALL,
            comment("block incoming localnet connections"),
            "-d 127.0.0.0/8 ! -s 127.0.0.0/8",
            "-m conntrack ! --ctstate RELATED,ESTABLISHED,DNAT -j DROP",
        )
    last = comment("kubernetes service nodeports; NOTE: this must be the last rule in this chain")
    jump = f"-j {names.NODEPORTS}"
    if node.node_port_addresses or not node.has_node_ports:
        for ip in node.node_port_addresses:
            nat.rule(names.SERVICES, last, f"-d {ip}", jump)
    else:
        spared = "" if node.serves_localhost else f"! -d {_LOOPBACKS[node.version]}"
        nat.rule(names.SERVICES, last, _LOCAL_DESTINATION, spared, jump)
    if node.behavior.drops_invalid and not node.tcp_be_liberal:
        filtering.rule(names.FORWARD, "-m conntrack --ctstate INVALID -j DROP")
    filtering.rule(
        names.FORWARD, comment("kubernetes forwarding rules"), f"-m mark --mark {_MARK} -j ACCEPT"
    )
    filtering.rule(
        names.FORWARD,
        comment("kubernetes forwarding conntrack rule"),
        "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    )
    jumps = JUMPS + (FIREWALL_JUMPS if has_firewall else ())
    return Ruleset(filtering, nat, jumps, ())


def port_rules(
    service: ServicePort,
    chosen: Choice,
    node: NodeConfig,
    *,
    large: bool,
    known: Container[str] = (),
) -> PortRules:
    """The rules of one service port; ``large`` leaves out the comments of endpoints.

    The chains of ``known`` endpoints are left out.
    """
    builder = PortBuilder(node, large=large)
    builder.add(service, chosen, known)
    return builder.made


def endpoint_rules(name: str, protocol: str, endpoint: str, affinity: str = "") -> tuple[str, str]:
    """The rules of an endpoint's chain; ``name`` becomes their comment, if it is not empty."""
    text = f"{comment(name)} " if name else ""
    match = f"{affinity} -m" if affinity else "-m"
    return (
        f"{text}-s {split_host_port(endpoint)[0]} -j {names.MARK_MASQ}",
        f"{text}{match} {protocol} -p {protocol} -j DNAT --to-destination {endpoint}",
    )


class PortBuilder:
    """Writes the rules of one service port."""

    def __init__(self, node: NodeConfig, *, large: bool) -> None:
        self._node = node
        self._large = large
        self.made = PortRules()
        self.filter, self.nat = self.made.filter, self.made.nat

    def add(self, service: ServicePort, chosen: Choice, known: Container[str]) -> None:
        """Write all its rules, but not the chains of ``known`` endpoints."""
        name, protocol = service.key.text(), service.protocol
        chains = _Chains(
            names.service_chain("SVC", name, protocol),
            names.service_chain("SVL", name, protocol),
            names.service_chain("EXT", name, protocol),
            names.service_chain("FW", name, protocol),
        )
        has_internal = bool(chosen.local) if service.internal_local else chosen.any
        has_external = bool(chosen.local) if service.external_local else chosen.any
        self._dispatch(service, name, chains, chosen, has_internal, has_external)
        if has_internal:
            chain = chains.local if service.internal_local else chains.cluster
            for rule in self.masquerading_rules(service):
                self.nat.rule(chain, rule)
        if chosen.any and service.is_externally_accessible:
            self._external(service, name, chains, has_external)
        if chosen.any and service.load_balancer_ips and service.source_ranges:
            self._firewall(service, name, chains)
        if chosen.cluster and service.uses_cluster_endpoints:
            self._balance(service, name, chains.cluster, chosen.cluster)
        if chosen.local and service.uses_local_endpoints:
            self._balance(service, name, chains.local, chosen.local)
        for endpoint in chosen.reachable:
            if endpoint not in known:
                self.endpoint(service, name, endpoint)

    def _dispatch(
        self,
        service: ServicePort,
        name: str,
        chains: _Chains,
        chosen: Choice,
        has_internal: bool,
        has_external: bool,
    ) -> None:
        """Rules in the shared chains, which jump to the service's chains, or drop or reject."""
        match = f"-m {service.protocol} -p {service.protocol}"
        dport = f"--dport {service.port}"
        nat, filtering = self.nat.rule, self.filter.rule
        missing = f"{name} has no {'local ' if chosen.any else ''}endpoints"
        verdict = "-j DROP" if chosen.any else "-j REJECT"
        cluster_ip = f"-d {service.cluster_ip}"
        if has_internal:
            target = chains.local if service.internal_local else chains.cluster
            text = comment(f"{name} cluster IP")
            nat(names.SERVICES, text, match, cluster_ip, dport, f"-j {target}")
        else:
            filtering(names.SERVICES, comment(missing), match, cluster_ip, dport, verdict)
        for ip in service.external_ips:
            if chosen.any:
                text = comment(f"{name} external IP")
                nat(names.SERVICES, text, match, f"-d {ip}", dport, f"-j {chains.external}")
            if not has_external:
                text = comment(missing)
                filtering(names.EXTERNAL_SERVICES, text, match, f"-d {ip}", dport, verdict)
        has_source_ranges = bool(chosen.any and service.source_ranges)
        for ip in service.load_balancer_ips:
            if chosen.any:
                text = comment(f"{name} loadbalancer IP")
                target = chains.firewall if has_source_ranges else chains.external
                nat(names.SERVICES, text, match, f"-d {ip}", dport, f"-j {target}")
            if has_source_ranges:
                text = comment(f"{name} traffic not accepted by {chains.firewall}")
                filtering(names.PROXY_FIREWALL, text, match, f"-d {ip}", dport, "-j DROP")
        if not has_external:
            for ip in service.load_balancer_ips:
                text = comment(missing)
                filtering(names.EXTERNAL_SERVICES, text, match, f"-d {ip}", dport, verdict)
        if service.node_port:
            if chosen.any:
                # Without endpoints the port is not opened, so real clients are refused, like others
                # by REJECT.
                self.made.node_ports.add(NodePort(service.protocol, service.node_port))
            dport = f"--dport {service.node_port}"
            if chosen.any:
                nat(names.NODEPORTS, comment(name), match, dport, f"-j {chains.external}")
            if not has_external:
                filtering(
                    names.EXTERNAL_SERVICES,
                    comment(missing), _LOCAL_DESTINATION, match, dport, verdict,
                )  # fmt: skip
        if service.health_check_node_port:
            filtering(
                names.NODEPORTS,
                comment(f"{name} health check node port"),
                f"-m tcp -p tcp --dport {service.health_check_node_port} -j ACCEPT",
            )

    def masquerading_rules(self, service: ServicePort) -> list[str]:
        """The rule before those that balance, if there is one."""
        if not self._node.masquerades:
            return []
        parts = [
            comment(f"{service.key.text()} cluster IP"),
            f"-m {service.protocol} -p {service.protocol}",
            f"-d {service.cluster_ip} --dport {service.port}",
            "" if self._node.masquerade_all else f"! -s {self._node.cluster_cidr}",
            f"-j {names.MARK_MASQ}",
        ]
        return [" ".join(filter(None, parts))]

    def _external(
        self, service: ServicePort, name: str, chains: _Chains, has_external: bool
    ) -> None:
        chain, rule = chains.external, self.nat.rule
        self.nat.chain(chain)
        destinations = f"for {name} external destinations"
        if not service.external_local:
            # Replies must return through this node.
            rule(chain, comment(f"masquerade traffic {destinations}"), f"-j {names.MARK_MASQ}")
        else:
            cidr = self._node.cluster_cidr
            to_cluster = f"-j {chains.cluster}"
            if cidr is not None:
                rule(chain, comment(f"pod traffic {destinations}"), f"-s {cidr}", to_cluster)
            text = comment(f"masquerade LOCAL traffic {destinations}")
            rule(chain, text, _LOCAL_SOURCE, f"-j {names.MARK_MASQ}")
            rule(chain, comment(f"route LOCAL traffic {destinations}"), _LOCAL_SOURCE, to_cluster)
        if has_external:
            rule(chain, f"-j {chains.local if service.external_local else chains.cluster}")

    def _firewall(self, service: ServicePort, name: str, chains: _Chains) -> None:
        chain, rule = chains.firewall, self.nat.rule
        self.nat.chain(chain)
        text = comment(f"{name} loadbalancer IP")
        for prefix in service.source_ranges:
            rule(chain, text, f"-s {prefix}", f"-j {chains.external}")
        node_ip = parse_address(self._node.node_ip)
        if any(node_ip in prefix for prefix in service.source_ranges):
            # A connection from this node to the load balancer's IP can have that IP as its source.
            for ip in service.load_balancer_ips:
                rule(chain, text, f"-s {ip}", f"-j {chains.external}")
        rule(chain, comment(f"other traffic to {name} will be dropped by KUBE-PROXY-FIREWALL"))

    def _balance(
        self, service: ServicePort, name: str, chain: str, endpoints: Sequence[str]
    ) -> None:
        self.nat.chain(chain)
        if service.affinity_s:
            for endpoint in endpoints:
                target = names.endpoint_chain(name, service.protocol, endpoint)
                recent = f"--rcheck --seconds {service.affinity_s} --reap"
                self.nat.rule(
                    chain,
                    self._endpoint_comment(f"{name} -> {endpoint}"),
                    f"-m recent --name {target} {recent} -j {target}",
                )
        for left, endpoint in zip(range(len(endpoints), 0, -1), endpoints, strict=True):
            self.nat.rule(chain, self.balancing_rule(service, name, endpoint, left))

    def balancing_spec(self, service: ServicePort, name: str, endpoint: str, left: int) -> RuleSpec:
        """The same as ``balancing_rule``, ready for the kernel."""
        matches: list[Match] = [] if self._large else [CommentMatch(f"{name} -> {endpoint}")]
        if left > 1:
            matches.append(StatisticMatch("random", parse_probability(f"{1 / left:.10f}")))
        target = names.endpoint_chain(name, service.protocol, endpoint)
        return RuleSpec(matches=tuple(matches), jump=target)

    def balancing_rule(self, service: ServicePort, name: str, endpoint: str, left: int) -> str:
        """Choose an endpoint if it is one of so many that are left."""
        target = names.endpoint_chain(name, service.protocol, endpoint)
        chance = f"-m statistic --mode random --probability {1 / left:.10f}" if left > 1 else ""
        text = self._endpoint_comment(f"{name} -> {endpoint}")
        return " ".join(filter(None, (text, chance, f"-j {target}")))

    def endpoint(self, service: ServicePort, name: str, endpoint: str) -> None:
        """Write the chain of one endpoint."""
        chain = names.endpoint_chain(name, service.protocol, endpoint)
        self.nat.chain(chain)
        affinity = f"-m recent --name {chain} --set" if service.affinity_s else ""
        text = "" if self._large else name
        for rule in endpoint_rules(text, service.protocol, endpoint, affinity):
            self.nat.rule(chain, rule)

    def _endpoint_comment(self, text: str) -> str:
        return "" if self._large else comment(text)
