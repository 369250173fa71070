"""Computes the desired rules of kube-proxy; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubeproxy.core import modern, names, release_1_5
from podwire.agents.kubeproxy.core.model import NO_BACKENDS
from podwire.agents.kubeproxy.core.ruleset import LARGE_CLUSTER_ENDPOINTS, Ruleset, Table
from podwire.agents.kubeproxy.core.topology import Choice, choose

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Mapping

    from podwire.agents.kubeproxy.core.model import Backends, Key, ServicePort
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig, PortRules

# Of the common rules, those in these chains come after the rules of services.
_SERVICES_FIRST = (names.SERVICES, names.FORWARD)


def common_rules(node: NodeConfig) -> Ruleset:
    """The rules that are there without any service."""
    if not node.behavior.has_legacy_rules:
        return modern.common_rules(node)
    return release_1_5.common_rules(node)


def choose_endpoints(service: ServicePort, backends: Backends, node: NodeConfig) -> Choice:
    """The endpoints that a service port's rules lead to."""
    if not node.behavior.has_legacy_rules:
        return choose(service, backends, node.node_name, node.zone)
    return release_1_5.choose(backends)


def port_rules(
    service: ServicePort,
    chosen: Choice,
    node: NodeConfig,
    *,
    large: bool,
    known: Container[str] = (),
) -> PortRules:
    """The rules of one service port; ``large``: the cluster has many endpoints.

    The chains of ``known`` endpoints may be left out.
    """
    if not node.behavior.has_legacy_rules:
        return modern.port_rules(service, chosen, node, large=large, known=known)
    return release_1_5.port_rules(service, chosen, node)


def desired_ruleset(
    services: Iterable[ServicePort], endpoints: Mapping[Key, Backends], node: NodeConfig
) -> Ruleset:
    """All rules for a node, as the kube-proxy version of its era writes them."""
    ordered = sorted(services, key=lambda port: (port.key.text(node.behavior), port.protocol))
    known = [(service, endpoints.get(service.key, NO_BACKENDS)) for service in ordered]
    large = sum(len(backends) for _, backends in known) > LARGE_CLUSTER_ENDPOINTS
    common = common_rules(node)
    first, last = zip(*map(_divide, (common.filter, common.nat)), strict=True)
    node_ports = set()
    for service, backends in known:
        made = port_rules(service, choose_endpoints(service, backends, node), node, large=large)
        first[0].add(made.filter)
        first[1].add(made.nat)
        node_ports |= made.node_ports
    for table, rest in zip(first, last, strict=True):
        table.add(rest)
    return Ruleset(first[0], first[1], common.jumps, tuple(sorted(node_ports)))


def _divide(common: Table) -> tuple[Table, Table]:
    """What comes before and after the rules of services."""
    first, last = Table(dict(common.chains)), Table()
    for rule in common.rules:
        (last if rule.split(" ", 2)[1] in _SERVICES_FIRST else first).rules.append(rule)
    return first, last
