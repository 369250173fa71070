"""Lists the conditions of a Calico rule that a flow does not meet, in the rule's own words."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.resources.net import version_of
from podwire.agents.networkpolicy.core.flows import UnmetCondition, labels_text
from podwire.emulator.net.stack.ip.family import FAMILIES

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.calico.felix.core.model import EntityRule, PolicyRule
    from podwire.agents.networkpolicy.core.flows import End, Flow

# A flow's names for the protocols that a rule can also write differently.
_PROTOCOLS: Final = {"1": "icmp", "6": "tcp", "17": "udp", "58": "icmp", "icmpv6": "icmp"}
_SELECTORS: Final = ("selector", "namespaceSelector", "serviceAccounts")
_PREPOSITIONS: Final = {"source": "from", "destination": "to"}

# Distances, on the scale that ``networkpolicy/core/rulings.py`` explains.
_EXCLUDED_PEER: Final = 1.0
_OTHER_PEER: Final = 2.0
_OTHER_ICMP_TYPE: Final = 2.0
_OTHER_PORT: Final = 2.2
_OTHER_PROTOCOL: Final = 3.0


class FlowLabels(NamedTuple):
    """For each end of a flow, the labels of its pod and of each network set with its address."""

    source: Sequence[Mapping[str, str]]
    destination: Sequence[Mapping[str, str]]


def unmet_conditions(
    rule: PolicyRule, written: Mapping[str, Any], flow: Flow, labels: FlowLabels
) -> Iterator[UnmetCondition]:
    """Yield the conditions that a flow does not meet; ``written`` is the rule before parsing."""
    yield from _unmet_protocol(rule, flow)
    for side, entity, end, label_sets in (
        ("source", rule.source, flow.source, labels.source),
        ("destination", rule.destination, flow.destination, labels.destination),
    ):
        yield from _unmet_nets(side, entity, end)
        yield from _unmet_selectors(side, entity, written.get(side) or {}, end, label_sets)
        yield from _unmet_ports(side, entity, end, flow.protocol)


def _unmet_protocol(rule: PolicyRule, flow: Flow) -> Iterator[UnmetCondition]:
    required = _PROTOCOLS.get(rule.protocol, rule.protocol)
    excluded = _PROTOCOLS.get(rule.not_protocol, rule.not_protocol)
    if required not in ("", flow.protocol) or excluded == flow.protocol:
        actual = flow.protocol.upper()
        wanted = required.upper() or f"protocols other than {actual}"
        yield UnmetCondition(_OTHER_PROTOCOL, wanted, f"the packet is {actual}")
        return
    # The only ICMP flow is a ping.  A rule may name its type with the code 0, or without a code.
    echo_type = FAMILIES[version_of(flow.source.ip)].echo_request
    echoes = ((echo_type, None), (echo_type, 0))
    if rule.icmp not in (None, *echoes) or rule.not_icmp in echoes:
        found = f"an echo request has type {echo_type}"
        yield UnmetCondition(_OTHER_ICMP_TYPE, "other ICMP types", found)


def _unmet_nets(side: str, entity: EntityRule, end: End) -> Iterator[UnmetCondition]:
    is_included = not entity.nets or end.first_containing(entity.nets)
    if is_included and not end.first_containing(entity.not_nets):
        return
    wanted = f"{_PREPOSITIONS[side]} {', '.join(entity.nets) or 'addresses'}"
    if entity.not_nets:
        wanted += f" except {', '.join(entity.not_nets)}"
    yield UnmetCondition(_OTHER_PEER, wanted, f"{end.name} has the address {end.ip}")


def _unmet_selectors(
    side: str,
    entity: EntityRule,
    written: Mapping[str, Any],
    end: End,
    label_sets: Sequence[Mapping[str, str]],
) -> Iterator[UnmetCondition]:
    if end.pod is None:
        found = f"{end.name} is not a pod"
    else:
        found = f"{end.name} has {labels_text(end.labels)} in namespace {end.namespace}"
    if entity.selector is not None and not any(map(entity.selector.matches, label_sets)):
        terms = [f'{field} "{written[field]}"' for field in _SELECTORS if written.get(field)]
        wanted = f"{_PREPOSITIONS[side]} {' and '.join(terms)}"
        suffix = "" if end.pod else ", nor in such a network set"
        yield UnmetCondition(_OTHER_PEER, wanted, found + suffix)
    if entity.not_selector is not None and any(map(entity.not_selector.matches, label_sets)):
        wanted = f'{_PREPOSITIONS[side]} notSelector "{written["notSelector"]}"'
        yield UnmetCondition(_EXCLUDED_PEER, wanted, found)


def _unmet_ports(
    side: str, entity: EntityRule, end: End, protocol: str
) -> Iterator[UnmetCondition]:
    is_included = not entity.ports or _has_any_port(end, protocol, entity.ports)
    if is_included and not _has_any_port(end, protocol, entity.not_ports):
        return
    ports = ", ".join(entity.ports) or f"other than {', '.join(entity.not_ports)}"
    wanted = f"{_PREPOSITIONS[side]} port {ports}"
    yield UnmetCondition(_OTHER_PORT, wanted, f"the packet has {side} port {end.port}")


def _has_any_port(end: End, protocol: str, ports: Sequence[str]) -> bool:
    """Return whether an end uses one of some ports, each like ``80``, ``80:90`` or ``http``."""
    for text in ports:
        first, _, last = text.partition(":")
        if first.isdigit():
            is_used = end.has_port(protocol, int(first), int(last or first))
        else:
            is_used = end.has_port(protocol, text)
        if is_used:
            return True
    return False
