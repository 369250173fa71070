"""Computes the desired rules of kube-proxy; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.kubeproxy.core import modern, release_1_5
from podwire.agents.kubeproxy.core.topology import Choice, choose

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.agents.kubeproxy.core.model import Backends, ServicePort
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig, PortRules, Ruleset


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
