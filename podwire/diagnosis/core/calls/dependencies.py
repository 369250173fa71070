"""Explains a pod that crashes, waits, is unready or does not listen by the calls that it made.

No object states what a pod needs, but its node records the calls that fail.  The cause of such a
call becomes the pod's cause if the pod needs the call (``necessity``), and is only mentioned
otherwise.  That cause can be another such pod, so the result is a chain of ``Link``s, which
``diagnosis/failing_pods.py`` collects.  This module chooses the pods and words the findings.
"""

from __future__ import annotations

from dataclasses import replace
from functools import reduce
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.diagnosis.core.calls.necessity import calls_of_probes, is_in_doubt
from podwire.diagnosis.core.flows.outcomes import same_fault, unchecked
from podwire.diagnosis.core.journal.undoing import continued
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    advising_first,
    as_clause,
    remedy_in,
    replacing,
)
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.routing.machines import failed_machines
from podwire.diagnosis.core.services.activity import (
    failed_calls,
    failing_container,
    last_line,
    may_listen,
)
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.pods import PASSING, is_ready, why_not_ready
from podwire.diagnosis.core.views.objects import (
    kubectl,
    label,
    listed,
    machine_of,
    selected_pods,
    subject,
)
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import FailedCall

MAX_LINE_CHARACTERS: Final = 240
# While an application is being installed, its pods wait for each other this long.
MIN_WAIT_S: Final = 20.0
# The states of a pod for which its own program can be responsible.
_OF_PROGRAM: Final = (
    FindingKind.POD_CRASH,
    FindingKind.POD_PROBE,
    FindingKind.POD_STARTING,
    FindingKind.POD_STUCK,
    FindingKind.POD_FINISHED,
)
# A pod without a probe is ready whenever it runs, also before it listens and between its crashes.
_OF_READY_PODS: Final = (FindingKind.NO_LISTENER, FindingKind.FLAPPING)
# These name a Service, although one of its endpoints may not have started its server.
_OF_ENDPOINTS: Final = (FindingKind.TARGET_PORT, FindingKind.ENDPOINT_CLOSED, FindingKind.SYMPTOM)
_PUBLISH: Final = "set publishNotReadyAddresses in the Service"
_HEDGE: Final = "fails too, which may or may not be the reason"


class Link(NamedTuple):
    """A pod that does not serve, its failed call if it has one, and the cause of that if known."""

    pod: Object
    call: FailedCall | None = None
    cause: Finding | None = None
    # Whether the pod fails because of the call, and not only along with it; see ``necessity``.
    is_needed: bool = False
    # Why the call's path cannot be followed, if that is the reason for the lack of a cause.
    absence: Finding | None = None


class Explanation(NamedTuple):
    """A root cause, and a sentence on each pod that fails because of it, the nearest first."""

    root: Finding
    effects: tuple[str, ...] = ()

    @property
    def finding(self) -> Finding:
        """The root cause, whose sentence continues with the effects."""
        return reduce(continued, map(as_clause, self.effects), self.root)


def symptom_of(pod: Object, evidence: Evidence) -> Finding | None:
    """Return how a pod fails to serve; None if it serves, or if its program is not at fault."""
    container = failing_container(pod, evidence)
    if container is None:
        return None
    if finding := why_not_ready(pod, evidence):
        return finding if finding.kind in _OF_PROGRAM else None
    cause = f"Pod {label(pod)} listens on no port in its container {container['name']}"
    remedy = Remedy("Read its log", kubectl("logs", pod, "", "-c", container["name"]))
    return Finding(FindingKind.NO_LISTENER, Depth.WORKLOAD, cause, remedy, subject("Pod", pod))


def failing_pod(finding: Finding, evidence: Evidence) -> Object | None:
    """Return the pod at whose program the explanation of a finding ends, or None."""
    obj = evidence.get(*finding.subject)
    pods = []
    if obj and finding.subject.kind == "Pod" and finding.kind in _OF_PROGRAM:
        pods = [obj]
    elif obj and finding.subject.kind == "Pod" and finding.kind in _OF_READY_PODS:
        container = failing_container(obj, evidence)
        pods = [obj] if container and not may_listen(obj, container, evidence) else []
    elif obj and finding.subject.kind == "Service" and finding.kind in _OF_ENDPOINTS:
        pods = list(filter(is_ready, selected_pods(obj, evidence)))
    return next((pod for pod in pods if symptom_of(pod, evidence)), None)


def failing_server(address: str, evidence: Evidence) -> Finding | None:
    """Return the symptom of the pods at an address if none serves.

    A walk cannot show that, because it takes every port of a real program for open.
    """
    symptoms = [symptom_of(pod, evidence) for pod in _pods_at(address, evidence)]
    return symptoms[0] if symptoms and all(symptoms) else None


def _pods_at(address: str, evidence: Evidence) -> list[Object]:
    pods = [evidence.pods_by_address[address]] if address in evidence.pods_by_address else []
    for service in services_at(address, evidence):
        pods += selected_pods(service, evidence)
    return pods


def why_unfollowed(address: str, absent: Collection[str], evidence: Evidence) -> Finding | None:
    """Return the finding about the machine at which a walk to an address has ended early.

    ``absent`` has the machines that did not take their turn.  It lacks one whose own address is
    unknown, so the machines of the servers count too.
    """
    pods = _pods_at(address, evidence)
    servers = {machine_of(pod["spec"].get("nodeName", ""), evidence) for pod in pods}
    failed = [each for each in failed_machines(evidence) if each.breaks is Breaks.EVERYTHING]
    for machines in (servers, absent):
        for obstacle in failed:
            if not obstacle.nodes.isdisjoint(machines):
                return obstacle.finding
    return unchecked(min(absent), "no response") if absent else None


def waiting_pods(evidence: Evidence) -> Iterator[Finding]:
    """Yield the symptoms of pods whose calls keep failing; the checks excuse some of them."""
    for pod in evidence.all("Pod"):
        calls = failed_calls(pod, evidence)
        if all(call["first_age_s"] < MIN_WAIT_S for call in calls):
            continue
        symptom = symptom_of(pod, evidence)
        if symptom is None or symptom.kind == FindingKind.POD_FINISHED:
            continue
        # A pod that is only a client need not listen.
        services = (each for each in evidence.all("Service") if not is_headless(each))
        if not is_ready(pod) or any(pod in selected_pods(each, evidence) for each in services):
            yield symptom


def explanation_of(finding: Finding, chain: Sequence[Link], evidence: Evidence) -> Explanation:
    """Return the explanation of a finding about the first pod of a chain."""
    root, effects = _end_of(finding, chain, evidence)
    for link in chain:
        if link.call and link.is_needed and is_in_doubt(link.call, link.pod, evidence):
            remedy = remedy_in(root).after(
                f"If pod {label(link.pod)} only needs longer to start, raise the failureThreshold "
                "of the probe that kills it. Otherwise,"
            )
            return Explanation(replace(root, remedy=remedy), effects)
    return Explanation(root, effects)


def _end_of(finding: Finding, chain: Sequence[Link], evidence: Evidence) -> Explanation:
    """Follow a chain for as long as its pods need their calls."""
    effects: tuple[str, ...] = ()
    for link in chain:
        if link.cause is None or not link.is_needed:
            return Explanation(_with_clues(finding, link, evidence), effects)
        finding, effects = replacing(link.cause, finding), (_effect(link, evidence), *effects)
    pods = [link.pod for link in chain]
    awaited = failing_pod(finding, evidence)
    if awaited is not None and awaited in pods:
        finding = replacing(_cycle(pods[pods.index(awaited) :]), finding)
    return Explanation(replace(finding, is_note=False), effects)


def _cycle(pods: Sequence[Object]) -> Finding:
    first, *others = sorted(pods, key=label)
    cause = f"Pod {label(first)} waits for itself."
    if others:
        cause = f"The pods {listed(map(label, (first, *others)))} wait for each other."
    remedy = (
        "Let a pod start without its call; if it only needs the address of a pod that is not "
        f"ready, {_PUBLISH}."
    )
    return Finding(FindingKind.POD_STUCK, Depth.WORKLOAD, cause, remedy, subject("Pod", first))


def _effect(link: Link, evidence: Evidence) -> str:
    """Return the sentence, without a period, on a pod that fails for lack of a call."""
    symptom = symptom_of(link.pod, evidence)
    assert symptom is not None
    assert link.call is not None
    call = described(link.call, evidence)
    sentence = f"{symptom.problem}, because its {call} fails"
    if is_in_doubt(link.call, link.pod, evidence):
        sentence = f"{symptom.problem}; its {call} {_HEDGE}"
    line = _quoted_line(link.pod, evidence)
    return f"{sentence} (last log line: {line})" if line else sentence


def _with_clues(finding: Finding, link: Link, evidence: Evidence) -> Finding:
    """Add a pod's last log line to its finding, and a call that is not known to be the cause."""
    clauses = []
    if line := _quoted_line(link.pod, evidence):
        clauses.append(f"the pod's last log line is {line}")
    if link.call and link.cause:
        call, why = described(link.call, evidence), as_clause(link.cause.problem)
        if link.call["name"] and _is_about_replica(link.cause, link.pod, evidence):
            why = "that name resolves only when this pod or one of its replicas is ready"
            finding = advising_first(finding, f"If the pod needs that name first, {_PUBLISH}.")
        elif remedy_in(finding).purpose == "guess" and _is_network_fault(link.cause):
            remedy = f"Pod {label(link.pod)} may recover when that fault is repaired."
            finding = replace(finding, remedy=remedy)
        clauses.append(f"its {call} {_HEDGE}: {why}")
    elif link.call and link.absence:
        call = described(link.call, evidence)
        clauses.append(f"its {call} fails, and on that path {as_clause(link.absence.problem)}")
        finding = replace(finding, remedy=link.absence.remedy)
    elif link.call:
        call = described(link.call, evidence)
        clauses.append(f"its last {call} failed, but no fault is found on that path now")
        is_of_probe = link.call in calls_of_probes(link.pod, evidence)
        if is_of_probe and finding.kind == FindingKind.POD_PROBE:
            remedy = "Wait for the pod's next probe, and trace that call if it fails again."
            finding = replace(finding, remedy=remedy)
    return reduce(continued, clauses, finding)


def _is_network_fault(cause: Finding) -> bool:
    """Return whether a cause needs a repair even if the call that it breaks is optional."""
    may_be_intended = cause.is_note or cause.kind.startswith("policy")
    return cause.depth < Depth.WORKLOAD and not may_be_intended


def _is_about_replica(cause: Finding, pod: Object, evidence: Evidence) -> bool:
    other = failing_pod(cause, evidence)
    return other is not None and workload_of(other) == workload_of(pod)


def _quoted_line(pod: Object, evidence: Evidence) -> str:
    """Return a pod's last log line in quotation marks that the line cannot close, or ""."""
    line = last_line(pod, evidence).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{quoted(printable(line), MAX_LINE_CHARACTERS)}"' if line else ""


def described(call: FailedCall, evidence: Evidence) -> str:
    """Return a phrase such as "lookup of db" or "connection to web:80"."""
    if call["name"]:
        return f"lookup of {call['name']}"
    address = call["address"]
    view = evidence.of_version(version_of(address))
    if address not in view.owners and (services := services_at(address, view)):
        return f"connection to {label(services[0])}:{call['port']}"
    return f"connection to {join_host_port(address, call['port'])}"


def of_same_pods(
    explanations: Mapping[Finding, Explanation],
    earlier: Mapping[Finding, Explanation],
    reported: Sequence[Finding],
) -> list[Finding]:
    """Return the present causes of the pods whose ``earlier`` causes are among ``reported``.

    A pod in a restart loop keeps failing, although its symptom and its last call alternate.
    """
    faults = {(finding.kind, finding.subject) for finding in reported}
    pods = {
        symptom.subject
        for symptom, (root, _) in earlier.items()
        if symptom.kind in _OF_PROGRAM and (root.kind, root.subject) in faults
    }
    return [
        root
        for symptom, (root, _) in explanations.items()
        if symptom.kind in _OF_PROGRAM and symptom.subject in pods
    ]


def as_failed_link(cause: Finding, evidence: Evidence) -> Finding:
    """Return the finding about a link if a cause is one packet's loss on it, or else the cause."""
    if cause.kind == FindingKind.LINK:
        for obstacle in obstacles(evidence):
            is_cut = obstacle.loses_all_packets and obstacle.finding.depth is Depth.LINK
            if is_cut and obstacle.separates(cause.node, cause.peer):
                return replacing(obstacle.finding, cause)
    return cause


def report_of(cause: Finding, findings: Sequence[Finding]) -> Finding | None:
    """Return the finding that already reports the cause of a call, or None."""
    # Different missing names can have the same advice as their remedy.
    alike = [each for each in findings if each.kind != cause.kind or each.subject == cause.subject]
    return same_fault(cause, alike if cause.depth is Depth.SERVICE else findings)


def with_explanations(
    findings: Sequence[Finding], explanations: Mapping[Finding, Explanation]
) -> list[Finding]:
    """Return the findings of ``diagnose``, in which failing pods are effects of their causes.

    A pod that has no finding is added only if it waits for something that will not pass.  One
    that only waits long for the start of another pod is a note.
    """
    result = []
    for finding in findings:
        explanation = explanations.get(finding, Explanation(finding))
        if not explanation.effects:
            result.append(explanation.root)
    for finding, explanation in explanations.items():
        root, effects = explanation
        if not effects or (root.kind in PASSING and finding not in findings):
            continue
        known = report_of(root, result)
        is_note = finding.kind == FindingKind.POD_STUCK and root.kind == FindingKind.POD_STARTING
        if known is None or (known.is_note and not is_note):
            merged = replace(explanation.finding, is_note=is_note)
        else:
            merged = known
        added = [f"{effect}." for effect in effects if as_clause(effect) not in merged.cause]
        effects = tuple(dict.fromkeys((*merged.effects, *added, *finding.effects)))
        result = [each for each in result if each is not known]
        result.append(replacing(replace(merged, effects=effects), root))
    return result
