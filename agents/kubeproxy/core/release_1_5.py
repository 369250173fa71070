"""The rules of kube-proxy 1.5 in iptables mode (pure).

After syncProxyRules of kubernetes 1.5, pkg/proxy/iptables/proxier.go.  The chains KUBE-MARK-DROP
and KUBE-FIREWALL, which that release's kubelet creates, are part of the rules here.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.kubeproxy.core import names
from podwire.agents.kubeproxy.core.ruleset import (
    Jump,
    NodeConfig,
    NodePort,
    PortRules,
    Ruleset,
    Table,
    comment,
)
from podwire.agents.kubeproxy.core.topology import Choice
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.kubeproxy.core.model import Backends, ServicePort

# In 1.5 a Service cannot set the timeout.
AFFINITY_S: Final = 180
_PORTALS: Final = comment("kubernetes service portals")
JUMPS: Final = (
    Jump("filter", "OUTPUT", names.SERVICES, _PORTALS),
    # Of a later release: without it, pods' connections to a Service that has no endpoints yet are
    # dropped, not rejected, and are still dropped when it has some.
    Jump("filter", "FORWARD", names.SERVICES, _PORTALS),
    Jump("filter", "INPUT", names.FIREWALL, ""),
    Jump("filter", "OUTPUT", names.FIREWALL, ""),
    Jump("nat", "OUTPUT", names.SERVICES, _PORTALS),
    Jump("nat", "PREROUTING", names.SERVICES, _PORTALS),
    Jump("nat", "POSTROUTING", names.POSTROUTING, comment("kubernetes postrouting rules")),
)


def common_rules(node: NodeConfig) -> Ruleset:
    """The rules that do not depend on services; those of services come before them."""
    filtering, nat = Table(), Table()
    for chain in (names.SERVICES, names.FIREWALL):
        filtering.chain(chain)
    for chain in (
        names.SERVICES, names.NODEPORTS, names.POSTROUTING, names.MARK_MASQ, names.MARK_DROP,
    ):  # fmt: skip
        nat.chain(chain)
    filtering.rule(
        names.FIREWALL,
        comment("kubernetes firewall for dropping marked packets"),
        "-m mark --mark 0x00008000/0x00008000 -j DROP",
    )
    nat.rule(
        names.POSTROUTING,
        comment("kubernetes service traffic requiring SNAT"),
        "-m mark --mark 0x00004000/0x00004000 -j MASQUERADE",
    )
    nat.rule(names.MARK_MASQ, "-j MARK --set-xmark 0x00004000/0x00004000")
    nat.rule(names.MARK_DROP, "-j MARK --set-xmark 0x00008000/0x00008000")
    nat.rule(
        names.SERVICES,
        comment("kubernetes service nodeports; NOTE: this must be the last rule in this chain"),
        f"-m addrtype --dst-type LOCAL -j {names.NODEPORTS}",
    )
    return Ruleset(filtering, nat, JUMPS, ())


def choose(backends: Backends) -> Choice:
    """All ready endpoints, and those on this node."""
    ready = [endpoint for endpoint in backends.every() if endpoint.ready]
    local = [str(endpoint) for endpoint in ready if endpoint.is_local]
    return Choice(tuple(map(str, ready)), local, bool(ready))


def port_rules(service: ServicePort, chosen: Choice, node: NodeConfig) -> PortRules:
    """The rules of one service port."""
    builder = _PortBuilder(node)
    builder.add(service, chosen)
    return builder.made


class _PortBuilder:
    def __init__(self, node: NodeConfig) -> None:
        self._node = node
        self.made = PortRules()
        self.filter, self.nat = self.made.filter, self.made.nat

    def add(self, service: ServicePort, chosen: Choice) -> None:
        name, protocol = service.key.text(self._node.behavior), service.protocol
        chain = names.service_chain("SVC", name, protocol)
        local_chain = names.service_chain("XLB", name, protocol)
        self.nat.chain(chain)
        if service.external_local:
            self.nat.chain(local_chain)
        self._cluster_ip(service, name, chain)
        self._external_ips(service, name, chain)
        self._load_balancer(service, name, local_chain if service.external_local else chain)
        self._node_port(service, name, local_chain if service.external_local else chain)
        if not chosen.any:
            self.filter.rule(
                names.SERVICES,
                comment(f"{name} has no endpoints"),
                _match(service, service.cluster_ip),
                "-j REJECT",
            )
        self._endpoints(service, name, chain, chosen.cluster)
        if service.external_local:
            self._local_endpoints(service, name, local_chain, chosen.local)

    def _cluster_ip(self, service: ServicePort, name: str, chain: str) -> None:
        text, match = comment(f"{name} cluster IP"), _match(service, service.cluster_ip)
        node, mark = self._node, f"-j {names.MARK_MASQ}"
        if node.masquerade_all:
            self.nat.rule(names.SERVICES, text, match, mark)
        if node.cluster_cidr is not None:
            self.nat.rule(names.SERVICES, text, match, f"! -s {node.cluster_cidr}", mark)
        self.nat.rule(names.SERVICES, text, match, f"-j {chain}")

    def _external_ips(self, service: ServicePort, name: str, chain: str) -> None:
        text = comment(f"{name} external IP")
        for ip in service.external_ips:
            match = _match(service, ip)
            self.nat.rule(names.SERVICES, text, match, f"-j {names.MARK_MASQ}")
            external = "-m physdev ! --physdev-is-in -m addrtype ! --src-type LOCAL"
            self.nat.rule(names.SERVICES, text, match, external, f"-j {chain}")
            to_local = "-m addrtype --dst-type LOCAL"
            self.nat.rule(names.SERVICES, text, match, to_local, f"-j {chain}")

    def _load_balancer(self, service: ServicePort, name: str, chosen: str) -> None:
        text = comment(f"{name} loadbalancer IP")
        firewall = names.service_chain("FW", name, service.protocol)
        node_ip = parse_ip(self._node.node_ip)
        for ip in service.load_balancer_ips:
            if firewall in self.nat.chains:
                self.nat.rule(names.SERVICES, text, _match(service, ip), f"-j {firewall}")
                continue
            self.nat.chain(firewall)
            self.nat.rule(names.SERVICES, text, _match(service, ip), f"-j {firewall}")
            if not service.external_local:
                self.nat.rule(firewall, text, f"-j {names.MARK_MASQ}")
            if not service.source_ranges:
                self.nat.rule(firewall, text, f"-j {chosen}")
            for prefix in service.source_ranges:
                self.nat.rule(firewall, text, f"-s {prefix} -j {chosen}")
            if any(node_ip in prefix for prefix in service.source_ranges):
                self.nat.rule(firewall, text, f"-s {ip}/32 -j {chosen}")
            self.nat.rule(firewall, text, f"-j {names.MARK_DROP}")

    def _node_port(self, service: ServicePort, name: str, chosen: str) -> None:
        if not service.node_port:
            return
        self.made.node_ports.add(NodePort(service.protocol, service.node_port))
        match = f"-m {service.protocol} -p {service.protocol} --dport {service.node_port}"
        if not service.external_local:
            self.nat.rule(names.NODEPORTS, comment(name), match, f"-j {names.MARK_MASQ}")
        self.nat.rule(names.NODEPORTS, comment(name), match, f"-j {chosen}")

    def _endpoints(self, service: ServicePort, name: str, chain: str, ready: Sequence[str]) -> None:
        protocol = service.protocol
        targets = [(endpoint, names.endpoint_chain(name, protocol, endpoint)) for endpoint in ready]
        text = comment(name)
        if service.affinity_s:
            for _, target in targets:
                recent = f"-m recent --name {target} --rcheck --seconds {AFFINITY_S} --reap"
                self.nat.rule(chain, text, recent, f"-j {target}")
        left = len(targets)
        for endpoint, target in targets:
            self.nat.chain(target)
            self.nat.rule(chain, text, _chance(left), f"-j {target}")
            left -= 1
            self.nat.rule(target, text, f"-s {endpoint.partition(':')[0]}/32 -j {names.MARK_MASQ}")
            touch = f"-m recent --name {target} --set" if service.affinity_s else ""
            dnat = f"-m {protocol} -p {protocol} -j DNAT --to-destination {endpoint}"
            self.nat.rule(target, text, touch, dnat)

    def _local_endpoints(
        self, service: ServicePort, name: str, chain: str, local: Sequence[str]
    ) -> None:
        if not local:
            text = comment(f"{name} has no local endpoints")
            self.nat.rule(chain, text, f"-j {names.MARK_DROP}")
        for index, endpoint in enumerate(local):
            target = names.endpoint_chain(name, service.protocol, endpoint)
            text = comment(f"Balancing rule {index} for {name}")
            self.nat.rule(chain, text, _chance(len(local) - index), f"-j {target}")


def _match(service: ServicePort, ip: str) -> str:
    protocol = service.protocol
    return f"-m {protocol} -p {protocol} -d {ip}/32 --dport {service.port}"


def _chance(left: int) -> str:
    return f"-m statistic --mode random --probability {1 / left:.5f}" if left > 1 else ""
