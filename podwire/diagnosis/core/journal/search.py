"""The search for the change of an object that has caused a failure.

An explainer names its suspects, and supplies its decision as a pure function of the evidence::

    search(evidence).of_kinds("Ingress", "IngressClass").repair(is_served)

The undos come newest first, and of one change each field before the whole.  The first one that
repairs is therefore both the most likely cause and the smallest remedy.

A *trial* repeats the decision on the evidence ``after`` an undo.  Before that, the decision runs
once on today's objects, which record what it ``reads``.  An undo of other fields cannot alter the
result, so it is skipped and does not count against ``MAX_TRIALS``.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.journal.reads import differs_where_read, watched
from podwire.diagnosis.core.journal.undoing import changed_subject, kind_in
from podwire.diagnosis.core.views.pod_sources import pod_after, workload_of
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.changes.merge import merged
from podwire.emulator.kube.changes.undo import candidates
from podwire.emulator.kube.client.meta import created_at

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator

    from podwire.diagnosis.core.model.evidence import Entries, Evidence, Object
    from podwire.diagnosis.core.model.finding import Subject
    from podwire.emulator.kube.changes.undo import Undo


# The budget of one search; each trial indexes the cluster's objects again.
MAX_TRIALS: Final = 200
# The length of the list that all searches share; it omits the oldest changes of a long journal.
MAX_UNDOS: Final = 2000
_CLUSTER_POLICY_GROUP: Final = "policy.networking.k8s.io"
_CALICO_POLICY: Final = "GlobalNetworkPolicy.crd.projectcalico.org"


def search(evidence: Evidence) -> Search:
    """Return a search among all ways to take back a change of an object."""
    return Search(evidence, (evidence.origin or evidence).derived(_all_undos))


def _all_undos(evidence: Evidence) -> list[Undo]:
    found = candidates(evidence.object_changes, evidence.changed_objects.get)
    return list(islice(found, MAX_UNDOS))


@dataclass(frozen=True)
class Search:
    """The undos that are still suspected, the newest and smallest first."""

    evidence: Evidence
    undos: list[Undo]

    def where(self, condition: Callable[[Undo], object]) -> Search:
        """Keep the undos that meet a condition."""
        return Search(self.evidence, list(filter(condition, self.undos)))

    def about(self, *subjects: Subject) -> Search:
        """Keep the undos of some objects."""
        return self.where(lambda undo: changed_subject(undo) in subjects)

    def of_kinds(self, *kinds: str) -> Search:
        """Keep the undos of some kinds of objects."""
        return self.where(lambda undo: undo.key.kind in kinds)

    def without_creations(self) -> Search:
        """Omit the undos that delete an object, and so remove more than the mistake in it."""
        return self.where(lambda undo: undo.result is not None)

    def deletions(self) -> Search:
        """Keep the undos that create a deleted object again."""
        return self.where(lambda undo: undo.current is None)

    def until(self, is_end: Callable[[Undo], object]) -> Search:
        """Omit the first undo that meets a condition, and all older ones."""
        return Search(self.evidence, list(takewhile(lambda undo: not is_end(undo), self.undos)))

    def since_creation(self, subject: Subject) -> Search:
        """Omit what happened before an object existed, and therefore has not broken it."""
        obj = self.evidence.get(*subject)
        created = created_at(obj) if obj else 0.0
        own = subject._replace(kind=subject.kind.partition(".")[0])
        newer = self.until(lambda undo: undo.change["time"] < created)
        return newer.until(lambda undo: undo.result is None and changed_subject(undo) == own)

    def first(self, condition: Callable[[Undo], object] | None = None) -> Undo | None:
        """Return the first undo, or the first one that meets a condition."""
        return next(filter(condition, self.undos), None)

    def repair(self, works: Callable[[Evidence], object]) -> Undo | None:
        """Return the first undo after which something works that fails today."""
        return next((undo for undo, result in self.trials(works) if result), None)

    def trials[T](self, decide: Callable[[Evidence], T]) -> Iterator[tuple[Undo, T]]:
        """Yield the undos that may alter a decision, each with the decision after it."""
        # Recording the reads costs as much as a single trial.
        undos = self._read_by(decide) if len(self.undos) > 1 else self.undos
        for undo in islice(undos, MAX_TRIALS):
            yield undo, decide(after(undo, self.evidence))

    def _read_by(self, decide: Callable[[Evidence], object]) -> Iterator[Undo]:
        """Yield the undos that create or delete an object, or edit what a decision reads."""
        effects = [list(_effects_of(undo, self.evidence)) for undo in self.undos]
        edits = {id(each.old): each for own in effects for each in own if each.old and each.new}
        copies = {key: edit._replace(new=watched(edit.old)) for key, edit in edits.items()}
        if copies:
            decide(_with_effects(copies.values(), self.evidence))

        def is_read(effect: _Effect) -> bool:
            copy = copies.get(id(effect.old))
            return copy is None or differs_where_read(copy.new, effect.new)

        for undo, own in zip(self.undos, effects, strict=True):
            if any(map(is_read, own)):
                yield undo


def after(undo: Undo, evidence: Evidence) -> Evidence:
    """Return the evidence as an undo leaves it.

    A workload passes its template on to its pods, and Calico converts a cluster-wide policy.
    Nothing else reacts: statuses, EndpointSlices and kernels stay as they are.
    """
    cache = evidence.derived(_trial_cache)
    entry = cache.get(id(undo)) or (undo, after_all([undo], evidence))
    if len(cache) < MAX_TRIALS:
        cache[id(undo)] = entry
    return entry[1]


def _trial_cache(_evidence: Evidence) -> dict[int, tuple[Undo, Evidence]]:
    """Return the empty cache of ``after``; an entry keeps its undo alive, and so its ``id``."""
    return {}


def after_all(undos: Iterable[Undo], evidence: Evidence) -> Evidence:
    """Return the evidence as the undos of several different objects leave it."""
    return _with_effects([each for undo in undos for each in _effects_of(undo, evidence)], evidence)


class _Effect(NamedTuple):
    """An object of the evidence and what takes its place; None stands for no object."""

    kind: str
    old: Object | None
    new: Object | None


def _effects_of(undo: Undo, evidence: Evidence) -> Iterator[_Effect]:
    origin, key = evidence.origin or evidence, undo.key
    kind = kind_in(origin, key)
    if not kind:
        return
    old = origin.get(kind, key.name, key.namespace)
    if undo.current is None or undo.result is None:
        yield _Effect(kind, old, undo.result)
    elif old is not None:
        yield _Effect(kind, old, merged(undo.current, undo.result, old))
    if kind in WORKLOADS:
        for pod in origin.find(_pods_by_workload, changed_subject(undo)):
            yield _Effect("Pod", pod, pod_after(undo, pod))
    if key.group == _CLUSTER_POLICY_GROUP:
        yield _conversion(undo, origin)


def _pods_by_workload(evidence: Evidence) -> Entries:
    return ((workload_of(pod), pod) for pod in evidence.all("Pod"))


def _conversion(undo: Undo, evidence: Evidence) -> _Effect:
    """Replace Calico's copy of a cluster-wide policy."""
    from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy, origin_of

    original = undo.key.kind, undo.key.name
    copies = (each for each in evidence.all(_CALICO_POLICY) if origin_of(name_of(each)) == original)
    result = undo.result if dig(undo.result, "spec", "subject") else None
    return _Effect(_CALICO_POLICY, next(copies, None), global_policy(result) if result else None)


def _with_effects(effects: Collection[_Effect], evidence: Evidence) -> Evidence:
    origin = evidence.origin or evidence
    replaced = {id(effect.old): effect.new for effect in effects}
    objects = dict(origin.objects)
    for kind in {effect.kind for effect in effects}:
        kept = [replaced.get(id(obj), obj) for obj in origin.all(kind)]
        created = [effect.new for effect in effects if effect.kind == kind and effect.old is None]
        objects[kind] = [obj for obj in (*kept, *created) if obj is not None]
    return replace(origin, objects=objects).of_version(evidence.version)
