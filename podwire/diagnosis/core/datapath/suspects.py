"""Chooses among the changes of kernels that may have lost a packet.

The suspects are the deviations that have any ``guilt``, and the ``removals`` of what the packet
needed, which count as LIKELY.  In a *trial*, the nodes walk the flow without a suspect:

- A user's route, ip rule or address is always tried, as its remedy would delete it.  If the flow
  gets no further (``progress.py``), not even without other such suspects, it is cleared.
  It stays only if the cluster has no path of its own for the packet, and the packet is seen to go
  astray by it: it is then wrong, not superfluous.
- For the others, the command that made them is suspended, if they have rivals or can be cleared.
  A failed trial clears only a TTL or a POSSIBLE sysctl; what is missing remains a fault.

The newest suspect whose trial helps most clears all others, except newer ones that have no trial
and are at least LIKELY.  The remaining suspects have one order:

1. The higher guilt.
2. A suspect that has not failed a trial.
3. The newer one; but the one nearest to the loss if the journal lacks its age.

A changed device or neighbor entry has no trial: its undo also changes timers and queued packets,
which a node's sandbox does not restore.
"""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import chain, combinations, dropwhile
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.diagnosis.core.datapath import foreign_rules, removals, user_addresses
from podwire.diagnosis.core.datapath.guilt import Guilt, guilt_of
from podwire.diagnosis.core.datapath.loss import Loss, losses_of
from podwire.diagnosis.core.journal.machine_changes import (
    made_in,
    origin_of,
)
from podwire.diagnosis.core.model.attempt import Effect, Flow
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Removal, removal_of
from podwire.diagnosis.core.routing.deviations import (
    deviations_at,
    removal_for,
)
from podwire.emulator.host.control.node_state import Mismatch

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding, Trial
    from podwire.diagnosis.core.views.places import NetworkNamespace

# Each change costs one walk; the newest ones are tried.
MAX_TRIALS: Final = 32
# The suspects of one loss that are also tried in pairs.
MAX_PAIRED: Final = 4
# A deviation in which no field applies.
_BLANK: Final = cast("Mismatch", dict.fromkeys(Mismatch.__required_keys__, ""))


class Suspect(NamedTuple):
    """A deviation or a removal that may have caused a loss, and its namespace."""

    guilt: Guilt
    place: NetworkNamespace
    # None for a removal.
    deviation: Mismatch | None
    # The command that has made it, if the journal knows one.
    origin: Made | None
    # What its remedy deletes.
    removal: Removal | None = None
    # The suspects that must go with it before the flow gets further.
    accomplices: tuple[Suspect, ...] = ()

    @property
    def is_deletable(self) -> bool:
        """Whether a walk shows what its deletion does."""
        return self.removal is not None and not self.removal.needs_reaction

    @property
    def trial(self) -> Trial | None:
        """What the nodes suspend to try it, if they can."""
        if self.is_deletable:
            return joint_removal((self, *self.accomplices))
        return self.origin.key if self.origin else None

    @property
    def age_s(self) -> float:
        """How long ago it was made; one that the journal lacks counts as oldest."""
        return self.origin.age_s if self.origin else math.inf


def joint_removal(suspects: Sequence[Suspect]) -> Removal:
    """Return what the remedies of suspects delete together."""
    removals = [each.removal for each in suspects if each.removal]
    deletions = dict.fromkeys(chain.from_iterable(each.deletions for each in removals))
    withdrawals = dict.fromkeys(chain.from_iterable(each.withdrawals for each in removals))
    # Deleting an address takes its routes along.
    ordered = sorted(deletions, key=lambda each: "addr" in each.command[:2])
    return Removal(tuple(ordered), withdrawals=tuple(withdrawals))


def lost_flows(attempts: Iterable[Attempt], evidence: Evidence) -> list[Flow]:
    """Return the flows that repeat the lost packets of attempts."""
    return list(dict.fromkeys(flow for flow, _ in _losses(attempts, evidence)))


def _losses(attempts: Iterable[Attempt], evidence: Evidence) -> Iterator[tuple[Flow, Loss]]:
    for attempt in attempts:
        if not attempt.client.ip:
            continue
        # A lost query is explained like a connection to its name server.
        queries = (replace(each, purpose="connect") for each in attempt.made_for("lookup"))
        version = version_of(attempt.client.ip)
        exchanges = [each for each in queries if version_of(each.address) == version]
        with_queries = replace(attempt, exchanges=(*attempt.exchanges, *exchanges))
        for loss in losses_of(with_queries, evidence.of_version(version)):
            yield _flow_of(attempt, loss), loss


def trials_for(attempts: Iterable[Attempt], evidence: Evidence) -> dict[Trial, list[Flow]]:
    """Return the flows to walk without each change; ``Evidence.undo_repairs`` takes the results."""
    flows: dict[Trial, dict[Flow, None]] = {}
    ages: dict[Trial, float] = {}
    for flow, loss in _losses(attempts, evidence):
        suspects = _suspects(loss)
        has_rivals = len({each.trial for each in suspects}) > 1
        tried = [(e.trial, e.age_s) for e in suspects if has_rivals or _can_be_cleared(e)]
        tried += [(joint_removal(group), math.inf) for group in _groups(suspects)]
        if diverting := foreign_rules.diverting(loss, loss.evidence):
            tried.append((removal_of(diverting), 0.0))
        for trial, age_s in tried:
            if trial is not None:
                flows.setdefault(trial, {})[flow] = None
                ages[trial] = age_s
    newest = sorted(flows, key=ages.__getitem__)[:MAX_TRIALS]
    return {trial: list(flows[trial]) for trial in newest}


def _can_be_cleared(suspect: Suspect) -> bool:
    """Return whether a failed trial shows that a suspect is innocent."""
    deviation = suspect.deviation
    if deviation is None or deviation["kind"] != "sysctl":
        return suspect.is_deletable
    # In a loop, any TTL expires.
    is_ttl = deviation["subject"].endswith(("ip_default_ttl", "hop_limit"))
    return is_ttl or suspect.guilt is Guilt.POSSIBLE


def _is_only_path(suspect: Suspect, loss: Loss) -> bool:
    """Return whether a suspect has misdirected a packet that only a user's routes can deliver."""
    if suspect.guilt < Guilt.LIKELY:
        return False
    if user_addresses.is_added(loss.target, loss.evidence):
        return True
    topology, client = loss.evidence.topology, suspect.place.node
    if client not in {machine.name for machine in topology.of_kind("client")}:
        return False
    # A client's route has done its job if a node gets the packet, which it can route by itself.
    later = dropwhile(lambda name: name != client, (step["node"] for step in loss.steps))
    return {machine.name for machine in topology.of_kind("node")}.isdisjoint(later)


def _groups(suspects: Sequence[Suspect]) -> list[tuple[Suspect, ...]]:
    """Return the sets of suspects that may each hide the others' effect, the smallest first."""
    distinct = {each.removal: each for each in suspects if each.is_deletable}
    deletable = sorted(distinct.values(), key=lambda each: -each.guilt)
    pairs: list[tuple[Suspect, ...]] = [*combinations(deletable[:MAX_PAIRED], 2)]
    return [*pairs, tuple(deletable)] if len(deletable) > 2 else pairs


def is_cleared(finding: Finding, attempt: Attempt, evidence: Evidence) -> bool:
    """Return whether trials show that an attempt gets no further without what a remedy deletes."""
    removal = removal_of(finding)
    if removal is None:
        return False
    flows = (_flow_of(attempt, loss) for loss in losses_of(attempt, evidence))
    effects = [evidence.undo_repairs.get((flow, removal)) for flow in flows]
    return bool(effects) and all(each is not None and each <= Effect.NONE for each in effects)


def prime_suspect(attempt: Attempt, loss: Loss) -> Suspect | None:
    """Return the suspect that comes first in the order above, or None."""
    suspects, flow = _suspects(loss), _flow_of(attempt, loss)

    def effect(suspect: Suspect) -> Effect | None:
        trial = suspect.trial
        return loss.evidence.undo_repairs.get((flow, trial)) if trial else None

    def helps(suspect: Suspect) -> bool | None:
        result = effect(suspect)
        return None if result is None else result >= Effect.FURTHER

    def rank(suspect: Suspect) -> tuple[Guilt, bool]:
        return suspect.guilt, helps(suspect) is not False

    if not any(map(helps, suspects)):
        groups = (first._replace(accomplices=tuple(rest)) for first, *rest in _groups(suspects))
        suspects += [*filter(helps, groups)][:1]
    suspects = [
        each
        for each in suspects
        if helps(each) is not False or not _can_be_cleared(each) or _is_only_path(each, loss)
    ]
    if best := max((effect(each) or 0 for each in suspects if helps(each)), default=0):
        age_s = min(each.age_s for each in suspects if effect(each) == best)
        suspects = [
            each
            for each in suspects
            if each.age_s <= age_s
            and (each.guilt >= Guilt.LIKELY if helps(each) is None else effect(each) == best)
        ]
    nearest = max(suspects, key=rank, default=None)
    if nearest is None or nearest.origin is None:
        return nearest
    equals = (each for each in suspects if rank(each) == rank(nearest))
    return min(equals, key=lambda each: each.age_s)


def _flow_of(attempt: Attempt, loss: Loss) -> Flow:
    client, sent = attempt.client, loss.exchange
    is_full_size = sent.purpose != "connect"
    return Flow(client.node, client.ip, sent.address, sent.port, sent.protocol, is_full_size)


def _suspects(loss: Loss) -> list[Suspect]:
    """Return the suspected deviations, those nearest to the loss first, and then the removals."""
    removed = [Suspect(Guilt.LIKELY, place, None, made) for place, made in removals.needed_by(loss)]
    if loss.is_intended and not foreign_rules.is_redirected(loss):
        return removed
    # A stray route that has replaced a user's route is the same suspect as that removal.
    replacements = [each.origin for each in removed]
    return [*(each for each in _deviations(loss) if each.origin not in replacements), *removed]


def _deviations(loss: Loss) -> Iterator[Suspect]:
    evidence = loss.evidence
    for place in loss.places:
        for deviation in (*deviations_at(place, evidence), *_reset_sysctls(place, evidence)):
            guilt = guilt_of(loss, place, deviation)
            if guilt is not Guilt.NONE:
                origin = origin_of(deviation, place.key, evidence)
                removal = removal_for(place, deviation, evidence)
                yield Suspect(guilt, place, deviation, origin, removal)


def _reset_sysctls(place: NetworkNamespace, evidence: Evidence) -> Iterator[Mismatch]:
    """Yield the sysctls that have lost a user's value; one with its default is no deviation."""
    for made in made_in(place.key, evidence):
        effect = made.effect
        if made.is_removal and effect["kind"] == "sysctl" and effect["after"]:
            yield {
                **_BLANK,
                "kind": "sysctl",
                "subject": effect["subject"],
                "wanted": effect["before"],
                "found": effect["after"],
                "device": effect["device"],
            }
