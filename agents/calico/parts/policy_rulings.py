"""Evaluates Calico's own policies for one flow, to explain a drop."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.felix.core.entities import policy_selector, read_rules
from podwire.agents.calico.felix.core.state_reader import types_of
from podwire.agents.calico.kubecontrollers.core import conversion
from podwire.agents.calico.resources.crds import GROUP
from podwire.agents.calico.resources.kinds import labels_of, name_of, namespace_of, spec_of
from podwire.agents.calico.resources.net import version_of
from podwire.agents.calico.resources.unenforced import applies_to_workloads
from podwire.agents.networkpolicy.core.flows import Miss, Ruling, distance, labels_text
from podwire.emulator.base.commands import Command
from podwire.emulator.net.stack.ip.family import FAMILIES

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.calico.felix.core.model import EntityRule, PolicyRule
    from podwire.agents.networkpolicy.core.flows import End, Flow

    Objects = Mapping[str, Sequence[dict[str, Any]]]

_PROTOCOLS: Final = {"1": "icmp", "6": "tcp", "17": "udp", "58": "icmp", "icmpv6": "icmp"}
_SELECTORS: Final = ("selector", "namespaceSelector", "serviceAccounts")


def rulings(flow: Flow, objects: Objects) -> Iterator[Ruling]:
    """Yield the decision of each policy that selects the flow's pod."""
    own = _label_sets(flow.own, objects)[:1] if flow.own.pod else []
    for kind in ("GlobalNetworkPolicy", "NetworkPolicy"):
        for policy in objects.get(f"{kind}.{GROUP}", ()):
            spec = spec_of(policy)
            if (
                not name_of(policy).startswith(conversion.POLICY_PREFIX)
                and applies_to_workloads(spec)
                and flow.direction.capitalize() in types_of(spec)
                and any(map(policy_selector(spec, namespace_of(policy)).matches, own))
            ):
                yield _ruling(kind, policy, flow, objects)


def _ruling(kind: str, policy: dict[str, Any], flow: Flow, objects: Objects) -> Ruling:
    spec, name, namespace = spec_of(policy), name_of(policy), namespace_of(policy)
    order, option = spec.get("order"), () if namespace in ("", "default") else ("-n", namespace)
    rank = math.inf if order is None else order - conversion.POLICY_ORDER
    # Policies of equal order are sorted by name; those from Kubernetes share a prefix.
    theirs = f"{flow.own.namespace}/{conversion.POLICY_PREFIX}"
    mine = f"{namespace}/{name}" if namespace else name
    ruling = Ruling(
        "Calico NetworkPolicy" if namespace else kind,
        name,
        namespace,
        str(Command("kubectl", (*option, "get", f"{kind.lower()}.{GROUP}", name, "-o", "yaml"))),
        rank=rank or math.copysign(math.ulp(0), -1 if mine < theirs else 1),
        order="no order" if order is None else f"order {order:g}",
    )
    near = []
    for number, written in enumerate(spec.get(flow.direction) or (), 1):
        for rule in read_rules([written], namespace, version_of(flow.source.ip)):
            misses = tuple(_misses(rule, written, flow, objects))
            if not misses and rule.action != "Log":
                # Pass leaves the decision to the namespace's profile, which allows everything.
                is_denied = rule.action == "Deny"
                return ruling._replace(action="deny" if is_denied else "allow", rule=number)
            if rule.action in ("Allow", "Pass"):
                near.append(misses)
    return ruling._replace(misses=min(near, key=distance, default=()))


def _label_sets(end: End, objects: Objects) -> list[Mapping[str, str]]:
    """Return the labels of the endpoint and of the network sets that have an address."""
    found: list[Mapping[str, str]] = []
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
        found.append(labels)
    for kind in ("NetworkSet", "GlobalNetworkSet"):
        for each in objects.get(f"{kind}.{GROUP}", ()):
            if any(map(end.is_in, spec_of(each).get("nets") or ())):
                name = namespace_of(each)
                found.append(
                    {**labels_of(each), **({conversion.NAMESPACE_LABEL: name} if name else {})}
                )
    return found


def _misses(
    rule: PolicyRule, written: Mapping[str, Any], flow: Flow, objects: Objects
) -> Iterator[Miss]:
    wanted, excluded = (_PROTOCOLS.get(each, each) for each in (rule.protocol, rule.not_protocol))
    protocol = flow.protocol.upper()
    remedy = f"Allow {flow.port_text}"
    echo = FAMILIES[version_of(flow.source.ip)].echo_request
    echoes = ((echo, None), (echo, 0))
    if wanted not in ("", flow.protocol) or excluded == flow.protocol:
        text = wanted.upper() or f"protocols other than {protocol}"
        yield Miss(3, text, f"the packet is {protocol}", remedy)
    elif rule.icmp not in (None, *echoes) or rule.not_icmp in echoes:
        yield Miss(
            2, "other ICMP types", f"an echo request has type {echo}", f"Allow ICMP type {echo}"
        )
    for side, word, entity, end in (
        ("source", "from", rule.source, flow.source),
        ("destination", "to", rule.destination, flow.destination),
    ):
        yield from _address_misses(entity, written.get(side) or {}, word, end, objects)
        if (entity.ports and not _has_port(entity.ports, end, flow.protocol)) or _has_port(
            entity.not_ports, end, flow.protocol
        ):
            ports = ", ".join(entity.ports) or f"other than {', '.join(entity.not_ports)}"
            found = f"the packet has {side} port {end.port}"
            yield Miss(2.2, f"{word} port {ports}", found, f"Allow {side} port {end.port}")


def _address_misses(
    entity: EntityRule, written: Mapping[str, Any], word: str, end: End, objects: Objects
) -> Iterator[Miss]:
    if (entity.nets and not any(map(end.is_in, entity.nets))) or any(
        map(end.is_in, entity.not_nets)
    ):
        nets = ", ".join(entity.nets) or "addresses"
        nets += f" except {', '.join(entity.not_nets)}" if entity.not_nets else ""
        yield Miss(2, f"{word} {nets}", f"{end.name} has the address {end.ip}", f"Allow {end.ip}")
    labels = _label_sets(end, objects)
    found = f"{end.name} is not a pod"
    if end.pod is not None:
        found = f"{end.name} has {labels_text(end.labels)} in namespace {end.namespace}"
    remedy = f"Make a rule select {end.name}"
    if entity.selector is not None and not any(map(entity.selector.matches, labels)):
        terms = " and ".join(f'{key} "{written[key]}"' for key in _SELECTORS if written.get(key))
        yield Miss(2, f"{word} {terms}", found, remedy)
    if entity.not_selector is not None and any(map(entity.not_selector.matches, labels)):
        yield Miss(1, f'{word} notSelector "{written["notSelector"]}"', found, remedy)


def _has_port(ports: Sequence[str], end: End, protocol: str) -> bool:
    for each in ports:
        low, _, high = each.partition(":")
        if low.isdigit():
            if int(low) <= end.port <= int(high or low):
                return True
        elif end.port_named(each, protocol) == end.port:
            return True
    return False
