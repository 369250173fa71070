"""Finds the traffic that policies block although no author of a policy has asked for it.

``diagnose`` assumes that a policy is meant to block what it blocks.  But a pod that loses a label,
or a policy that is deleted, blocks traffic as a side effect.  There are two signs of that:

- A node has recently dropped packets that the policies allowed until such a change.
- A rule's peer matches no pod.  That is only a note, unless a changed label is the reason.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice, product
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.agents.networkpolicy.core.model import Pods, Policy
from podwire.agents.networkpolicy.core.rulings import pods_text
from podwire.diagnosis.core.journal.search import after, search
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, with_effect
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.policies.changes import (
    SELECTED_KINDS,
    deciding_undos,
    is_new_policy,
    is_policy,
)
from podwire.diagnosis.core.policies.drops import DIRECTIONS, dropping_direction, why_denied
from podwire.diagnosis.core.policies.evaluation import end_at, is_allowed, traffic_of
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import label, listed, show, subject
from podwire.diagnosis.core.views.selectors import ANY_NAMESPACE, WITH_PODS, selected
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.changes.records import ObjectKey

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.networkpolicy.core.flows import Direction
    from podwire.agents.networkpolicy.core.model import Rule
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.changes.undo import Undo

# A client that has not tried for this long has presumably stopped using the connection.
RECENT_S: Final = 600.0
# The dropped flows, and the peers without pods, for which the journal is searched.
MAX_EXAMINED: Final = 32
_ANY_PORT: Final = "tcp", None, None


class _Peer(NamedTuple):
    """A set of pods in a rule of a NetworkPolicy."""

    policy: Object
    direction: Direction
    rule: Rule
    pods: Pods


def check_side_effects(evidence: Evidence) -> Iterator[Finding]:
    """Yield one finding for each change that blocks traffic as a side effect, and the notes."""
    unmatched = list(_unmatched_peers(evidence))
    by_change: dict[int, Finding] = {}
    explained: set[ObjectKey] = set()
    with_unmatched_peer = {_key_of(peer.policy) for peer in unmatched}
    for flow, undo in _blocked_in_use(evidence):
        explained.add(undo.key)
        if id(undo.change) in by_change:
            continue
        effect = f"Nodes have recently dropped {traffic_of(flow)}."
        finding = with_effect(why_denied(flow, evidence), effect)
        # An edit is meant to block what it blocks, unless it has left a peer without any pod.
        is_edit = is_policy(undo.key) and undo.current is not None
        is_meant = is_edit and undo.key not in with_unmatched_peer
        by_change[id(undo.change)] = replace(finding, is_note=is_meant)

    unexplained = unmatched[MAX_EXAMINED:]
    for peer in unmatched[:MAX_EXAMINED]:
        if lost := _lost_by_label(peer, evidence):
            flow, undo = lost
            if id(undo.change) not in by_change:
                by_change[id(undo.change)] = why_denied(flow, evidence)
        elif _key_of(peer.policy) not in explained:
            unexplained.append(peer)
    for finding in by_change.values():
        # While a workload is rolled out with new labels, such drops may end by themselves.
        yield replace(finding, depth=Depth.WORKLOAD)
    yield from _notes(unexplained)


def _key_of(policy: Object) -> ObjectKey:
    return ObjectKey("networking.k8s.io", "NetworkPolicy", namespace_of(policy), name_of(policy))


# Recent drops


def _blocked_in_use(evidence: Evidence) -> Iterator[tuple[Flow, Undo]]:
    """Yield the flows that were dropped since a change has denied them, each with its undo."""
    if not evidence.object_changes:
        return
    for flow, age_s in islice(_recent_denials(evidence), MAX_EXAMINED):
        undos = deciding_undos(flow, evidence)
        if not undos or is_new_policy(undos[0]):
            continue
        # Earlier drops have another cause.
        if age_s <= evidence.journal_time - undos[0].change["time"]:
            yield flow, undos[0]


def _recent_denials(evidence: Evidence) -> Iterator[tuple[Flow, float]]:
    """Yield the flows that policies have dropped and still deny, with their age; newest first."""
    ages: dict[tuple[Direction, str, str, str, int], float] = {}
    for node in evidence.nodes.values():
        history = node["history"]
        if history is None:
            continue
        for drop in history["drops"]:
            age_s = history["now"] - drop["last"]
            direction = dropping_direction(drop["detail"], evidence)
            if direction is None or drop["is_reply"] or not drop["source"] or age_s > RECENT_S:
                continue
            if version_of(drop["source"]) == evidence.version:
                key = direction, drop["protocol"], drop["source"], drop["destination"], drop["port"]
                ages[key] = min(age_s, ages.get(key, age_s))
    for key in sorted(ages, key=ages.__getitem__):
        direction, protocol, source, destination, port = key
        ends = end_at(source, 0, evidence), end_at(destination, port, evidence)
        flow = Flow(direction, protocol, *ends)
        if flow.own.pod and not is_allowed(flow, evidence):
            yield flow, ages[key]


# Peers without pods


def _unmatched_peers(evidence: Evidence) -> Iterator[_Peer]:
    """Yield the peers that match no pod or workload, in policies that are in effect."""
    if not any(node["enforces_policies"] for node in evidence.nodes.values()):
        return
    for obj in evidence.all("NetworkPolicy"):
        policy = Policy(obj)
        if not any(_running_pods(policy, evidence)):
            continue
        for direction in DIRECTIONS:
            for rule in policy.rules(direction) if direction in policy.directions else ():
                peers = [_Peer(obj, direction, rule, p) for p in rule.peers if isinstance(p, Pods)]
                for peer in peers:
                    if not any(any(_matched(peer, kind, evidence)) for kind in WITH_PODS):
                        yield peer


def _matched(peer: _Peer, kind: str, evidence: Evidence) -> Iterator[Object]:
    """Yield the pods that a peer matches, or the workloads whose pods it would match."""
    selector, namespaces = dict(peer.pods.labels.written), peer.pods.namespaces
    if namespaces is None:
        yield from selected(kind, namespace_of(peer.policy), selector, evidence)
        return
    for obj in selected(kind, ANY_NAMESPACE, selector, evidence):
        namespace = evidence.get("Namespace", namespace_of(obj))
        if not namespaces.unmet(dig(namespace, "metadata", "labels") or {}):
            yield obj


def _addresses(pods: Iterator[Object], evidence: Evidence) -> Iterator[str]:
    """Yield the addresses of those pods that policies apply to."""
    for pod in pods:
        address: str = dig(pod, "status", "podIP") or ""
        if address in evidence.pods_by_address:
            yield address


def _running_pods(policy: Policy, evidence: Evidence) -> Iterator[str]:
    """Yield the addresses of the pods that a policy selects."""
    pods = selected("Pod", policy.namespace, dict(policy.pods.written), evidence)
    return _addresses(pods, evidence)


def _lost_by_label(peer: _Peer, evidence: Evidence) -> tuple[Flow, Undo] | None:
    """Return a flow that a peer admitted until a label changed, and that is denied since."""

    def matched(trial: Evidence) -> list[str]:
        return list(_addresses(_matched(peer, "Pod", trial), evidence))

    edits = search(evidence).of_kinds(*SELECTED_KINDS).where(lambda each: each.differences)
    undo = edits.repair(matched)
    if undo is None:
        return None
    flow = next(_usable_flows(peer, matched(after(undo, evidence)), evidence), None)
    if flow is None or is_allowed(flow, evidence):
        return None
    deciding = deciding_undos(flow, evidence)
    return (flow, undo) if deciding and deciding[0].change is undo.change else None


def _usable_flows(peer: _Peer, former: list[str], evidence: Evidence) -> Iterator[Flow]:
    """Yield the flows that a peer's rule would allow if it matched the ``former`` addresses.

    Those to a closed port are left out, since no client can have used them.
    """
    own = list(_running_pods(Policy(peer.policy), evidence))
    clients, servers = (former, own) if peer.direction == "ingress" else (own, former)
    source = end_at(clients[0], 0, evidence)
    for server, (protocol, port, last) in product(servers, peer.rule.ports or [_ANY_PORT]):
        destination = end_at(server, 0, evidence)
        number = destination.port_named(port, protocol) if isinstance(port, str) else port
        is_range = last is not None and last != port
        if not number or is_range or not is_closed(server, number, protocol, evidence):
            yield Flow(peer.direction, protocol, source, destination._replace(port=number or 0))


def _notes(peers: list[_Peer]) -> Iterator[Finding]:
    """Yield one note for each policy that has some of these peers."""
    for key, own in by_key((_key_of(peer.policy), peer) for peer in peers).items():
        policy = own[0].policy
        texts = []
        for peer in own:
            preposition = "from" if peer.direction == "ingress" else "to"
            texts.append(f"{peer.direction} {preposition} {pods_text(peer.pods, key.namespace)}")
        yield Finding(
            FindingKind.POLICY_PEER_UNMATCHED,
            Depth.SERVICE,
            f"NetworkPolicy {label(policy)} allows {listed(texts)}, but there are no such pods",
            Remedy(
                "Correct the selector if it is for running pods; see", show(policy, "networkpolicy")
            ),
            subject("NetworkPolicy", policy),
            is_note=True,
        )
