"""Reports what flaps, with the outages of clients as its effects.

One fault shows in several records: a loop takes a device down, a BGP session lapses, and a client
loses packets.  Each record is traced back to the most fundamental one whose times fit it,
so that the fault gives one finding.

A failure that an injected fault has caused is over when that fault is healed, and one that a user
has repaired is over too.  Neither is expected to happen again.

A loop that neither precedes failures nor removes a device, address, route or daemon is at most a
note.  So are failures during injected faults.  A failure does not count as flapping after the user
has changed back what preceded it.

For a job that is still running on a node, two repetitions are enough.  A change that no job or
container has made may be a user's, so it is at most a note until it has occurred five times at
regular intervals.  A pod's second failure is a note, and so is its first if that is its clients'
second outage.  If no machine has recorded their drops, any failure of a Service's pod is a note for
30 s.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.history.lapses import lapsing_things, last_injection_s
from podwire.diagnosis.core.history.leftovers import problems_made_by, with_leftovers
from podwire.diagnosis.core.history.losses import (
    by_conversation,
    connections_of,
    losses_of,
    outages_of,
    why_dropped,
)
from podwire.diagnosis.core.history.periods import (
    MIN_FAILURES,
    how_often,
    is_flapping,
    merged,
    time_span,
)
from podwire.diagnosis.core.history.repeated_changes import (
    change_behind,
    ended_loops,
    entries_of,
    lag_behind,
    repeated_changes,
    was_repaired,
    without_single_changes,
)
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    as_clause,
    replacing,
    reworded,
    with_effect,
)
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.views.objects import label, selected_pods, subject
from podwire.diagnosis.core.views.places import machine_with
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.phrases import counted

if TYPE_CHECKING:
    from collections.abc import Container, Hashable, Sequence

    from podwire.diagnosis.core.history.lapses import Lapsing
    from podwire.diagnosis.core.history.losses import Loss
    from podwire.diagnosis.core.history.periods import Period
    from podwire.diagnosis.core.history.repeated_changes import Repeated
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_messages import Step

# Rules and routes follow a lapse within this time.
OVERLAP_MARGIN_S: Final = 2.0
# An outage that begins this soon after a user's change, such as a rollout, is put down to it.
AFTERMATH_S: Final = 15.0
# A single failure of a pod is worth a note for this long after its end.
JUST_RECOVERED_S: Final = 30.0
# The conversations whose losses are explained, those with the latest losses first.
MAX_CONVERSATIONS: Final = 64
_DISCARDING_ROUTES: Final = ("blackhole ", "prohibit ", "unreachable ")
# These lose single packets by chance, so their outages say nothing about the next one.
_RANDOM_REASONS: Final = ("link_broken", "qdisc_drop", "queue_full", "socket_buffer_full")


def with_flaps(findings: Sequence[Finding], evidence: Evidence) -> list[Finding]:
    """Return the findings of ``diagnose``, and those about things that flap."""
    result = list(findings)
    has_problem = any(not each.is_note for each in findings)
    for flap in _all_flaps(evidence.origin or evidence):
        same_pod = [each for each in result if _reports(each, flap.subject, evidence)]
        if flap.depth is Depth.WORKLOAD and same_pod:
            # It is down at the moment.
            if not flap.is_note:
                merged = replacing(with_effect(same_pod[0], flap.cause), flap)
                result[result.index(same_pod[0])] = merged
        # Sessions and connections that fail for no known reason may follow from any other problem.
        elif flap.depth not in (Depth.SESSION, Depth.SERVICE) or not has_problem:
            result.append(flap)
    for repeated in (evidence.origin or evidence).derived(_harmful_changes).values():
        if repeated.job:
            result = with_leftovers(result, _change_finding(repeated, evidence), repeated, evidence)
    return result


def _reports(finding: Finding, about: Subject, evidence: Evidence) -> bool:
    """Return whether a problem is about a subject, or has that pod's failure as an effect."""
    pod = evidence.get(*about) if about.kind == "Pod" else None
    is_effect = pod and any(each.startswith(f"Pod {label(pod)} ") for each in finding.effects)
    return not finding.is_note and (finding.subject == about or bool(is_effect))


def _all_flaps(evidence: Evidence) -> list[Finding]:
    flaps: dict[object, Finding] = {}

    def add(flap: Finding, effect: str) -> None:
        # Both ends of a session report it, and all nodes report a gossip member.
        key = "session" if flap.depth is Depth.SESSION else (flap.subject, flap.problem)
        known = flaps.setdefault(key, flap)
        for sentence in (flap.cause, effect):
            if sentence and sentence != known.cause and sentence not in known.effects:
                known = flaps[key] = with_effect(known, sentence)

    pods = set()
    for thing in lapsing_things(evidence):
        if thing.subject not in pods and (flap := _repeating(thing, evidence)):
            add(flap, _lapse_finding(thing).cause)
            if thing.subject.kind == "Pod":
                pods.add(thing.subject)
    for losses in _conversations(evidence):
        if flap := flap_behind(losses, evidence):
            is_own_cause = flap.depth is Depth.SERVICE
            add(flap, "" if is_own_cause else f"{_what_fails(losses, evidence)}.")
    reported = list(flaps.values())
    reported += _without_effect(reported, evidence)
    return [*reported, *_second_lapses(pods, evidence), *_of_injected_faults(evidence)]


def _conversations(evidence: Evidence) -> list[list[Loss]]:
    """Return the losses of the conversations that are explained, each oldest first."""
    newest_first = by_conversation(reversed(losses_of(evidence)))
    return [losses[::-1] for losses in newest_first[:MAX_CONVERSATIONS]]


def _second_lapses(flapping: Container[Subject], evidence: Evidence) -> list[Finding]:
    """Return a note for each other pod that has just failed, and may be starting to flap."""
    notes: dict[Subject, Finding] = {}
    for thing in lapsing_things(evidence):
        is_other_pod = thing.subject.kind == "Pod" and thing.subject not in flapping
        if is_other_pod and _will_recur(thing.periods, evidence, at_least=2):
            cause = f"{thing.name} has {thing.participle} {how_often(thing.periods)}; {thing.why}."
            notes.setdefault(thing.subject, _lapse_note(thing, cause))
    # Clients also notice a failure that began before the pod was first ready, which is no lapse.
    for losses in _conversations(evidence):
        if not _will_recur(outages_of(losses), evidence, at_least=2):
            continue
        for thing in lapses_behind(losses, evidence):
            if thing.subject.kind == "Pod" and thing.subject not in flapping:
                last = f"in the last one, {as_clause(thing.name)} had {thing.participle}"
                cause = f"{_what_fails(losses, evidence)}; {last}: {thing.why}."
                notes.setdefault(thing.subject, _lapse_note(thing, cause))
    for thing in lapsing_things(evidence):
        if thing.subject not in flapping and (unrecorded := _unrecorded_outage(thing, evidence)):
            notes.setdefault(thing.subject, unrecorded)
    return list(notes.values())


def _of_injected_faults(evidence: Evidence) -> list[Finding]:
    """Return a note if injected faults keep taking a session down, which may be intended."""
    injection_s = last_injection_s(evidence)
    for thing in lapsing_things(evidence):
        is_injected = thing.periods[-1].began_s >= injection_s - OVERLAP_MARGIN_S
        if thing.peer and is_injected and is_flapping(thing.periods):
            cause = f"{thing.name} has {thing.participle} {how_often(thing.periods)}"
            note = _lapse_note(thing, f"{cause}, while faults were injected.")
            remedy = "Stop whatever injects the faults, unless they are intended."
            return [replace(note, remedy=remedy)]
    return []


def _without_effect(reported: Sequence[Finding], evidence: Evidence) -> list[Finding]:
    """Report the things on machines that a loop changes, although no failure is known to follow."""
    problems = {finding.problem for finding in reported}
    findings = []
    for repeated in evidence.derived(_harmful_changes).values():
        finding = _change_finding(repeated, evidence)
        if not repeated.entries[0].node or finding.problem in problems:
            continue
        if not _is_disruptive(repeated):
            remedy = "No failure is known to follow from it."
            finding = replace(finding, remedy=remedy, is_note=True)
        findings.append(finding)
    return findings


def _is_disruptive(repeated: Repeated) -> bool:
    """Return whether a command discards packets, or takes away what was there before the loop."""
    first = repeated.entries[0]
    if first.on_node is None:
        return False
    command, effects = first.on_node["command"], first.on_node["effects"]
    if first.on_node["daemon"]:
        return "stop" in command
    if "down" in command:
        return any(effect["kind"] == "device" for effect in effects)
    routes = [effect["after"] for effect in effects if effect["kind"] == "route"]
    if any(route.startswith(_DISCARDING_ROUTES) for route in routes):
        return True
    is_original = repeated.of_thing[0].action == first.action
    removed = [effect["kind"] for effect in effects if not effect["after"]]
    return is_original and ("route" in removed or "address" in removed)


def loop_on_path(steps: Sequence[Step], evidence: Evidence) -> Finding | None:
    """Return the loop that keeps removing a device or a route which a probe has used."""
    used = set()
    for step in steps:
        used.add((step["node"], step["netns"], step["device"]))
        if step["route"]:
            used.add((step["node"], step["netns"], step["route"]["dst"]))
    for repeated in filter(_is_disruptive, repeated_changes(evidence)):
        last = repeated.entries[-1]
        assert last.on_node is not None
        for effect in last.on_node["effects"]:
            if (last.node, last.on_node["netns"], effect["subject"]) in used:
                return _change_finding(repeated, evidence)
    return None


def loop_behind(finding: Finding, evidence: Evidence) -> Finding | None:
    """Return the running loop that has left behind the state which a finding is about."""
    for repeated in (evidence.origin or evidence).derived(_harmful_changes).values():
        if repeated.job and finding.problem in problems_made_by(repeated, evidence):
            return _change_finding(repeated, evidence)
    return None


def flap_of(thing: Lapsing, evidence: Evidence) -> Finding | None:
    """Return the cause if a container or a session flaps, or a note on an unrecorded outage."""
    return _repeating(thing, evidence) or _unrecorded_outage(thing, evidence)


def _unrecorded_outage(thing: Lapsing, evidence: Evidence) -> Finding | None:
    """Return a note if a Service's pod has just been down, and no drop shows that to its clients.

    A packet for a Service without endpoints leaves by the default route if an earlier rule accepts
    it.  The lapse is then the only record of the outage.
    """
    last, pod = thing.periods[-1], evidence.get(*thing.subject)
    if thing.subject.kind != "Pod" or pod is None or not 0 < last.ended_s <= JUST_RECOVERED_S:
        return None
    is_injected = last.began_s >= last_injection_s(evidence) - OVERLAP_MARGIN_S
    if is_injected or was_repaired(last, evidence.origin or evidence):
        return None
    if not any(pod in selected_pods(service, evidence) for service in evidence.all("Service")):
        return None
    if any(thing in lapses_behind(losses, evidence) for losses in _conversations(evidence)):
        return None
    cause = (
        f"{thing.name} had {thing.participle} {time_span(last.began_s)} ago, "
        f"for {time_span(last.began_s - last.ended_s)}; {thing.why}."
    )
    return _lapse_note(thing, cause)


def _lapse_note(thing: Lapsing, cause: str) -> Finding:
    return reworded(_lapse_finding(thing), cause, is_note=True)


def _repeating(thing: Lapsing, evidence: Evidence) -> Finding | None:
    """Return the cause if a container or a session flaps."""
    failures = thing.periods
    if thing.peer:
        # Many settings of routing take a session down once.
        failures = without_single_changes(failures, evidence)
    if not _will_recur(failures, evidence):
        return None
    candidates = repeated_changes(evidence)
    repeated = change_behind(thing.periods, _near(candidates, {thing.node, thing.peer}))
    # What a pod does by itself has a rhythm of its own, which can equal a loop's by chance.
    if repeated and (thing.subject.kind != "Pod" or _breaks_probes(thing, repeated)):
        return _change_finding(repeated, evidence)
    return _lapse_finding(thing)


def _breaks_probes(thing: Lapsing, repeated: Repeated) -> bool:
    """Return whether a pod's probe fails in the network, and a command changes a kernel."""
    is_network_error = any(word in thing.why for word in ("dial tcp", "deadline exceeded"))
    return is_network_error and bool(repeated.entries[0].node)


def flap_behind(losses: Sequence[Loss], evidence: Evidence) -> Finding | None:
    """Return what flaps and has caused the losses of a conversation, which are oldest first."""
    outages = outages_of(losses)
    things = lapses_behind(losses, evidence)
    for thing in things:
        if thing.subject.kind == "Pod" and (flap := _repeating(thing, evidence)):
            return flap
    machines = {loss.node for loss in losses}
    for address in (losses[-1].flow["source"], losses[-1].flow["destination"]):
        machines.add(machine_with(evidence.of_version(version_of(address)), address))
    machines.update(router.name for router in evidence.topology.of_kind("router"))
    if repeated := change_behind(outages, _near(repeated_changes(evidence), machines)):
        return _change_finding(repeated, evidence)
    for thing in things:
        if flap := _repeating(thing, evidence):
            return flap
    return None if things else _unexplained(losses, evidence)


def lapses_behind(losses: Sequence[Loss], evidence: Evidence) -> list[Lapsing]:
    """Return the servers and the sessions that were down during the last of a flow's losses."""
    last = losses[-1]
    view = evidence.of_version(version_of(last.flow["dialed"]))
    pods = [view.pods_by_address.get(last.flow["destination"])]
    if last.flow["destination"] == last.flow["dialed"]:
        for service in services_at(last.flow["dialed"], view):
            pods += selected_pods(service, view)
    servers = {subject("Pod", pod) for pod in pods if pod}
    is_at_server = last.flow["reason"] in ("no_socket", "netfilter_reject")
    found = []
    for thing in lapsing_things(evidence):
        if is_at_server:
            is_related = thing.subject in servers
        else:
            is_related = bool(thing.peer) and last.node in (thing.node, thing.peer)
        if is_related and any(last.period.overlaps(p, OVERLAP_MARGIN_S) for p in thing.periods):
            found.append(thing)
    return found


def _near(changes: Sequence[Repeated], machines: set[str]) -> list[Repeated]:
    """Return the changes of objects, and those on some machines."""
    return [repeated for repeated in changes if repeated.entries[0].node in ("", *machines)]


def _will_recur(
    failures: Sequence[Period], evidence: Evidence, at_least: int = MIN_FAILURES
) -> bool:
    """Return whether failures flap, apart from those during or before an injected fault."""
    injection_s = last_injection_s(evidence)
    own = [failure for failure in failures if failure.began_s < injection_s - OVERLAP_MARGIN_S]
    if not is_flapping(own, at_least) or was_repaired(own[-1], evidence.origin or evidence):
        return False
    return change_behind(own, ended_loops(evidence)) is None


def _lapse_finding(thing: Lapsing) -> Finding:
    cause = f"{thing.name} flaps: it has {thing.participle} {how_often(thing.periods)}"
    if thing.why:
        cause += f"; {thing.why}"
    return Finding(
        FindingKind.FLAPPING,
        thing.depth,
        f"{cause}.",
        thing.remedy,
        thing.subject,
        node=thing.node,
        peer=thing.peer,
    )


def _harmful_changes(evidence: Evidence) -> dict[Hashable, Repeated]:
    """Return for each thing the change that failures follow most closely.

    Some failures begin only after a loop's repair, because a daemon has passed the fault on late.
    """
    failures = [outages_of(losses) for losses in _conversations(evidence)]
    failures += [thing.periods for thing in lapsing_things(evidence)]

    def rank(repeated: Repeated) -> tuple[bool, float]:
        lags_s = [lag_behind(periods, repeated) for periods in failures]
        shortest_s = min((lag_s for lag_s in lags_s if lag_s is not None), default=math.inf)
        return not _is_disruptive(repeated), shortest_s

    harmful: dict[Hashable, Repeated] = {}
    for repeated in sorted(repeated_changes(evidence), key=rank):
        harmful.setdefault(repeated.entries[0].thing, repeated)
    return harmful


def _change_finding(repeated: Repeated, evidence: Evidence) -> Finding:
    """Return the finding about the loop to which a repeated change belongs."""
    repeated = (evidence.origin or evidence).derived(_harmful_changes)[repeated.entries[0].thing]
    last = repeated.entries[-1]
    opening = "The same change has been made"
    if repeated.is_of_program:
        opening = "A program has made this change"
    return Finding(
        FindingKind.FLAPPING,
        Depth.CONFIGURATION,
        f"{opening} {how_often(repeated.periods)}: {last.summary(evidence)}.",
        repeated.remedy(evidence),
        last.subject,
        node=last.node,
        is_note=repeated.may_be_by_hand,
    )


def _unexplained(losses: Sequence[Loss], evidence: Evidence) -> Finding | None:
    """Describe outages that repeat at one place for one reason, without a change or a lapse."""
    last = losses[-1]
    alike = [loss for loss in losses if loss.flow is last.flow]
    outages = merged(loss.period for loss in alike)
    if last.flow["reason"] in _RANDOM_REASONS or not _will_recur(outages, evidence):
        return None
    since_s = outages[-MIN_FAILURES + 1].began_s + AFTERMATH_S
    if any(entry.age_s <= since_s for entry in entries_of(evidence)):
        return None
    flow = last.flow
    cause = f"{_what_fails(alike, evidence)}: {why_dropped(last, evidence)}."
    options = ["--udp"] if flow["protocol"] == "udp" else []
    remedy = f"Run '{suggest('trace', *options)}' repeatedly, to see the cause during an outage."
    if flow["reason"] == "no_socket":
        remedy = "Find out why the server stops listening; read its log with 'kubectl logs'."
    about = Subject("Address", flow["dialed"])
    return Finding(FindingKind.FLAPPING, Depth.SERVICE, cause, remedy, about, node=last.node)


def _what_fails(losses: Sequence[Loss], evidence: Evidence) -> str:
    """Return a sentence, without a period, on the outages of a conversation."""
    outages = counted(len(outages_of(losses)), "outage")
    packets = counted(sum(loss.packets for loss in losses), "packet")
    return (
        f"The connections {connections_of(losses[-1], evidence)} have lost {packets} in {outages}"
    )


def as_cause(flap: Finding) -> Finding:
    """Return a flap as the cause of a trace that has just succeeded."""
    cause = f"The connection works now, but will fail again: {as_clause(flap.cause)}"
    return replace(flap, cause=cause)
