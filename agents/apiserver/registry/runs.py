"""Records the writes of attached tests, and rejects those that may delete other users' objects.

An attached test runs in a cluster that also has its user's work, and must leave that as it was.
Its cleanup can undo a creation or an edit from the records, but cannot undo a deletion.  So a run
may delete only what it has created, or what a controller replaces.

The records are in etcd, like the objects whose earlier values they have, so they survive the test
and the control plane.  A run has at most one for each object, until its cleanup removes them.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import (
    dig,
    dump_json,
    items,
    name_of,
    namespace_of,
    parse_json,
)
from podwire.emulator.kube.apimachinery.status import StatusError, unavailable
from podwire.emulator.kube.changes.ownership import (
    adoptions,
    foreign_loss,
    has_new_owners,
    is_named_after,
    is_replaceable,
    label_of,
    may_cause_adoption,
)
from podwire.emulator.kube.changes.runs import Record, process_of
from podwire.emulator.kube.client.meta import is_deleting, uid_of
from podwire.emulator.kube.client.resource import Resource

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection

    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.kube.apimachinery.objects import Object

    # Returns today's objects in a namespace, or all for "".
    ReadObjects = Callable[[str], Awaitable[Collection[Object]]]

# A key continues with the IDs of the run and the object, each followed by a slash.
PREFIX: Final = "/podwire/runs/"
# The attempts to update a record, and so the concurrent writes of one run to one object.
MAX_CONCURRENT_WRITES: Final = 100


class Runs:
    """The records of all runs.  Its methods raise StatusError."""

    def __init__(self, store: Store, now: Callable[[], float]) -> None:
        self._store = store
        self._now = now

    async def records(self, prefix: str = "") -> list[Record]:
        """Return the records of the runs whose IDs begin with ``prefix``."""
        stored, _ = await self._store.load(f"{PREFIX}{prefix}".encode())
        return [Record(**parse_json(each.value)) for each in stored]

    async def forget(self, run: str, uid: str) -> None:
        """Remove a record, if it exists."""
        stored, _ = await self._store.load(_key(run, uid))
        for each in stored:
            await self._store.remove(each.key, each.revision)

    async def written(self, run: str, plural: str, old: Object | None, new: Object) -> None:
        """Record a creation or an update, also one that has changed nothing."""
        if plural == "events" or not uid_of(new):  # events expire
            return
        key = _key(run, uid_of(new))
        first = Record(
            *(self._now(), _collection_of(plural, new), name_of(new), uid_of(new), run),
            before=None if old is None else {},
            after=None if old is None else {},
            managers=items(old, "metadata", "managedFields"),
        )
        record, revision = first, 0
        # Each conflict means that another of the run's writes was recorded.
        for _ in range(MAX_CONCURRENT_WRITES):
            value = dump_json(asdict(record.followed_by(old, new)))
            written = await self._store.replace(key, value, revision)
            if written.done:
                return
            record, revision = first, 0
            if written.current is not None:
                revision = written.current.revision
                if old is not None:  # otherwise, an update has overtaken the creation
                    record = Record(**parse_json(written.current.value))
        raise unavailable(f"{label_of(new)} was written, but the test's cleanup will miss that")

    async def check_deletion(
        self, run: str, plural: str, obj: Object, read: ReadObjects, *, orphans: bool
    ) -> None:
        """Raise StatusError 403 if somebody else's object would be lost."""
        if plural == "events" or is_replaceable(obj) or is_deleting(obj):
            return
        # A client that an earlier run of the process has created acts for the current one.
        records = await self.records(f"{process_of(run)}-")
        objects = await read(namespace_of(obj))
        created = [each.uid for each in records if each.is_created]
        if lost := foreign_loss(obj, objects, created, orphans=orphans):
            effect = "" if lost is obj else f"deleting {label_of(obj)} would delete it too; "
            raise _forbidden(lost, f"{effect}use another name, or delete it with 'podwire kubectl'")
        # A long run must not collect records.  A workload's record still leads to its pods.
        if not dig(obj, "spec", "template"):
            existing, collection = {*map(uid_of, objects)}, _collection_of(plural, obj)
            for each in records:
                if each.collection == collection and each.uid not in existing:
                    await self.forget(each.run, each.uid)

    async def check_write(
        self, run: str, old: Object | None, new: Object, read: ReadObjects
    ) -> None:
        """Raise StatusError 403 if an object that the run may not delete would get a new owner.

        The garbage collector deletes it after that owner, and a workload if it is surplus.
        """
        is_reowned = old is not None and has_new_owners(old, new) and not is_replaceable(old)
        if not (is_reowned or may_cause_adoption(old, new)):
            return
        records = [each for each in await self.records(f"{process_of(run)}-") if each.is_created]
        created, objects = [each.uid for each in records], await read(namespace_of(new))
        if is_reowned and (lost := foreign_loss(new, objects, created, orphans=False)):
            effect = f"the garbage collector may delete it if {label_of(new)} gets other owners"
            raise _forbidden(lost, f"{effect}; leave its ownerReferences unchanged")
        for workload, orphan in adoptions(old, new, objects):
            # A workload may take back what it has released, or what the run's predecessor has left.
            is_known = workload is not new or any(x.name == name_of(new) for x in records)
            if is_known and is_named_after(orphan, name_of(workload)):
                continue
            if lost := foreign_loss(orphan, objects, created, orphans=False):
                effect = f"{label_of(workload)} would adopt {label_of(orphan)}, and may delete it"
                raise _forbidden(lost, f"{effect}; use other labels or another namespace")


def _forbidden(lost: Object, details: str) -> StatusError:
    rule = "was not created by this attached run, which deletes only its own objects"
    return StatusError(403, "Forbidden", f"{label_of(lost)} {rule}; {details}")


def _key(run: str, uid: str) -> bytes:
    return f"{PREFIX}{run}/{uid}/".encode()


def _collection_of(plural: str, obj: Object) -> str:
    group, _, version = obj["apiVersion"].rpartition("/")
    return Resource(group, version, plural, obj["kind"], True).path(namespace_of(obj))
