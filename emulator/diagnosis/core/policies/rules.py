"""Evaluates Kubernetes NetworkPolicies for one flow, and says which conditions it misses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.flows import Miss, Ruling, distance, labels_text
from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES, version_of
from podwire.emulator.diagnosis.core.objects import listed, show, similar
from podwire.emulator.diagnosis.core.selectors import is_typo, keys_of, narrowest_keys, pod_labels
from podwire.emulator.kube.apimachinery.labels import Requirement, from_label_selector
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.networkpolicy.core.flows import End, Flow
    from podwire.emulator.diagnosis.core.evidence import Entries, Evidence, Object

DNS_PORT: Final = 53
# The distances of misses.  SLIP is a likely mistake in the right rule; FAR suggests another rule.
SLIP, PORT, OTHER, FAR = 1.0, 1.5, 2.0, 3.0


def unmet(selector: Object | None, labels: Mapping[str, str]) -> list[Requirement]:
    """Return the terms of a label selector that the labels do not satisfy."""
    parsed = from_label_selector(selector)
    return [each for each in parsed.requirements if not each.matches(labels)] if parsed else []


def selector_text(selector: Object) -> str:
    """Return a label selector in kubectl's syntax."""
    terms = from_label_selector({"matchExpressions": selector.get("matchExpressions")})
    pairs = [f"{key}={value}" for key, value in (selector.get("matchLabels") or {}).items()]
    return ",".join([*pairs, *map(str, terms.requirements if terms else ())])


def is_misspelled(terms: list[Requirement], labels: Mapping[str, str]) -> bool:
    """Whether each unmet term differs from one of the labels by a slip in its key or value."""

    def has_slip(term: Requirement) -> bool:
        return term.operator == "in" and any(
            is_typo(value, each) if key == term.key else value == each and similar(key, [term.key])
            for key, value in labels.items()
            for each in term.values
        )

    return all(map(has_slip, terms))


def relevant_labels(terms: list[Requirement], labels: Mapping[str, str]) -> str:
    """Describe the labels that correspond to unmet terms."""
    keys, values = {term.key for term in terms}, {each for term in terms for each in term.values}
    found = {key: value for key, value in labels.items() if key in keys or value in values}
    return labels_text(found) if found else f"no label {listed(term.key for term in terms)}"


def directions(policy: Object) -> list[str]:
    """Return the directions in which a policy isolates its pods."""
    spec = policy["spec"]
    types = spec.get("policyTypes") or ["Ingress", *(["Egress"] if spec.get("egress") else [])]
    return [each.lower() for each in types]


def selects(policy: Object, pod: Object) -> bool:
    """Whether a policy is for a pod, in either direction."""
    terms = unmet(policy["spec"].get("podSelector"), pod["metadata"].get("labels") or {})
    return namespace_of(policy) == namespace_of(pod) and not terms


def _by_label(evidence: Evidence) -> Entries:
    for each in evidence.all("NetworkPolicy"):
        selector = each["spec"].get("podSelector") or {}
        yield from (
            (k, each) for k in narrowest_keys("Pod", namespace_of(each), selector, evidence)
        )


def policies_of(pod: Object, direction: str, evidence: Evidence) -> list[Object]:
    """Return the policies that isolate a pod in a direction."""
    keys = keys_of("Pod", namespace_of(pod), pod_labels(pod))
    found = (each for key in keys for each in evidence.find(_by_label, key))
    return [each for each in found if direction in directions(each) and selects(each, pod)]


def allows_pods(policy: Object) -> bool:
    """Whether a policy lets its pods connect to some others."""
    peers = (peer for rule in items(policy, "spec", "egress") for peer in items(rule, "to"))
    return any("podSelector" in peer for peer in peers)


def is_cluster_dns(end: End) -> bool:
    """Whether a flow's end is a pod of cluster DNS."""
    return (end.namespace, end.labels.get("k8s-app")) == ("kube-system", "kube-dns")


def ruling_of(policy: Object, flow: Flow) -> Ruling:
    """Return what a policy's rules decide about a flow."""
    command = str(show(policy, "networkpolicy"))
    ruling = Ruling("NetworkPolicy", name_of(policy), namespace_of(policy), command)
    near = []
    for number, rule in enumerate(items(policy, "spec", flow.direction), 1):
        peers = items(rule, flow.preposition) or [{}]
        for peer in peers:
            misses = (*_peer_misses(peer, flow), *_port_misses(items(rule, "ports"), peer, flow))
            if not misses:
                return ruling._replace(action="allow", rule=number)
            near.append(misses)
    return ruling._replace(misses=min(near, key=distance, default=()))


def _peer_misses(peer: Object, flow: Flow) -> Iterator[Miss]:
    end, word = flow.peer, flow.preposition
    pods, spaces = peer.get("podSelector"), peer.get("namespaceSelector")
    if peer.get("ipBlock"):
        yield from _block_misses(peer["ipBlock"], end, word)
        return
    if pods is None and spaces is None:
        return
    which = f"pods with {terms}" if (terms := selector_text(pods or {})) else "pods"
    where = f"namespace {flow.own.namespace}"
    if spaces is not None:
        text = selector_text(spaces)
        where = f"namespaces with {text}" if text else "any namespace"
    wanted = f"{word} {which} in {where}"
    if end.pod is None:
        yield Miss(FAR, wanted, f"{end.name} is not on the pod network, so no selector matches it")
        return
    of_pod, of_namespace = unmet(pods, end.labels), unmet(spaces, end.namespace_labels or {})
    is_foreign = spaces is None and end.namespace != flow.own.namespace
    # Selectors in one entry must both match, although they are often meant as alternatives.
    is_half = bool(pods and spaces) and bool(of_pod) != bool(of_namespace)
    both = " (one entry, so both must match)" if is_half else ""
    if is_foreign:
        yield Miss(OTHER if of_pod else SLIP, wanted, f"{end.name} is in {end.namespace}")
    if of_namespace:
        has = relevant_labels(of_namespace, end.namespace_labels or {})
        found = f"{end.name} is in namespace {end.namespace}, which has {has}"
        yield Miss(PORT if is_half else OTHER + 0.1, wanted + both, found)
    if of_pod:
        wanted = f"{word} {which}" if spaces is None and not is_foreign else wanted + both
        found = f"{end.name} has {relevant_labels(of_pod, end.labels)}"
        is_close = is_misspelled(of_pod, end.labels)
        yield Miss(SLIP if is_close else OTHER + (len(of_pod) - 1) / 10, wanted, found)


def _block_misses(block: Object, end: End, word: str) -> Iterator[Miss]:
    cidr, found = block["cidr"], f"{end.name} has the address {end.ip}"
    if (version := version_of(end.ip)) != version_of(cidr):
        is_all = cidr in DEFAULT_ROUTES.values()
        found += f", and an IPv{version_of(cidr)} ipBlock matches no IPv{version} address"
        # A block of the right version is the likelier mistake, unless this one allows everything.
        yield Miss(SLIP if is_all else FAR - 0.4, f"{word} {cidr}", found)
    elif not end.is_in(cidr):
        yield Miss(FAR - 0.5 if end.pod else OTHER, f"{word} {cidr}", found)
    elif excepted := next(filter(end.is_in, items(block, "except")), None):
        yield Miss(SLIP, f"{word} {cidr} except {excepted}", found)


def _port_misses(ports: list[Object], peer: Object, flow: Flow) -> Iterator[Miss]:
    end, texts, notes = flow.destination, [], []
    for each in ports:
        protocol, port, last = each.get("protocol") or "TCP", each.get("port"), each.get("endPort")
        number = end.port_named(port, protocol.lower()) if isinstance(port, str) else port
        is_in_range = port is None or (number and number <= end.port <= (last or number))
        if protocol.lower() == flow.protocol and is_in_range:
            return
        if port is None:
            texts.append(protocol)
        elif isinstance(port, int):
            texts.append(f"{protocol} ports {port}-{last}" if last else f"{protocol} port {port}")
        else:
            texts.append(f"the {protocol} port named {port}" + (f" ({number})" if number else ""))
            notes += [] if number else [f"{end.name} declares no {protocol} port named {port}"]
    if ports:
        is_for_dns = all(each.get("port") == DNS_PORT for each in ports)
        is_meant = end.port == DNS_PORT if is_for_dns else bool(peer)
        found = notes[0] if notes else f"the packet is for {flow.port_text}"
        if flow.protocol == "icmp":
            found = "a rule with ports never matches ICMP"
        yield Miss(PORT if is_meant else FAR, f"on {listed(texts)}", found)
