"""Evaluates Calico's policies for one flow, including the converted cluster-wide ones."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, Literal

from podwire.agents.calico.felix.core.entities import policy_selector, read_rules
from podwire.agents.calico.felix.core.state_reader import types_of
from podwire.agents.calico.kubecontrollers.core import conversion
from podwire.agents.calico.kubecontrollers.core.cluster_policies import (
    LAST_PRIORITY,
    RULE_NAME,
    RULE_NUMBER,
    origin_of,
)
from podwire.agents.calico.resources.crds import GROUP
from podwire.agents.calico.resources.kinds import labels_of, name_of, namespace_of, spec_of
from podwire.agents.calico.resources.net import version_of
from podwire.agents.calico.resources.tiers import DEFAULT, Tier, read_tier, resolve_tiers, tier_name
from podwire.agents.calico.resources.unenforced import applies_to_workloads
from podwire.agents.networkpolicy.core import flows
from podwire.agents.networkpolicy.core.flows import Ruling, UnmetCondition, distance, labels_text
from podwire.emulator.base.commands import Command
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.stack.ip.family import FAMILIES

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.calico.felix.core.model import EntityRule, PolicyRule
    from podwire.agents.networkpolicy.core.flows import End, Flow

    Objects = Mapping[str, Sequence[dict[str, Any]]]
    LabelSets = Sequence[Mapping[str, str]]
    # Those of a flow's source and destination.
    Labels = tuple[LabelSets, LabelSets]

_PROTOCOLS: Final = {"1": "icmp", "6": "tcp", "17": "udp", "58": "icmp", "icmpv6": "icmp"}
_ACTIONS: Final[Mapping[str, Literal["allow", "deny", "pass"]]] = {
    "Allow": "allow",
    "Deny": "deny",
    "Pass": "pass",
}
_SELECTORS: Final = ("selector", "namespaceSelector", "serviceAccounts")


def rulings(flow: Flow, objects: Objects) -> Iterator[Ruling]:
    """Yield the decision of each policy that selects the flow's pod."""
    policies = policies_with_tiers(objects)
    if not (policies and flow.own.pod):
        return
    labels = [*label_sets(flow.source, objects)], [*label_sets(flow.destination, objects)]
    own = labels[flow.direction == "ingress"][0]
    ordered = sorted({DEFAULT, *(tier for _, tier in policies)})
    ranks = {tier: rank for rank, tier in enumerate(ordered, -ordered.index(DEFAULT))}
    for policy, tier in policies:
        spec = spec_of(policy)
        if (
            applies_to_workloads(spec)
            and flow.direction.capitalize() in types_of(spec)
            and policy_selector(spec, namespace_of(policy)).matches(own)
        ):
            ruling = described(policy, tier)._replace(
                tier=flows.Tier(ranks[tier], tier.passes), rank=_rank(policy, flow)
            )
            yield _evaluated(ruling, policy, flow, labels)


def policies_with_tiers(objects: Objects) -> list[tuple[dict[str, Any], Tier]]:
    """Return all policies, except the copies of Kubernetes' NetworkPolicies, with their tiers."""
    policies = [
        policy
        for kind in ("GlobalNetworkPolicy", "NetworkPolicy")
        for policy in objects.get(f"{kind}.{GROUP}", ())
        if not name_of(policy).startswith(conversion.POLICY_PREFIX)
    ]
    names = [tier_name(spec_of(each)) for each in policies]
    tiers = resolve_tiers(map(read_tier, objects.get(f"Tier.{GROUP}", ())), names)
    return [(policy, tiers[name]) for policy, name in zip(policies, names, strict=True)]


def described(policy: dict[str, Any], tier: Tier) -> Ruling:
    """Return a ruling without a decision that names a policy as its author wrote it."""
    name, namespace, order = name_of(policy), namespace_of(policy), spec_of(policy).get("order")
    kind = "NetworkPolicy" if namespace else "GlobalNetworkPolicy"
    resource, text = f"{kind.lower()}.{GROUP}", "no order" if order is None else f"order {order:g}"
    if not namespace and (origin := origin_of(name)):
        kind, name = origin
        resource, text = kind.lower(), "" if order == LAST_PRIORITY else f"priority {order}"
    if tier != DEFAULT:
        text = f"tier {tier.name}, {text}".removesuffix(", ")
    option = () if namespace in ("", "default") else ("-n", namespace)
    show = Command("kubectl", (*option, "get", resource, name, "-o", "yaml"))
    return Ruling(f"Calico {kind}" if namespace else kind, name, namespace, str(show), order=text)


def _rank(policy: dict[str, Any], flow: Flow) -> float:
    """Return a policy's order relative to those from Kubernetes, which share a name prefix."""
    name, namespace, order = name_of(policy), namespace_of(policy), spec_of(policy).get("order")
    rank = math.inf if order is None else order - conversion.POLICY_ORDER
    theirs = f"{flow.own.namespace}/{conversion.POLICY_PREFIX}"
    mine = f"{namespace}/{name}" if namespace else name
    return rank or math.copysign(math.ulp(0), -1 if mine < theirs else 1)


def _evaluated(ruling: Ruling, policy: dict[str, Any], flow: Flow, labels: Labels) -> Ruling:
    near, name, namespace = [], name_of(policy), namespace_of(policy)
    ruling = ruling._replace(sort_name=f"{namespace}/{name}" if namespace else name)
    for number, written in enumerate(spec_of(policy).get(flow.direction) or (), 1):
        for rule in read_rules([written], namespace, version_of(flow.source.ip)):
            misses = tuple(_misses(rule, written, flow, labels))
            if not misses and rule.action in _ACTIONS:
                origin = dig(written, "metadata", "annotations") if origin_of(name) else None
                return ruling._replace(
                    action=_ACTIONS[rule.action],
                    rule=int((origin or {}).get(RULE_NUMBER, number)),
                    rule_name=(origin or {}).get(RULE_NAME, ""),
                )
            if rule.action in ("Allow", "Pass"):
                near.append(misses)
    return ruling._replace(misses=min(near, key=distance, default=()))


def label_sets(end: End, objects: Objects) -> Iterator[Mapping[str, str]]:
    """Yield the labels of the endpoint and then of the network sets that have an address."""
    if end.pod is not None:
        labels = conversion.endpoint_labels(dict(end.pod))
        namespace = {"metadata": {"name": end.namespace, "labels": end.namespace_labels}}
        profiles = [conversion.namespace_profile(namespace)]
        profiles += [
            conversion.account_profile(each)
            for each in objects.get("ServiceAccount", ())
            if (namespace_of(each), name_of(each))
            == (end.namespace, labels[conversion.ACCOUNT_LABEL])
        ]
        for profile in profiles:
            labels = spec_of(profile)["labelsToApply"] | labels
        yield labels
    for kind in ("NetworkSet", "GlobalNetworkSet"):
        for each in objects.get(f"{kind}.{GROUP}", ()):
            if any(map(end.is_in, spec_of(each).get("nets") or ())):
                name = namespace_of(each)
                yield {**labels_of(each), **({conversion.NAMESPACE_LABEL: name} if name else {})}


def _misses(
    rule: PolicyRule, written: Mapping[str, Any], flow: Flow, labels: Labels
) -> Iterator[UnmetCondition]:
    wanted, excluded = (_PROTOCOLS.get(each, each) for each in (rule.protocol, rule.not_protocol))
    protocol = flow.protocol.upper()
    remedy = f"Allow {flow.port_text}"
    echo = FAMILIES[version_of(flow.source.ip)].echo_request
    echoes = ((echo, None), (echo, 0))
    if wanted not in ("", flow.protocol) or excluded == flow.protocol:
        text = wanted.upper() or f"protocols other than {protocol}"
        yield UnmetCondition(3, text, f"the packet is {protocol}", remedy)
    elif rule.icmp not in (None, *echoes) or rule.not_icmp in echoes:
        yield UnmetCondition(
            2, "other ICMP types", f"an echo request has type {echo}", f"Allow ICMP type {echo}"
        )
    for side, word, entity, end, sets in (
        ("source", "from", rule.source, flow.source, labels[0]),
        ("destination", "to", rule.destination, flow.destination, labels[1]),
    ):
        yield from _address_misses(entity, written.get(side) or {}, word, end, sets)
        if (entity.ports and not _has_port(entity.ports, end, flow.protocol)) or _has_port(
            entity.not_ports, end, flow.protocol
        ):
            ports = ", ".join(entity.ports) or f"other than {', '.join(entity.not_ports)}"
            found = f"the packet has {side} port {end.port}"
            yield UnmetCondition(
                2.2, f"{word} port {ports}", found, f"Allow {side} port {end.port}"
            )


def _address_misses(
    entity: EntityRule, written: Mapping[str, Any], word: str, end: End, labels: LabelSets
) -> Iterator[UnmetCondition]:
    if (entity.nets and not any(map(end.is_in, entity.nets))) or any(
        map(end.is_in, entity.not_nets)
    ):
        nets = ", ".join(entity.nets) or "addresses"
        nets += f" except {', '.join(entity.not_nets)}" if entity.not_nets else ""
        yield UnmetCondition(
            2, f"{word} {nets}", f"{end.name} has the address {end.ip}", f"Allow {end.ip}"
        )
    found = f"{end.name} is not a pod"
    if end.pod is not None:
        found = f"{end.name} has {labels_text(end.labels)} in namespace {end.namespace}"
    remedy = f"Make a rule select {end.name}"
    if entity.selector is not None and not any(map(entity.selector.matches, labels)):
        terms = " and ".join(f'{key} "{written[key]}"' for key in _SELECTORS if written.get(key))
        also = "" if end.pod else ", nor in such a network set"
        yield UnmetCondition(2, f"{word} {terms}", found + also, remedy)
    if entity.not_selector is not None and any(map(entity.not_selector.matches, labels)):
        yield UnmetCondition(1, f'{word} notSelector "{written["notSelector"]}"', found, remedy)


def _has_port(ports: Sequence[str], end: End, protocol: str) -> bool:
    for each in ports:
        low, _, high = each.partition(":")
        if low.isdigit():
            if int(low) <= end.port <= int(high or low):
                return True
        elif end.port_named(each, protocol) == end.port:
            return True
    return False
