"""Chooses the calls that keep failing in any pod, and words the notes about them.

Many programs stay ready while a dependency fails.  Nothing shows whether such a call matters or is
optional, so its cause is a note.  ``diagnosis/failing_pods.py`` finds the causes.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.calls.dependencies import Link, described, report_of
from podwire.diagnosis.core.dns.server import dns_service
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    as_clause,
    replacing,
    reworded,
)
from podwire.diagnosis.core.services.activity import activity_of, is_self_check, persists
from podwire.diagnosis.core.services.containers import container_statuses
from podwire.diagnosis.core.services.pods import PASSING
from podwire.diagnosis.core.views.objects import (
    label,
    listed,
    punctuated,
    selected_pods,
    subject,
)
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.host.control.container_activity import FailedCall

# Each call costs a walk, and a lookup also a review by every replica of CoreDNS.
MAX_LASTING_CALLS: Final = 32


def lasting_calls(evidence: Evidence) -> list[tuple[Object, FailedCall]]:
    """Return the calls that keep failing, each with its pod.

    Every target comes once before any comes again, so that replicas cannot use up the limit.
    """
    service = dns_service(evidence)
    # These forward the lookups of other pods, which have their own records.
    name_servers = selected_pods(service, evidence) if service else []
    callers: Counter[tuple[str, str, int]] = Counter()
    ranked = []
    for pod in evidence.all("Pod"):
        if "deletionTimestamp" in pod["metadata"] or pod in name_servers:
            continue
        for call in _calls_of(pod, evidence):
            target = call["name"], call["address"], call["port"]
            callers[target] += 1
            ranked.append((callers[target], pod, call))
    return [(pod, call) for _, pod, call in sorted(ranked, key=lambda entry: entry[0])]


def _calls_of(pod: Object, evidence: Evidence) -> Iterator[FailedCall]:
    for status in container_statuses(pod):
        container = activity_of(pod, status["name"], evidence)
        if container is None or dig(status, "state", "terminated", "exitCode") == 0:
            continue
        for call in container["failed_calls"]:
            if persists(call) and not is_self_check(call, pod):
                yield call


def call_notes(
    links: Iterable[Link],
    findings: Sequence[Finding],
    evidence: Evidence,
    omitted: Sequence[tuple[Object, FailedCall]] = (),
) -> list[Finding]:
    """Return a note for each target and cause, unless a finding already reports that cause.

    The ``omitted`` calls were not examined.  They may have other causes, so they are only counted.
    """
    problems = [finding for finding in findings if not finding.is_note]
    groups: dict[tuple[str, str], tuple[Finding, set[str]]] = {}
    for link in links:
        cause = link.cause
        if not link.call or not cause or cause.kind in PASSING or _is_reported(cause, problems):
            continue
        key = described(link.call, evidence), cause.problem
        _, callers = groups.setdefault(key, (cause, set()))
        callers.add(label(link.pod))
    unexamined: dict[str, set[str]] = defaultdict(set)
    for pod, omitted_call in omitted:
        unexamined[described(omitted_call, evidence)].add(label(pod))
    # Reports abridge a long list of notes, so the one about the limit comes first.
    notes = [note_on_omitted([pod for pod, _ in omitted])] if omitted else []
    for (call, _), (cause, pods) in groups.items():
        notes.append(_note(call, cause, sorted(pods), len(unexamined[call] - pods)))
    return notes


def _is_reported(cause: Finding, problems: Sequence[Finding]) -> bool:
    # The loss of one packet on a link is worded differently from the fault of that link.
    is_on_faulty_link = cause.depth is Depth.LINK and any(
        each.depth is Depth.LINK and cause.node in (each.node, each.peer) for each in problems
    )
    return is_on_faulty_link or report_of(cause, problems) is not None


def _note(call: str, cause: Finding, pods: Sequence[str], unexamined: int) -> Finding:
    callers = f"{'pod' if len(pods) == 1 else 'pods'} {listed(pods)}"
    if unexamined:
        callers += f" (and in {unexamined} more, not examined)"
    sentence = f"The {call} keeps failing in {callers}: {as_clause(cause.cause)}"
    note = reworded(cause, sentence, kind=FindingKind.FAILING_CALL, is_note=True)
    # The remedy may end with a hostname to copy, whose meaning a final dot would change.
    return replacing(replace(punctuated(note), remedy=cause.remedy), cause)


def note_on_omitted(pods: Sequence[Object]) -> Finding:
    """Return the note about the pods whose calls exceed ``MAX_LASTING_CALLS``."""
    names = listed(sorted(set(map(label, pods))))
    examined = f"{MAX_LASTING_CALLS} of {MAX_LASTING_CALLS + len(pods)}"
    cause = f"Only {examined} failing calls were examined; there are more in {names}."
    remedy = "Trace the connections of these pods."
    about = subject("Pod", pods[0])
    return Finding(FindingKind.FAILING_CALL, Depth.UNKNOWN, cause, remedy, about, is_note=True)
