"""Relates each PersistentVolumeClaim to the objects whose deletion also deletes the claim."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object

CLAIM: Final = "PersistentVolumeClaim"


class Claim(NamedTuple):
    """A claim; ``is_ephemeral`` if it belongs to a pod, and so ends when that pod is replaced."""

    subject: Subject
    is_ephemeral: bool


def claims_by_owner(evidence: Evidence) -> Mapping[Subject, Sequence[Claim]]:
    """Return the claims that each object owns, directly or through others.

    An owner has the namespace of its claim, even if its kind has no namespaces.
    """
    owned = defaultdict(list)
    for obj in evidence.all(CLAIM):
        is_ephemeral = any(owner.kind == "Pod" for owner in _owners(obj))
        claim = Claim(Subject(CLAIM, name_of(obj), namespace_of(obj)), is_ephemeral)
        pending, seen = [*_owners(obj)], set()
        while pending:
            if (owner := pending.pop()) not in seen:
                seen.add(owner)
                owned[owner].append(claim)
                pending += _owners_behind(owner, evidence)
    return dict(owned)


def _owners(obj: Object) -> Iterator[Subject]:
    for reference in items(obj, "metadata", "ownerReferences"):
        yield Subject(reference["kind"], reference["name"], namespace_of(obj))


def _owners_behind(owner: Subject, evidence: Evidence) -> Iterator[Subject]:
    """Yield what deletes an owner; the evidence has no ReplicaSets and Jobs, only their names."""
    if owner.kind == "Job":
        yield owner._replace(kind="CronJob", name=owner.name.rpartition("-")[0])
    if (obj := evidence.get(*owner)) is None:
        return
    yield from _owners(obj)
    if owner.kind == "Pod":
        yield workload_of(obj)
        yield owner._replace(kind="Node", name=dig(obj, "spec", "nodeName") or "")
