"""Turns the flows that do not arrive into findings, with the explainers of a trace."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core import causes, symptoms
from podwire.emulator.diagnosis.core.attempt import Attempt, Client, Destination
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    about_machine,
    with_effect,
)
from podwire.emulator.diagnosis.core.journey import journey_of, with_port
from podwire.emulator.diagnosis.core.objects import label
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.policies.drops import is_intended
from podwire.emulator.diagnosis.core.services.addresses import frontend_of
from podwire.emulator.diagnosis.core.survey import obstacles
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Exchange, Failure
    from podwire.emulator.diagnosis.core.evidence import Evidence

# The different failures that are explained; each can take a few milliseconds.
MAX_LOSSES: Final = 48
# These settings exist to reject some clients.
_INTENDED: Final = (FindingKind.SOURCE_RANGES, FindingKind.PINGS_IGNORED)


def losses(failures: Iterable[Failure], evidence: Evidence) -> list[Attempt]:
    """Return one example of each way of failing, except where a policy works as written."""
    found: dict[object, Attempt] = {}
    for failure in failures:
        view = evidence.of_version(version_of(failure.flow.address))
        pod = view.pods_by_address.get(failure.flow.address)
        # A kubelet's probe has consequences of its own.
        is_kubelets = pod and dig(pod, "status", "hostIP") == failure.flow.source
        for exchange in failure.exchanges:
            way = _way_of_failing(exchange), failure.flow.address if is_kubelets else ""
            if way in found or len(found) == MAX_LOSSES:
                continue
            attempt = attempt_of(failure, exchange, view)
            if not is_intended(attempt, view):
                found[way] = attempt
    return [*found.values()]


def _way_of_failing(exchange: Exchange) -> object:
    """Return where and why a packet ended; unless a rule dropped it, also what it was for."""
    end = journey_of(exchange).end
    if end is None:
        return exchange.address, exchange.port
    what = end["rule"]["text"] if end["rule"] else end["header"]["dst"]
    return end["node"], end["netns"], end["reason"], version_of(exchange.address), what


def attempt_of(failure: Failure, exchange: Exchange, evidence: Evidence) -> Attempt:
    flow = failure.flow
    client = Client(flow.node, flow.node, flow.source)
    if pod := evidence.pods_by_address.get(flow.source):
        client = Client(label(pod), flow.node, flow.source, name_of(pod), namespace_of(pod))
    target = Destination(with_port(flow.address, flow.port), flow.address, flow.port, flow.protocol)
    frontend = frontend_of(exchange, evidence)
    obj = frontend.service if frontend else evidence.pods_by_address.get(flow.address)
    if obj is not None:
        kind = "Service" if frontend else "Pod"
        target = target._replace(kind=kind, name=name_of(obj), namespace=namespace_of(obj))
    return Attempt(client, target, exchanges=(exchange,), share=failure.share)


def with_outcomes(lost: Iterable[Attempt], evidence: Evidence) -> list[Finding]:
    """Return the findings of the checks, and the causes of losses that are not among them."""
    found = causes.examine(evidence)
    unexplained: dict[tuple[str, str], Finding] = {}
    explained: set[tuple[str, str]] = set()
    for attempt in lost:
        view = evidence.of_version(version_of(attempt.client.ip))
        end = journey_of(attempt.exchanges[0]).end
        place = (end["node"], end["reason"]) if end else (attempt.client.node, "")
        cause = causes.explain(attempt, view)
        if cause is None or cause.depth is Depth.UNKNOWN:
            unexplained.setdefault(place, _unexplained(attempt, place[0], view))
            continue
        explained.add(place)
        if cause.kind == FindingKind.POLICY_SERVICE_PORT:
            cause = replace(cause, kind=FindingKind.POLICY_PORT)
        cause = _as_obstacle(cause, attempt, view)
        cause = replace(cause, is_note=_is_valid(cause, attempt))
        same = next((each for each in found if _marks(cause) & _marks(each)), None)
        # An unusual state that makes traffic fail is more than a note.
        if same is None or (same.is_note and not cause.is_note):
            found = [each for each in found if each is not same]
            found.append(same := with_effect(cause, f"{_what_fails(attempt)}."))
        found = _with_consequences(same, found, attempt, view)
    found += (each for place, each in unexplained.items() if place not in explained)
    return causes.ranked(found)


def unchecked(machine: str, error: str) -> Finding:
    """Return the note about a machine that did not follow the flows."""
    cause = f"The connections through {machine} were not checked ({error})"
    remedy = "Try again. If an earlier release started the machine, restart it."
    found = about_machine(FindingKind.NOT_CHECKED, Depth.UNKNOWN, machine, cause, remedy)
    return replace(found, is_note=True)


def joined(checked: Sequence[Finding], earlier: Iterable[Finding]) -> list[Finding]:
    """Add the earlier findings that the checks do not have now."""
    known = {mark for each in checked for mark in _marks(each)}
    others = (each for each in earlier if known.isdisjoint(_marks(each)))
    return causes.ranked((*checked, *others))


def _with_consequences(
    root: Finding, found: Sequence[Finding], attempt: Attempt, evidence: Evidence
) -> list[Finding]:
    """Make effects of the sessions and the kubelet's probes that take the way of a lost flow."""
    client, target = attempt.client, attempt.destination
    ends = {client.node, machine_with(evidence, target.host)}

    def follows(each: Finding) -> bool:
        if root.is_note or root.depth >= each.depth:
            return False
        if each.kind in (FindingKind.SESSION_DOWN, FindingKind.LINK_BROKEN):
            return {each.node, each.peer} == ends
        is_probed = each.subject == (target.kind, target.name, target.namespace) and len(ends) == 1
        return (is_probed or each.subject == root.subject) and each.kind == FindingKind.POD_PROBE

    merged = replace(root, effects=(*root.effects, *(e.cause for e in found if follows(e))))
    return [merged if each is root else each for each in found if not follows(each)]


def _as_obstacle(cause: Finding, attempt: Attempt, evidence: Evidence) -> Finding:
    """Return the failed link, firewall or kernel state of which a cause is one instance."""
    exchange = attempt.exchanges[0]
    near, far = attempt.client.node, machine_with(evidence, exchange.endpoint or exchange.address)
    for each in obstacles(evidence):
        is_at_place = cause.node in each.nodes or (each.is_physical and each.separates(near, far))
        if each.finding.depth == cause.depth and is_at_place:
            return each.finding
    return cause


def _is_valid(cause: Finding, attempt: Attempt) -> bool:
    """Whether no real client is known to suffer from a cause."""
    if cause.kind == FindingKind.TRAFFIC_POLICY:
        return not attempt.client.pod
    # A ping only represents the traffic of a pod that serves no port.
    is_filtered_ping = not attempt.destination.port and cause.depth is Depth.FIREWALL
    return is_filtered_ping or cause.kind in _INTENDED


def _marks(finding: Finding) -> set[object]:
    """Return values of which the findings about one fault share at least one."""
    return {finding.problem, finding.remedy, (finding.kind, finding.subject)}


def _what_fails(attempt: Attempt) -> str:
    client, target = attempt.client, attempt.destination
    percent = attempt.share * 100
    which = "Connections" if percent > 99.5 else f"About {percent:.0f} % of the connections"
    name = f"{target.kind} {target.name} ({target.label})" if target.kind else target.label
    return f"{which} from {client.label} to {name} fail"


def _unexplained(attempt: Attempt, node: str, evidence: Evidence) -> Finding:
    client, target = attempt.client, attempt.destination
    seen = symptoms.last_hop(attempt.exchanges[0], evidence.pod_names)
    options = ["-v", *(("--udp",) if target.protocol == "udp" else ())]
    options += ("-n", client.namespace) if client.namespace != "default" else ()
    trace = suggest("trace", *options, client.pod or client.node, target.label)
    cause = f"{_what_fails(attempt)} for an unknown reason; {seen}"
    return about_machine(
        FindingKind.TRAFFIC_LOST, Depth.UNKNOWN, node, cause, f"See each step: {trace}"
    )
