"""Converts ClusterNetworkPolicies and their predecessors to GlobalNetworkPolicies; pure.

Unlike upstream, named ports work, and a peer that is not emulated matches nothing instead of
turning its rule into one that denies everything.
Source: projectcalico/calico libcalico-go/lib/backend/k8s/conversion.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.kubecontrollers.core.conversion import namespace_selector, pod_selector
from podwire.agents.calico.resources import tiers
from podwire.agents.calico.resources.kinds import name_of, new_resource
from podwire.agents.calico.resources.net import nets_of_version, read_cidr
from podwire.agents.calico.resources.validation.policy import CLUSTER_PREFIXES, parse_port
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.cluster_policy.kinds import BASELINE, PEERS, PROTOCOLS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.emulator.kube.apimachinery.objects import Object

# The annotations of a rule: the position and the name of the rule that it comes from.
RULE_NUMBER: Final = "podwire.dev/rule-number"
RULE_NAME: Final = "k8s.projectcalico.org/cnp-rule-name"
# A BaselineAdminNetworkPolicy has no priority, and follows all policies that have one.
LAST_PRIORITY: Final = 1001


def global_policy(policy: Object) -> Resource:
    """Convert a valid policy to ``PREFIX.TIER.NAME``, such as ``kcnp.kube-admin.guard``."""
    kind, spec = policy["kind"], policy["spec"]
    is_baseline = kind == BASELINE.kind or spec.get("tier") == "Baseline"
    tier = (tiers.BASELINE if is_baseline else tiers.ADMIN).name
    calico = {"tier": tier, "order": spec.get("priority", LAST_PRIORITY), **_pods(spec["subject"])}
    for direction in PEERS:
        written = enumerate(spec.get(direction) or (), 1)
        if rules := [out for number, rule in written for out in _rules(rule, number, direction)]:
            calico[direction] = rules
    name = f"{CLUSTER_PREFIXES[kind]}{tier}.{name_of(policy)}"
    return new_resource("GlobalNetworkPolicy", name, calico)


def origin_of(name: str) -> tuple[str, str] | None:
    """Return the kind and name of the policy from which a GlobalNetworkPolicy was converted."""
    kinds = (kind for kind, prefix in CLUSTER_PREFIXES.items() if name.startswith(prefix))
    return next(((kind, name.split(".", 2)[-1]) for kind in kinds), None)


def _rules(rule: Object, number: int, direction: str) -> Iterator[dict[str, Any]]:
    """Yield one rule for each protocol and peer."""
    annotations = {RULE_NUMBER: str(number)}
    if rule.get("name"):
        annotations[RULE_NAME] = rule["name"]
    action = "Allow" if rule["action"] == "Accept" else rule["action"]
    peers = [entity for peer in rule[PEERS[direction]] for entity in _entities(peer)]
    for protocol, ports in _ports_by_protocol(rule).items():
        for peer in peers:
            source, destination = (peer, {}) if direction == "ingress" else ({}, peer)
            yield {
                "action": action,
                **({"protocol": protocol} if protocol else {}),
                "source": source,
                "destination": {**destination, "ports": ports} if ports else destination,
                "metadata": {"annotations": annotations},
            }


def _pods(peer: Object) -> dict[str, Any]:
    spaces = peer.get("namespaces") or dig(peer, "pods", "namespaceSelector") or {}
    selector = pod_selector(dig(peer, "pods", "podSelector"))
    return {"selector": selector, "namespaceSelector": namespace_selector(spaces)}


def _entities(peer: Object) -> list[dict[str, Any]]:
    if peer.get("namespaces") is not None or peer.get("pods") is not None:
        return [_pods(peer)]
    # One rule has the networks of only one IP version.
    nets = [read_cidr(each) for each in peer.get("networks") or ()]
    return [{"nets": [*found]} for version in (4, 6) if (found := nets_of_version(nets, version))]


def _ports_by_protocol(rule: Object) -> dict[str, list[int | str]]:
    """Return the ports of a rule; the protocol "" stands for all traffic."""
    written = rule.get("protocols") or rule.get("ports")
    if not written:
        return {"": []}
    found: dict[str, list[int | str]] = {}
    for each in written:
        for protocol, port in _ports(each):
            found.setdefault(protocol, []).append(port)
    return dict(sorted(found.items()))


def _ports(entry: Object) -> list[tuple[str, int | str]]:
    """Read one port in either version; nothing for an empty range or an impossible name."""
    field, value = next(item for item in entry.items() if item[1] is not None)
    if isinstance(value, str):
        # The pod's declaration of the name decides the protocol.
        return [(each, value) for each in PROTOCOLS if parse_port(value) == value]
    protocol = field.upper() if "destinationPort" in value else value.get("protocol") or "TCP"
    port = value.get("destinationPort", value)
    if number := port.get("number") or port.get("port"):
        return [(protocol, int(number))]
    start, end = (int((port.get("range") or port)[each]) for each in ("start", "end"))
    return [(protocol, f"{start}:{end}")] if start <= end else []
