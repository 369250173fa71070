"""Finds the change of the journal since which policies deny a flow, and checks its undo.

When a pod loses the label that a rule admits, the packet is dropped by a default-deny policy that
has worked all along.  So the verdict is repeated after each of the journal's undos, and the
newest change without which the flow is allowed is the cause.

An undo can do more than repair one flow.  Each undo of that change is therefore compared on a
sample of other flows, in three states of the cluster:

    before the change   today     after the undo
    denied              denied    allowed          it opens something new, and is not offered
    allowed             denied    denied           it repairs too little; a larger undo is better
    any                 allowed   denied           it blocks something, which the remedy states
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.networkpolicy.core.flows import Flow
from podwire.agents.networkpolicy.core.verdicts import first_match
from podwire.diagnosis.core.journal.search import after, after_all, search
from podwire.diagnosis.core.journal.undoing import (
    by_undoing,
    caused_by,
    changed_subject,
)
from podwire.diagnosis.core.model.finding import advising_first, as_clause
from podwire.diagnosis.core.policies.evaluation import (
    end_at,
    is_allowed,
    rulings,
    traffic_of,
)
from podwire.diagnosis.core.policies.needs import denied_dns_queries
from podwire.diagnosis.core.policies.remedies import stable_labels
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import label, listed, selected_pods, subject
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.kube.apimachinery.objects import items, name_of, namespace_of
from podwire.emulator.kube.changes.records import ObjectChange, ObjectKey, key_of, object_of
from podwire.emulator.kube.changes.undo import joined, whole_undo

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.agents.networkpolicy.core.flows import End
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding, Subject
    from podwire.emulator.kube.changes.undo import Undo

# The sample has flows between the two ends and this many other kinds of pods, on so many ports.
MAX_OTHER_PODS: Final = 12
MAX_PORTS: Final = 6
# The kinds that policies select by their labels, and those that Calico's policies refer to.
SELECTED_KINDS: Final = ("Pod", *WORKLOADS, "Namespace", "ServiceAccount")
_CALICO_PARTS: Final = ("Tier", "NetworkSet", "GlobalNetworkSet")


class _Outcome(NamedTuple):
    """What an undo does to the sample of other flows; see the table above."""

    undo: Undo
    opened: list[Flow]
    unrepaired: list[Flow]
    blocked: list[Flow]


def deciding_undos(flow: Flow, evidence: Evidence) -> list[Undo]:
    """Return the undos that allow a denied flow, all of the newest change that has any.

    There are none if one of the flow's pods is newer than that change, so that it never worked.
    """
    pods = [dict(end.pod) for end in (flow.source, flow.destination) if end.pod]
    sources = {source for pod in pods for source in (subject("Pod", pod), workload_of(pod))}
    newer = search(evidence).until(
        lambda undo: not undo.result and changed_subject(undo) in sources
    )
    suspects = newer.where(lambda undo: _is_related(undo, flow, sources))
    allows = partial(_is_allowed_in, flow=flow)
    first = None if allows(evidence) else suspects.repair(allows)
    if first is None:
        return []
    of_change = suspects.where(lambda undo: undo.change is first.change)
    return [undo for undo, is_repaired in of_change.trials(allows) if is_repaired]


def _is_related(undo: Undo, flow: Flow, sources: set[Subject]) -> bool:
    """Return whether an undo can matter to a flow between the pods of some ``sources``."""
    if is_policy(undo.key):
        return undo.key.namespace in ("", flow.own.namespace)
    is_of_other_pod = undo.key.kind in ("Pod", *WORKLOADS) and changed_subject(undo) not in sources
    return _can_decide(undo) and not is_of_other_pod


def _can_decide(undo: Undo) -> bool:
    """Return whether an undo changes the policies, or edits an object that they select."""
    if undo.key.kind in SELECTED_KINDS:
        return bool(undo.differences)
    return is_policy(undo.key) or undo.key.kind in _CALICO_PARTS


def is_policy(key: ObjectKey) -> bool:
    """Return whether an object is a network policy of any kind."""
    return key.kind.endswith("NetworkPolicy")


def _in_trial(flow: Flow, trial: Evidence) -> Flow:
    """Return a flow whose ends have the labels that they have in a trial."""

    def relabeled(end: End) -> End:
        # An undo that moves a pod into its node's network would only evade the policies.
        is_pod = end.pod and end.ip in trial.pods_by_address
        return end_at(end.ip, end.port, trial) if is_pod else end

    return flow._replace(source=relabeled(flow.source), destination=relabeled(flow.destination))


def _is_allowed_in(trial: Evidence, flow: Flow) -> bool:
    return is_allowed(_in_trial(flow, trial), trial)


def is_new_policy(undo: Undo) -> bool:
    """Return whether an undo deletes a policy, whose author presumably wants it."""
    return undo.result is None and is_policy(undo.key)


def with_change(
    finding: Finding, flow: Flow, service: Object | None, evidence: Evidence
) -> Finding:
    """Name the change behind the denial of a flow, and make its undo the remedy if that is safe.

    ``service`` is the one through which the flow reached its destination, if any.
    """
    undos = deciding_undos(flow, evidence)
    undos = [undo for undo in undos if service not in _services_left(undo, evidence)]
    undos = [undo for undo in undos if not _blocks_other_end(undo, flow, evidence)]
    if not undos:
        return finding
    if is_new_policy(undos[0]):
        return _without_logging_policy(finding, undos[0], flow, evidence)
    safe = [outcome for outcome in _outcomes(undos, flow, evidence) if not outcome.opened]
    if not safe:
        return _blaming(undos[0], finding, flow, evidence)
    # The undos are ordered by their size, and the first of equally good ones wins.
    best = min(safe, key=lambda outcome: (len(outcome.unrepaired), len(outcome.blocked)))
    return replace(_blaming(best.undo, finding, flow, evidence), remedy=_remedy(best, evidence))


def _blocks_other_end(undo: Undo, flow: Flow, evidence: Evidence) -> bool:
    """Return whether an undo only moves the denial of a flow to its other end."""
    other = flow._replace(direction="egress" if flow.direction == "ingress" else "ingress")
    if not other.own.pod or not is_allowed(other, evidence):
        return False
    return not _is_allowed_in(after(undo, evidence), other)


def _without_logging_policy(
    finding: Finding, deletion: Undo, flow: Flow, evidence: Evidence
) -> Finding:
    """Offer to delete a new policy that only logs, if it isolates cluster DNS too.

    Its author has overlooked that it isolates the pods that it selects.  Admitting one flow would
    leave all others blocked.
    """
    rules = [
        *items(deletion.current, "spec", "ingress"),
        *items(deletion.current, "spec", "egress"),
    ]
    if {rule.get("action") for rule in rules} != {"Log"}:
        return finding
    queries = denied_dns_queries(flow.source, evidence)
    trial = after(deletion, evidence)
    if not queries or not all(_is_allowed_in(trial, query) for query in queries):
        return finding
    (outcome,) = _outcomes([deletion], flow, evidence)
    if outcome.opened:
        return finding
    reason = "The new policy only logs, but blocks even cluster DNS."
    return advising_first(replace(finding, remedy=_remedy(outcome, evidence)), reason)


def _blaming(undo: Undo, finding: Finding, flow: Flow, evidence: Evidence) -> Finding:
    """Return a finding whose cause begins with a change."""
    trial = after(undo, evidence)
    allowing = first_match(rulings(_in_trial(flow, trial), trial))
    is_other_policy = allowing is not None and allowing.name != finding.subject.name
    if not is_other_policy or first_match(rulings(flow, evidence)):
        consequence = as_clause(finding.cause)
    elif undo.current is None and is_policy(undo.key):
        consequence = f"no policy allows {traffic_of(flow)} any more"
    else:
        # The policy that drops the packet has only ever isolated the pod.
        consequence = f"{allowing} no longer allows {traffic_of(flow)}"
    return caused_by(undo, finding, consequence)


def _remedy(outcome: _Outcome, evidence: Evidence) -> str:
    """Return the remedy of an undo, with everything that it takes away."""
    undo = outcome.undo
    action = "undo that change"
    if undo.current is None:
        action = f"create the {undo.key.kind} again"
    elif undo.result is None:
        action = f"delete the {undo.key.kind}"
    losses = []
    if outcome.blocked:
        losses.append(f"blocks {listed(map(traffic_of, outcome.blocked))}")
    if services := _services_left(undo, evidence):
        losses.append(f"takes pods out of Service {listed(map(label, services))}")
    if losses:
        action += f", which also {' and '.join(losses)}"
    return by_undoing(undo, f"If that was not intended, {action}")


def _services_left(undo: Undo, evidence: Evidence) -> list[Object]:
    """Return the Services that would lose a pod, because an undo changes its labels."""
    if is_policy(undo.key) or not undo.key.namespace:
        return []
    trial = after(undo, evidence)
    services = []
    for service in evidence.all("Service"):
        if namespace_of(service) != undo.key.namespace:
            continue
        remaining = set(map(name_of, selected_pods(service, trial)))
        if not remaining.issuperset(map(name_of, selected_pods(service, evidence))):
            services.append(service)
    return services


# The sample of other flows


def _outcomes(undos: Sequence[Undo], flow: Flow, evidence: Evidence) -> Iterator[_Outcome]:
    """Compare the smallest and the largest undo of one change on other flows."""
    earlier = _before(undos[0].change, evidence)
    sample = list(_other_flows(flow, undos[-1], evidence))
    today = [connects(each, evidence) for each in sample]
    formerly = [connects(each, earlier) for each in sample]
    for undo in undos[:1] if len(undos) == 1 else (undos[0], undos[-1]):
        outcome = _Outcome(undo, opened=[], unrepaired=[], blocked=[])
        trial = after(undo, evidence)
        for other, works_today, worked in zip(sample, today, formerly, strict=True):
            would_work = connects(other, trial)
            if would_work and not works_today and not worked:
                outcome.opened.append(other)
            elif works_today and not would_work:
                server = other.destination
                if not is_closed(server.ip, server.port, other.protocol, evidence):
                    outcome.blocked.append(other)
            elif worked and not would_work:
                outcome.unrepaired.append(other)
        yield outcome


def _before(change: ObjectChange, evidence: Evidence) -> Evidence:
    """Return the evidence without a change and all later ones; pods created since then stay."""
    earliest: dict[ObjectKey, ObjectChange] = {}
    for each in joined(evidence.object_changes):
        if each["time"] >= change["time"]:
            earliest.setdefault(key_of(object_of(each)), each)
    undos = []
    for key, first in earliest.items():
        current = evidence.changed_objects.get(key)
        if first["before"] or current:
            undos.append(whole_undo({**first, "after": current}, current))
    return after_all([undo for undo in undos if undo and _can_decide(undo)], evidence)


def connects(flow: Flow, trial: Evidence) -> bool:
    """Return whether the policies of both ends allow a flow."""
    flow = _in_trial(flow, trial)
    for directed in (flow._replace(direction="egress"), flow._replace(direction="ingress")):
        if directed.own.pod and not is_allowed(directed, trial):
            return False
    return True


def _other_flows(flow: Flow, undo: Undo, evidence: Evidence) -> Iterator[Flow]:
    """Yield the flows between each end of a flow and the other pods, in both directions."""
    ends = [flow.source, flow.destination]
    others = _other_pods(flow, evidence)
    pairs = [*product(ends, ends), *product(ends, others), *product(others, ends)]
    ports = [(flow.protocol, flow.destination.port)]
    for obj in (undo.result, undo.current, *_policies_of_ends(flow, evidence)):
        ports += _ports_in(obj)
    for (source, destination), (protocol, port) in product(
        pairs, list(dict.fromkeys(ports))[:MAX_PORTS]
    ):
        if source.ip != destination.ip and (source.pod or destination.pod):
            yield Flow("ingress", protocol, source, destination._replace(port=port))


def _other_pods(flow: Flow, evidence: Evidence) -> list[End]:
    """Return one pod of each kind that policies can distinguish; the flow's neighbors first."""
    by_kind = {}
    for address, pod in evidence.pods_by_address.items():
        if address not in (flow.source.ip, flow.destination.ip):
            by_kind[namespace_of(pod), frozenset(stable_labels(pod).items())] = address
    pods = [end_at(address, port=0, evidence=evidence) for address in by_kind.values()]
    pods.sort(key=lambda pod: pod.namespace not in (flow.own.namespace, flow.peer.namespace))
    return pods[:MAX_OTHER_PODS]


def _policies_of_ends(flow: Flow, evidence: Evidence) -> list[Object]:
    """Return the policies of any kind that are global, or in the namespace of one of the ends."""
    namespaces = "", flow.source.namespace, flow.destination.namespace
    kinds = [kind for kind in evidence.objects if "NetworkPolicy" in kind]
    return [obj for kind in kinds for obj in evidence.all(kind) if namespace_of(obj) in namespaces]


def _ports_in(value: Any, protocol: str = "tcp") -> Iterator[tuple[str, int]]:
    """Yield the protocols and the port numbers that a policy of any kind mentions."""
    if isinstance(value, list):
        for item in value:
            yield from _ports_in(item, protocol)
    if not isinstance(value, dict):
        return
    protocol = str(value.get("protocol") or protocol).lower()
    for key, field in value.items():
        if key not in ("port", "ports", "number"):
            yield from _ports_in(field, key if key in ("tcp", "udp") else protocol)
            continue
        for item in field if isinstance(field, list) else [field]:
            if isinstance(item, int):
                yield protocol, item
            else:
                yield from _ports_in(item, protocol)
