"""What the journal of objects records, keeps, stores and returns."""

import asyncio
import json
import os
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.apiserver.dashboard.live_map import without_changes
from podwire.agents.apiserver.journal import stored
from podwire.agents.apiserver.journal.core.actors import (
    CONTROL_PLANE_AGENT,
    is_lost_in_cascade,
    is_users_write,
)
from podwire.agents.apiserver.journal.core.document import Kind, build_document, newest_within
from podwire.agents.apiserver.journal.core.entries import MAX_OBJECT_BYTES, Entry, entry_of
from podwire.agents.apiserver.journal.core.eviction import to_drop
from podwire.agents.apiserver.journal.core.log import (
    MAX_BYTES,
    MAX_ENTRIES,
    MAX_PER_SERIES,
    Journal,
)
from podwire.agents.apiserver.journal.stored import StoredJournal
from podwire.agents.apiserver.upstream.extensions.core import audit

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from pathlib import Path

Object = dict[str, Any]


def config(name: str, metadata: Object | None = None, **data: str) -> Object:
    names = {"name": name, "namespace": "default", **(metadata or {})}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": names, "data": data}


def write(time: float, old: Object | None, new: Object | None, plural: str = "configmaps") -> Entry:
    entry = entry_of(time, "admin", plural, old, new)
    assert entry is not None
    return entry


@pytest.mark.parametrize(
    ("user", "agent", "is_recorded"),
    [
        ("kubernetes-admin", "kubectl/v1.35.0 (linux/amd64)", True),
        ("system:node:node-0", "kubectl/v1.35.0", True),
        ("system:serviceaccount:kube-system:operator", "manager/v0.0.0", True),
        ("kubernetes-admin", "podwire", True),
        ("kubernetes-admin", CONTROL_PLANE_AGENT, False),
        ("system:serviceaccount:calico-system:node", "calico-node", False),
        ("system:node", "podwire", False),
    ],
)
def test_only_users_and_their_programs_count(user: str, agent: str, is_recorded: bool) -> None:
    assert is_users_write(user, agent) is is_recorded


def test_a_cascade_loses_only_what_no_controller_restores() -> None:
    owned = config("a", {"ownerReferences": [{"uid": "1"}]})
    controlled = config("a", {"ownerReferences": [{"uid": "1", "controller": True}]})
    assert is_lost_in_cascade(owned, is_namespace_terminating=False)
    assert is_lost_in_cascade(config("a"), is_namespace_terminating=True)
    assert not is_lost_in_cascade(config("a"), is_namespace_terminating=False)
    assert not is_lost_in_cascade(controlled, is_namespace_terminating=True)
    assert not is_lost_in_cascade(config("kube-root-ca.crt"), is_namespace_terminating=True)


def test_writes_that_change_no_setting_have_no_entry() -> None:
    old = config("a")
    new = {**config("a", {"finalizers": ["x"], "resourceVersion": "2"}), "status": {"ready": True}}
    assert entry_of(0, "admin", "configmaps", old, new) is None
    lease = {**old, "apiVersion": "coordination.k8s.io/v1"}
    assert entry_of(0, "admin", "leases", None, lease) is None


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
def test_secret_values_leave_no_trace(kind: str) -> None:
    def release(value: str) -> Object:
        metadata = {"labels": {"owner": "helm", "hash": value}, "annotations": {"copy": value}}
        return {**config("a", metadata, release=value, same="x"), "kind": kind}

    one = write(0, release("first"), release("second"))
    assert one == write(0, release("third"), release("fourth"))
    assert one.is_partial
    assert json.loads(one.after)["data"] == {"release": "(hidden, new)", "same": "(hidden)"}


def test_of_a_large_object_only_the_name_is_kept() -> None:
    large, small = config("a", key="x" * MAX_OBJECT_BYTES), config("a", key="y")
    for entry in (write(0, large, small), write(0, small, large)):
        assert entry.is_partial
        assert entry.size < 300


def test_an_object_that_a_controller_replaces_has_no_undo() -> None:
    controlled = config("a", {"ownerReferences": [{"uid": "1", "controller": True}]})
    change = json.loads(write(0, controlled, None).as_change())
    assert (change["is_partial"], change["is_replaced"]) == (True, True)
    assert not write(0, None, controlled).is_partial


def test_an_operator_does_not_evict_another_change_of_its_object() -> None:
    journal = Journal()
    rare = write(0, config("a", port="80"), config("a", port="81"))
    journal.add(rare)
    for second in range(1, 101):
        journal.add(write(second, config("a", tick=str(second - 1)), config("a", tick=str(second))))
    assert journal.entries()[0] == rare
    assert [entry.time for entry in journal.entries()[1:]] == [*range(101 - MAX_PER_SERIES, 101)]
    assert journal.dropped() == 100 - MAX_PER_SERIES


def test_a_flood_does_not_evict_rare_changes_of_the_same_kind() -> None:
    journal = Journal()
    rare = [write(0, None, config("old")), write(5, config("gone"), None)]
    flood = [write(100 + index / 100, None, config(f"c{index}")) for index in range(3000)]
    for entry in (*rare, *flood):
        journal.add(entry)
    kept = journal.entries()
    assert kept == [*rare, *flood[journal.dropped() :]]
    assert 0.9 * MAX_ENTRIES <= len(kept) <= MAX_ENTRIES


def test_large_entries_make_room_for_bytes() -> None:
    journal = Journal()
    small = [write(index, config(f"s{index}"), None) for index in range(100)]
    large = [
        write(100 + index, None, config(f"l{index}", key="x" * 200_000)) for index in range(30)
    ]
    for entry in (*small, *large):
        journal.add(entry)
    assert journal.entries() == [*small, *large[journal.dropped() :]]
    assert MAX_BYTES / 2 < sum(entry.size for entry in journal.entries()) <= MAX_BYTES


def test_sources_shrink_to_the_same_size() -> None:
    creations = [write(index, None, config(f"c{index}")) for index in range(6)]
    deletions = [write(10 + index, config(f"d{index}"), None) for index in range(4)]
    entries = dict(enumerate([*creations, *deletions]))
    assert sorted(to_drop(entries, 4, MAX_BYTES)) == [0, 1, 2, 3, 6, 7]
    assert to_drop(entries, 10, sum(entry.size for entry in entries.values())) == []


def test_the_file_restores_whatever_is_undamaged(tmp_path: Path) -> None:
    path = tmp_path / "logs" / "journal"
    entries = [write(index, None, config(f"c{index}", key="\t\n\u2028")) for index in range(4)]
    first = StoredJournal(path)
    for entry in entries[:3]:
        first.add(entry)
    assert path.stat().st_mode & 0o777 == 0o600
    assert (StoredJournal(path).entries(), StoredJournal(path).dropped()) == (entries[:3], 0)

    path.write_bytes(path.read_bytes().replace(b"c0", b"cX")[:-5])
    StoredJournal(path).add(entries[3])
    third = StoredJournal(path)
    assert (third.entries(), third.dropped()) == ([entries[1], entries[3]], 2)
    third.forget(lambda entry: entry.time >= 3)
    assert StoredJournal(path).entries() == [entries[1]]


def test_the_file_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored, "MAX_FILE_BYTES", 20_000)
    journal = StoredJournal(tmp_path / "journal")
    for tick in range(200):
        journal.add(write(tick, config("a", key=str(tick)), config("a", key=str(tick + 1))))
        assert (tmp_path / "journal").stat().st_size <= 20_000
    restored = StoredJournal(tmp_path / "journal")
    assert (restored.entries(), restored.dropped()) == (journal.entries(), journal.dropped())


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo])
def test_an_unusable_file_is_no_error(tmp_path: Path, make: Any) -> None:
    make(tmp_path / "journal")
    journal, entry = StoredJournal(tmp_path / "journal"), write(0, None, config("a"))
    journal.add(entry)
    assert journal.entries() == [entry]


def test_an_entry_has_no_undo_if_that_would_fail() -> None:
    def is_partial(entries: list[Entry], *current: Object | None) -> list[bool]:
        found = {
            Kind.of(entry): obj and {entry.address: obj}
            for entry, obj in zip(entries, current, strict=True)
        }
        document = json.loads(build_document({"now": 0}, entries, found))
        return [change["is_partial"] for change in document["changes"]]

    deletion = write(0, config("a"), None)
    assert is_partial([deletion], {}) == [False]
    assert is_partial([deletion], None) == [True]
    assert is_partial([deletion], config("a", {"deletionTimestamp": "now"})) == [True]

    v1, v2 = ({**config("a", key="x"), "apiVersion": f"example.com/{v}"} for v in ("v1", "v2"))
    both = [write(0, None, v1), write(1, v2, {**v2, "data": {}})]
    assert is_partial(both, v1, v2) == [False, False]
    assert is_partial(both, v1, {**v2, "data": {"converted": "x"}}) == [True, False]
    assert newest_within(both, both[1].size) == both[1:]


def test_audit_events_name_the_writes_of_users() -> None:
    def event(**fields: Any) -> Object:
        target = {"resource": "pods", "namespace": "shop", "name": "web", "apiVersion": "v1"}
        target |= fields.pop("target", {})
        return {"verb": "create", "user": {"username": "ann"}, "objectRef": target, **fields}

    eviction = audit.write_of(event(target={"subresource": "eviction"}))
    assert eviction == audit.Write("ann", True, "delete", "", "v1", "pods", "shop", "web")
    assert audit.write_of(event(requestURI="/api/v1/pods?dryRun=All")) is None
    assert audit.write_of(event(target={"subresource": "binding"})) is None
    assert audit.write_of(event(userAgent="kube-controller-manager/v1.35")) is None

    pod = {"metadata": {"uid": "1"}}
    terminating = {"metadata": {"uid": "1", "deletionTimestamp": "now"}}
    assert audit.changes_of(eviction, [pod], [terminating]) == [(pod, None)]
    assert audit.changes_of(eviction, [pod], [pod]) == []
    assert audit.changes_of(eviction, [terminating], []) == []


def test_the_result_of_an_update_is_its_response() -> None:
    old, new = config("app", level="info"), config("app", level="debug")
    scale = {**new, "apiVersion": "autoscaling/v1", "kind": "Scale"}
    assert audit.updated_by({"responseObject": new}, [old]) == [new]
    assert audit.updated_by({"responseObject": scale}, [old]) == []
    assert audit.updated_by({}, [old]) == []
    assert audit.updated_by({"responseObject": new}, []) == []


def test_the_map_can_hide_the_journal() -> None:
    async def frames() -> AsyncGenerator[Object]:
        yield {"events": [{"level": "change"}, {"level": "info"}]}

    async def read() -> list[Any]:
        return [frame async for frame in without_changes(frames())]

    assert asyncio.run(read()) == [{"events": [{"level": "info"}]}]
