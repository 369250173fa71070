"""Reads from the rules of NetworkPolicies what their authors have meant to allow.

Probes show what a rule does in the emulated cluster.  Where that cluster is only assumed, a rule
that fails here may work in the real one: its DNS pods may have other labels, for example.  These
functions recognize such rules.  They never affect a verdict, only whether it is a finding.
"""

from __future__ import annotations

import json
import re
from ipaddress import ip_network
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.model import Block, Pods
from podwire.emulator.base.text.typos import is_typo

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.networkpolicy.core.model import Labels, Rule

# The API server's port with managed clusters, and with kubeadm, k3s and OpenShift.
API_PORTS: Final = (443, 6443)
# Those of minikube and MicroK8s.
RARE_API_PORTS: Final = (8443, 16443)
# OpenShift's DNS pods listen on the second one.
_DNS_PORTS: Final = (53, 5353)
# A block of at least this size can be a network.  A smaller one names single hosts.
_NETWORK_PREFIX: Final = 16
# The pods through which managed control planes call webhooks, and OpenShift's name for nodes.
_API_PROXY: Final = re.compile("konnectivity|tunnelfront|vpn-shoot|host-network|apiserver-proxy")
# NodeLocal DNSCache listens on a link-local address.
_LINK_LOCAL: Final = ip_network("169.254.0.0/16")


def implies_lookups(rule: Rule) -> bool:
    """Return whether an egress rule is for DNS, or for peers that clients usually find by name."""
    if _lists_dns_port(rule):
        return True
    # Clients take the API server's address from their environment.
    numbers = {port.port for port in rule.ports}
    if 6443 in numbers and numbers <= {*API_PORTS, *RARE_API_PORTS}:
        return False
    return any(not isinstance(peer, Block) or _is_network(peer) for peer in rule.peers)


def _is_network(block: Block) -> bool:
    return ip_network(block.cidr, strict=False).prefixlen <= _NETWORK_PREFIX


def _lists_dns_port(rule: Rule) -> bool:
    """Return whether a rule has a port of DNS, with any protocol."""
    return any(port.port in _DNS_PORTS or "dns" in str(port.port) for port in rule.ports)


def may_allow_other_dns(rule: Rule, system_labels: Mapping[str, str] | None) -> bool:
    """Return whether an egress rule could allow the queries to a cluster DNS other than ours.

    ``system_labels`` are those of the namespace kube-system, if the input has it.
    """
    if not _allows_queries(rule):
        return False
    for peer in rule.peers:
        if isinstance(peer, Block):
            may_match = _may_contain_dns(peer, rule)
        else:
            may_match = peer is None or _may_select_dns(peer, rule, system_labels)
        if may_match:
            return True
    return False


def _allows_queries(rule: Rule) -> bool:
    """Return whether the ports of a rule include one of DNS over UDP."""
    for protocol, first, last in rule.ports:
        if protocol != "udp":
            continue
        if not isinstance(first, int):
            return True
        if any(first <= number <= (last or first) for number in _DNS_PORTS):
            return True
    return not rule.ports


def _may_contain_dns(block: Block, rule: Rule) -> bool:
    """Return whether a block can have the address of a DNS Service, its pods or a node's cache."""
    network = ip_network(block.cidr, strict=False)
    if block.version != 4 or network.prefixlen == 0 or network.is_global:
        return False
    # By convention, the DNS Service has the tenth address of its range.
    is_usual_address = network.overlaps(_LINK_LOCAL) or block.cidr.endswith(".0.10/32")
    return is_usual_address or _is_network(block) or _lists_dns_port(rule)


def _may_select_dns(peer: Pods, rule: Rule, system_labels: Mapping[str, str] | None) -> bool:
    """Return whether selectors can be meant for DNS pods, and are not plainly wrong."""
    if peer.namespaces is None:
        return False  # It selects only pods in the namespace of the policy.
    namespace_values, pod_values = _values(peer.namespaces), _values(peer.labels)
    for value in (*namespace_values, *pod_values):
        if any(value != usual and is_typo(value, usual) for usual in ("kube-dns", "kube-system")):
            return False
    is_for_system = "kube-system" in namespace_values
    if is_for_system and system_labels is not None and peer.namespaces.unmet(system_labels):
        return False
    if _lists_dns_port(rule) or "dns" in _text(peer):
        return True
    return is_for_system and not peer.labels.parsed.requirements


def _values(selector: Labels) -> list[str]:
    values: list[str] = []
    for term in selector.parsed.requirements:
        values += term.values
    return values


def _text(peer: Pods) -> str:
    """Return the selectors of a peer as text, for a search."""
    return json.dumps([peer.labels.written, peer.namespaces and peer.namespaces.written])


def names_api_proxy(rule: Rule) -> bool:
    """Return whether an ingress rule selects pods that forward the calls of a control plane."""
    return any(isinstance(peer, Pods) and _API_PROXY.search(_text(peer)) for peer in rule.peers)
