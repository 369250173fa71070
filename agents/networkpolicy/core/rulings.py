"""Evaluates a parsed NetworkPolicy for one flow, and names the conditions that the flow misses."""

from __future__ import annotations

from difflib import get_close_matches
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import Ruling, UnmetCondition, distance, labels_text
from podwire.agents.networkpolicy.core.model import Block
from podwire.emulator.base.commands import Command
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import is_typo, similar
from podwire.emulator.kube.apimachinery.labels import format_label_selector

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.networkpolicy.core.flows import End, Flow
    from podwire.agents.networkpolicy.core.model import Labels, Pods, Policy, Port

DNS_PORT: Final = 53
MAX_LISTED: Final = 3
# The distances of misses.  _SLIP is a likely mistake in the right rule; _FAR suggests another rule.
_SLIP, _PORT, _OTHER, _FAR = 1.0, 1.5, 2.0, 3.0


def ruling_of(policy: Policy, flow: Flow) -> Ruling:
    """Return what a policy's rules decide about a flow."""
    option = () if policy.namespace == "default" else ("-n", policy.namespace)
    show = Command("kubectl", (*option, "get", "networkpolicy", policy.name, "-o", "yaml"))
    ruling = Ruling("NetworkPolicy", policy.name, policy.namespace, str(show))
    near = []
    for number, rule in enumerate(policy.rules(flow.direction), 1):
        for peer in rule.peers:
            misses = tuple(_port_misses(rule.ports, flow, has_peer=peer is not None))
            if isinstance(peer, Block):
                misses = (*_block_misses(peer, flow.peer, flow.preposition), *misses)
            elif peer is not None:
                misses = (*_pod_misses(peer, flow), *misses)
            if not misses:
                return ruling._replace(action="allow", rule=number)
            near.append(misses)
    return ruling._replace(misses=min(near, key=distance, default=()))


def relevant_labels(selector: Labels, labels: Mapping[str, str]) -> str:
    """Describe the labels that correspond to the terms that they do not satisfy."""
    terms = selector.unmet(labels)
    keys, values = [term.key for term in terms], {each for term in terms for each in term.values}
    found = {key: value for key, value in labels.items() if key in keys or value in values}
    return labels_text(found) if found else f"no label {listed(keys, MAX_LISTED)}"


def is_near_miss(policy: Policy, labels: Mapping[str, str]) -> bool:
    """Whether each unmet term differs from one of a pod's labels by a slip in its key or value."""
    return all(
        term.operator == "in"
        and any(
            is_typo(value, each) if key == term.key else value == each and similar(key, [term.key])
            for key, value in labels.items()
            for each in term.values
        )
        for term in policy.pods.unmet(labels)
    )


def _described(plural: str, selector: Labels) -> str:
    text = format_label_selector(selector.written)
    return f"{plural} with {text}" if selector.parsed.requirements else f"all {plural}"


def _pod_misses(peer: Pods, flow: Flow) -> Iterator[UnmetCondition]:
    end, spaces, space_labels = flow.peer, peer.namespaces, flow.peer.namespace_labels or {}
    where = _described("namespaces", spaces) if spaces else f"namespace {flow.own.namespace}"
    wanted = f"{flow.preposition} {_described('pods', peer.labels)} in {where}"
    if end.pod is None:
        yield UnmetCondition(
            _FAR, wanted, f"{end.name} is not on the pod network, so no selector matches it"
        )
        return
    of_pod, of_namespace = peer.labels.unmet(end.labels), spaces and spaces.unmet(space_labels)
    # Selectors in one entry must both match, although they are often meant as alternatives.
    has_both = spaces and spaces.written and peer.labels.written
    is_half = has_both and bool(of_pod) != bool(of_namespace)
    wanted += " (one entry, so both must match)" if is_half else ""
    if spaces is None and end.namespace != flow.own.namespace:
        yield UnmetCondition(
            _OTHER if of_pod else _SLIP, wanted, f"{end.name} is in {end.namespace}"
        )
    if spaces and of_namespace:
        has = relevant_labels(spaces, space_labels)
        found = f"{end.name} is in namespace {end.namespace}, which has {has}"
        yield UnmetCondition(_PORT if is_half else _OTHER + 0.1, wanted, found)
    if of_pod:
        is_close = all(
            term.operator == "in"
            and any(get_close_matches(each, end.labels.values()) for each in term.values)
            for term in of_pod
        )
        found = f"{end.name} has {relevant_labels(peer.labels, end.labels)}"
        yield UnmetCondition(_SLIP if is_close else _OTHER + (len(of_pod) - 1) / 10, wanted, found)


def _block_misses(block: Block, end: End, word: str) -> Iterator[UnmetCondition]:
    wanted, found = f"{word} {block.cidr}", f"{end.name} has the address {end.ip}"
    if (version := ip_address(end.ip).version) != block.version:
        found += f", and an IPv{block.version} ipBlock matches no IPv{version} address"
        # A block of the right version is the likelier mistake, unless this one allows everything.
        yield UnmetCondition(_SLIP if block.cidr.endswith("/0") else _FAR - 0.4, wanted, found)
    elif not end.is_in(block.cidr):
        yield UnmetCondition(_FAR - 0.5 if end.pod else _OTHER, wanted, found)
    elif excepted := next(filter(end.is_in, block.excepted), None):
        yield UnmetCondition(_SLIP, f"{wanted} except {excepted}", found)


def _port_misses(ports: Sequence[Port], flow: Flow, *, has_peer: bool) -> Iterator[UnmetCondition]:
    end, texts, found = flow.destination, [], f"the packet is for {flow.port_text}"
    for protocol, port, last in ports:
        number = end.port_named(port, protocol) if isinstance(port, str) else port
        is_in_range = port is None or (number and number <= end.port <= (last or number))
        if protocol == flow.protocol and is_in_range:
            return
        text = protocol.upper() + (f" port {port}" if port else "") + (f"-{last}" if last else "")
        texts.append(f"{text} ({number})" if number and number != port else text)
        if port and not number:
            found = f"{end.name} declares no {protocol.upper()} port named {port}"
    if ports:
        is_for_dns = all(each.port == DNS_PORT for each in ports)
        is_meant = end.port == DNS_PORT if is_for_dns else has_peer
        if flow.protocol == "icmp":
            found = "a rule with ports never matches ICMP"
        yield UnmetCondition(_PORT if is_meant else _FAR, f"on {listed(texts, MAX_LISTED)}", found)
