"""Adds the recent outages of the same client and target to the result of a trace."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.history.flapping import (
    as_cause,
    flap_behind,
    flap_of,
    lapses_behind,
    loop_behind,
    loop_on_path,
)
from podwire.diagnosis.core.history.lapses import lapsing_things
from podwire.diagnosis.core.history.losses import (
    RECENT_S,
    by_conversation,
    connections_of,
    losses_of,
    outages_of,
    why_dropped,
)
from podwire.diagnosis.core.history.periods import time_span
from podwire.diagnosis.core.history.repeated_changes import undone_change
from podwire.diagnosis.core.model.finding import Depth, as_clause, replacing
from podwire.diagnosis.core.views.objects import subject
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.kube.client.meta import pod_ips

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.history.losses import Loss
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def with_outages(
    attempt: Attempt, finding: Finding | None, evidence: Evidence, *, is_delivered: bool
) -> tuple[Finding | None, list[str]]:
    """Return the cause of a trace in view of the past, and at most one note on it."""
    attempts = (attempt, *attempt.tiers, *attempt.onward)
    losses = [loss for loss in losses_of(evidence) if any(_is_of(loss, a) for a in attempts)]
    flap, flapping_losses = _flap(attempts, losses, evidence)
    if flap is None and finding and not is_delivered:
        flap = loop_behind(finding, evidence)
    if flap is None:
        # An outage that continues has the cause of the trace.
        if finding or not is_delivered or not losses or losses[-1].period.ended_s > RECENT_S:
            return finding, []
        latest = max(by_conversation(losses), key=lambda group: -group[-1].period.ended_s)
        return None, [f"{_when(latest, evidence)}{_background(latest, evidence)}"]
    notes = [_when(flapping_losses, evidence)] if flapping_losses else []
    if flap.is_note:
        return finding, ["; ".join([*notes, as_clause(flap.problem)])]
    if is_delivered and (finding is None or finding.depth is Depth.UNKNOWN):
        return as_cause(flap), notes
    # The outage may have ended between the probes and the reading of the evidence.
    has_response = any(each.http_status for each in (attempt.backend or attempt).exchanges)
    if finding is None or (finding.depth is Depth.UNKNOWN and not has_response):
        return flap, notes
    # The repair of one outage would last only until the next.
    if flap.depth is Depth.CONFIGURATION:
        cause = f"{finding.problem}, after {as_clause(flap.cause)}"
        return replacing(replace(flap, cause=cause), finding), notes
    return finding, [as_clause(flap.problem)]


def _is_of(loss: Loss, attempt: Attempt) -> bool:
    """Return whether a loss is of an attempt's client, and of its target or its name server."""
    flow = loss.flow
    if flow["source"] != attempt.client.ip:
        return False
    for exchange in attempt.exchanges:
        is_dialed = (flow["dialed"], flow["dialed_port"]) == (exchange.address, exchange.port)
        is_receiver = (flow["destination"], flow["port"]) == exchange.receiver
        if flow["protocol"] == exchange.protocol and (is_dialed or is_receiver):
            return True
    return False


def _flap(
    attempts: Sequence[Attempt], losses: Sequence[Loss], evidence: Evidence
) -> tuple[Finding | None, Sequence[Loss]]:
    """Return what flaps and makes these attempts fail, with the losses that it has caused."""
    for conversation in by_conversation(losses):
        if flap := flap_behind(conversation, evidence):
            return flap, conversation
    # No machine drops a packet if no client has tried, if a proxy knows that it has no endpoint,
    # or if the packet leaves the cluster by the default route.
    for attempt in attempts:
        steps = [step for connect in attempt.made_for("connect") for step in connect.steps]
        if flap := _flap_of_only_server(attempt, evidence) or loop_on_path(steps, evidence):
            return flap, ()
    return None, ()


def _flap_of_only_server(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if all probes of an attempt have reached one pod, and that pod flaps."""
    receivers = {connect.receiver[0] for connect in attempt.made_for("connect")}
    pod = evidence.pods_by_address.get(receivers.pop()) if len(receivers) == 1 else None
    if pod is None:
        return None
    # Readiness concerns only the clients of a Service.
    is_direct = attempt.destination.kind == "Pod" or attempt.destination.host in pod_ips(pod)
    for thing in lapsing_things(evidence):
        if thing.subject != subject("Pod", pod) or (is_direct and not thing.is_restart):
            continue
        if flap := flap_of(thing, evidence):
            return flap
    return None


def _when(losses: Sequence[Loss], evidence: Evidence) -> str:
    """Return a clause on the number, the time and the reason of a conversation's losses."""
    last, outages = losses[-1], outages_of(losses)
    packets = counted(sum(loss.packets for loss in losses), "packet")
    when = f"{time_span(outages[-1].ended_s)} ago"
    if len(outages) > 1:
        when = f"in {len(outages)} outages, the last one {when}"
    connections = connections_of(last, evidence)
    return f"connections {connections} lost {packets} {when}: {why_dropped(last, evidence)}"


def _background(losses: Sequence[Loss], evidence: Evidence) -> str:
    """Return what the cluster knows about the cause of the last loss, after a semicolon; or ""."""
    for thing in lapses_behind(losses, evidence):
        why = f": {thing.why}" if thing.why else ""
        return f"; {as_clause(thing.name)} had {thing.participle}{why}"
    if change := undone_change(losses[-1].period, evidence.origin or evidence):
        return f"; that followed a change ({change.summary(evidence)})"
    return ""
