"""Decides what the cleanup undoes of the recorded writes of ended runs (pure).

A record is *late* if its run was killed.  The user may then have worked with the run's object for
days, so any sign of use keeps it.  Otherwise it takes a manifest that somebody else has applied,
because the test's pods and its plain kubectl also write to its objects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cluster.faults.disruptions import workload_of
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.changes import ownership
from podwire.emulator.kube.changes.runs import LAST_APPLIED, marks_of
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.net.faults import Target
from podwire.testing.cleanup import CONTAINERS, Changes

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.changes.runs import Record
    from podwire.testing.cleanup import Stored

# How the field managers of the cluster's own programs begin.
_AGENTS: Final = ("kube-", "kubelet", "metallb", *networks.NAMES)
_KUBECTL_APPLY: Final = (LAST_APPLIED, "kubectl/Apply/")
# The kind that a field refers to, either with a name or with an object that has a ``name``.
_REFERENCES: Final = {
    **dict.fromkeys(("configMap", "configMapRef", "configMapKeyRef"), "ConfigMap"),
    **dict.fromkeys(("secret", "secretName", "secretRef", "secretKeyRef"), "Secret"),
    "serviceAccountName": "ServiceAccount",
    "claimName": ownership.CLAIM,
    "volumeName": "PersistentVolume",
}
# Kubernetes does not delete these while they are in use.
_STORAGE: Final = (ownership.CLAIM, "PersistentVolume")


class Decisions:
    """The decisions of one cleanup, by UID.  They last, while the owners of objects disappear."""

    def __init__(self) -> None:
        # The runs' objects, and what controllers have created for them.
        self.own: set[str] = set()
        # Why some of those stay.
        self.kept: dict[str, str] = {}

    def compare(
        self, records: Sequence[Record], late: Collection[str], now: Mapping[str, Stored]
    ) -> Changes:
        """Return what is left to undo; ``late`` has UIDs, which are also the keys of ``now``."""
        objects = {uid: each.obj for uid, each in now.items()}
        created = {each.uid for each in records if each.is_created}
        by_uid: dict[str, list[Record]] = {}
        for each in sorted(records, key=lambda each: -each.at):
            by_uid.setdefault(each.uid, []).append(each)
        for uid in created & objects.keys():
            if reason := _sign_of_use(objects[uid], by_uid[uid], is_late=uid in late):
                self.kept.setdefault(uid, reason)
        self._settle({*self.own, *created, *_stray_pods(records, objects)}, late, objects)

        def restored(_: Stored, current: Stored) -> Object:
            return _without_edits(current.obj, by_uid.get(current.metadata["uid"], ()))

        edited = (now[uid] for uid in (by_uid.keys() & now.keys()) - self.own - created)
        modified = [each.metadata["uid"] for each in edited if restored(each, each) != each.obj]
        orphaning = _with_foreign_dependents(self.own, objects)
        # An owner must release its dependents first; otherwise, it would replace them.
        going = [
            uid
            for uid in self.own & now.keys()
            if orphaning.isdisjoint(ownership.owners_of(objects[uid]) - {uid})
        ] or [*self.own & now.keys()]
        # A namespace or definition goes last, right after a new look at its contents.
        added = [uid for uid in going if now[uid].resource.plural not in CONTAINERS] or going
        return Changes(now, now, restored, added, modified, [], orphaning)

    def _settle(self, roots: set[str], late: Collection[str], objects: dict[str, Object]) -> None:
        """Find the runs' objects, and keep those that the remaining ones need."""
        while True:
            self.own = ownership.with_derived(roots, objects.values(), self.kept)
            users = {
                reference: obj
                for uid, obj in objects.items()
                if uid not in self.own and not is_deleting(obj)
                for reference in _references(obj.get("spec"), namespace_of(obj))
            }
            needed = {}
            for uid in self.own & objects.keys():
                obj = objects[uid]
                user = users.get((obj["kind"], namespace_of(obj), name_of(obj)))
                if user and (uid in late or obj["kind"] in _STORAGE):
                    needed[uid] = f"{ownership.label_of(user)} depends on it"
                if obj["kind"] in ownership.CONTAINERS and not is_deleting(obj):
                    inner = ownership.foreign_content(obj, objects.values(), self.own)
                    if inner is not None:
                        label = ownership.label_of(inner)
                        needed[uid] = f"that would delete {label}, which is not the test's"
            if not needed:
                return
            self.kept |= needed


def _with_foreign_dependents(own: set[str], objects: Mapping[str, Object]) -> set[str]:
    """Return those of ``own`` after which the garbage collector would delete any other object."""
    found: set[str] = set()
    pending = [*objects.keys() - own]
    while pending:
        owners = (ownership.owners_of(objects[pending.pop()]) & own & objects.keys()) - found
        found |= owners
        pending += owners
    return found


def _sign_of_use(obj: Object, records: Sequence[Record], *, is_late: bool) -> str:
    """Return why an object that a run has created is now somebody else's work; "" if it is not."""
    if is_deleting(obj):
        return ""
    marks = marks_of(obj)
    # In the ledgers of 0.7.0, a mark follows a hash.
    own = {(key, mark.split(" ")[-1]) for each in records for key, mark in each.writes.items()}
    foreign = [key for key, _ in marks.items() - own if not key.startswith(_AGENTS)]
    if any(key.startswith((*_KUBECTL_APPLY, "helm/")) for key in foreign):
        return "somebody else has applied it"
    if is_late and any(not key.startswith("podwire") for key in foreign):
        return "somebody else has written to it"
    if is_late and marks.keys() & _KUBECTL_APPLY:
        return "it came from 'kubectl apply', which you may have repeated without leaving a trace"
    return ""


def _without_edits(obj: Object, records: Sequence[Record]) -> Object:
    """Return an object after the next step of undoing ``records``, which are the newest first."""
    restored = obj
    for each in records:
        restored = each.undone(restored)
    if restored != obj or not records or not records[-1].managers:
        return restored
    # The undo now owns the fields, and the user's next server-side apply would conflict with it.
    original = obj | {"metadata": obj["metadata"] | {"managedFields": [*records[-1].managers]}}
    own = {key for each in records for key in each.writes}
    writers = {key for key, _ in marks_of(obj).items() - marks_of(original).items()} - own
    is_ours = bool(writers) and all(key.startswith(("podwire", *_AGENTS)) for key in writers)
    return original if is_ours else obj


def _stray_pods(records: Sequence[Record], objects: Mapping[str, Object]) -> Iterator[str]:
    """Yield the UIDs of the terminating pods of Deployments that a run has already deleted."""
    deployments = {
        Target("deployment", each.name, each.collection.split("/")[-2])
        for each in records
        if each.is_created and each.collection.endswith("/deployments")
    }
    for uid, obj in objects.items() if deployments else ():
        is_stray = obj["kind"] == "Pod" and ownership.owners_of(obj).isdisjoint(objects)
        if is_stray and is_deleting(obj) and workload_of(obj) in deployments:
            yield uid


def _references(value: Any, namespace: str, field: str = "") -> Iterator[tuple[str, str, str]]:
    """Yield the kind, namespace and name of each object that the value of a field may refer to."""
    name = value.get("name") if isinstance(value, dict) else value
    if field in _REFERENCES and isinstance(name, str):
        yield _REFERENCES[field], "" if field == "volumeName" else namespace, name
    if isinstance(value, list):
        for item in value:
            yield from _references(item, namespace, field)
    if isinstance(value, dict):
        for key in value:
            yield from _references(value[key], namespace, key)
