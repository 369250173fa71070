"""Has the machines walk flows as if a change had been undone, or a remedy had been applied.

``with_tried_suspects`` serves the search for a cause (``core/datapath/suspects.py``), and
``with_tried_remedies`` is the gate for remedies that delete (``core/flows/removal_trials.py``).
"""

from __future__ import annotations

import contextlib
from collections import defaultdict
from itertools import chain
from typing import TYPE_CHECKING

from podwire.diagnosis.core.datapath.progress import dropping_rules, effect_of
from podwire.diagnosis.core.datapath.suspects import lost_flows, trials_for
from podwire.diagnosis.core.flows import removal_trials
from podwire.diagnosis.core.flows.overlaps import narrowed
from podwire.diagnosis.core.flows.walked_paths import (
    known_results,
)
from podwire.diagnosis.core.model.attempt import Effect, Failure
from podwire.diagnosis.core.model.finding import removal_of
from podwire.diagnosis.walker import Walker

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Flow
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding, Removal, Trial
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector


async def with_tried_suspects(
    evidence: Evidence, attempts: Sequence[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence with the effect of undoing each suspect on the flows of lost packets."""
    trials = trials_for(attempts, evidence)
    if not trials:
        return evidence
    flows = set(chain.from_iterable(trials.values()))
    known = dict(evidence.undo_repairs)
    for trial, effects in (await _try(trials, flows, evidence, status, transport)).items():
        known |= {(flow, trial): effect for flow, effect in effects.items()}
    return evidence.with_facts(undo_repairs=known)


async def with_tried_remedies(
    findings: Sequence[Finding],
    attempts: Sequence[Attempt],
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
    *,
    is_for_attempts: bool = False,
) -> list[Finding]:
    """Return the findings, without the commands that delete something in vain or do harm.

    With ``is_for_attempts``, a command must help the attempts themselves.
    """
    removals = list(dict.fromkeys(filter(None, map(removal_of, findings))))
    if not removals:
        return list(findings)
    lost = lost_flows(attempts, evidence)
    plans = {each: narrowed(each, evidence) for each in removals[: removal_trials.MAX_REMOVALS]}
    for each in [each for each in plans if each.is_of_drop]:
        plans[each] = await _with_equal_rules(each, lost, evidence, status, transport)
    trials: dict[Trial, list[Flow]] = {
        plan: removal_trials.flows_to_try(plan, lost, evidence) for plan in plans.values() if plan
    }
    effects = await _try(trials, lost, evidence, status, transport)
    goals = lost if is_for_attempts else ()
    tried = []
    for finding in findings:
        removal = removal_of(finding)
        if removal is None or removal not in plans:
            tried.append(finding)
            continue
        plan = plans[removal]
        objection = removal_trials.objection(plan, effects[plan], goals, evidence) if plan else ""
        tried.append(removal_trials.judged(finding, removal, plan, objection, evidence))
    return tried


async def _with_equal_rules(
    removal: Removal,
    lost: Sequence[Flow],
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
) -> Removal:
    """Repeat the deletion of a dropping rule until the lost packets pass all of its copies."""
    async with contextlib.AsyncExitStack() as stack:
        walker = Walker(status, transport, stack)
        for _ in range(removal_trials.MAX_COPIES):
            walker.without = removal
            failures = (await _results(walker, lost, lost)).values()
            met = set(chain.from_iterable(dropping_rules(each, evidence) for each in failures))
            copies = sorted(met.intersection(removal.deletions))
            if not copies:
                break
            removal = removal._replace(deletions=(*removal.deletions, *copies))
    return removal


async def _try(
    trials: Mapping[Trial, Sequence[Flow]],
    lost: Collection[Flow],
    evidence: Evidence,
    status: ClusterStatus,
    transport: Connector,
) -> dict[Trial, dict[Flow, Effect]]:
    """Return the known effects of each trial; only ``lost`` flows are compared step by step.

    A flow that works with and without a change says nothing about it, even if a probe was lost.
    """
    effects: dict[Trial, dict[Flow, Effect]] = {}
    async with contextlib.AsyncExitStack() as stack:
        walker = Walker(status, transport, stack)
        all_flows = list(dict.fromkeys(chain.from_iterable(trials.values())))
        before = await _results(walker, all_flows, lost)
        for trial, flows in trials.items():
            walker.without = trial
            comparable = [flow for flow in flows if flow in before]
            after = await _results(walker, comparable, lost)
            effects[trial] = {}
            for flow in comparable:
                if flow not in after:
                    if before[flow] is None:
                        effects[trial][flow] = Effect.UNKNOWN
                elif before[flow] or after[flow]:
                    effects[trial][flow] = effect_of(before[flow], after[flow], evidence)
    return effects


async def _results(
    walker: Walker, flows: Sequence[Flow], lost: Collection[Flow]
) -> dict[Flow, Failure | None]:
    """Return None for each flow that works, and a failure for each one that is known to fail."""
    paths = await walker.paths_of(flows)
    detailed = await walker.failures_among([path for path in paths if path.flow in lost])
    # A path whose end is unknown must not count as a repaired one.
    shares: dict[Flow, float] = defaultdict(float)
    for path in paths:
        shares[path.flow] += 0.0 if path.works else path.share
    results: dict[Flow, Failure | None] = {}
    for flow, works in known_results(paths).items():
        exchanges = detailed[flow].exchanges if flow in detailed else ()
        results[flow] = None if works else Failure(flow, exchanges, round(shares[flow], 6))
    return results
