"""Which objects belong to an attached run, and when and how its changes are undone."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.changes.runs import Record
from podwire.testing.attached.entries import (
    DEFINITIONS,
    NAMESPACES,
    Entry,
    FailedMachine,
    KernelSetting,
    StoredFaults,
    describe,
    is_needed,
)
from podwire.testing.attached.ledger import Ledger
from tests.support.builders import pod

if TYPE_CHECKING:
    from pathlib import Path

PODS = "/api/v1/namespaces/lab/pods"
MTU = KernelSetting(0, "node-0", ["ip", "link", "show", "eth0"], "mtu 900", [])


def created_pod(name: str = "web", second: int = 10, **metadata: Any) -> dict[str, Any]:
    created = f"1970-01-01T00:00:{second:02}Z"
    return pod(name, labels={}, metadata={"uid": "u", "creationTimestamp": created} | metadata)


def edit(at: float = 0, uid: str = "u") -> Record:
    return Record(at, PODS, "web", uid, before={}, after={})


def test_undoing_keeps_what_others_changed_between_and_after_the_writes() -> None:
    def labeled(values: str) -> dict[str, Any]:
        return created_pod(labels=dict(zip("abc", values, strict=True)))

    entry = edit().followed_by(labeled("000"), labeled("111"))
    entry = entry.followed_by(labeled("1u1"), labeled("222"))
    assert entry.undone(labeled("22v")) == labeled("0uv")


def test_the_status_and_the_counters_of_rollouts_are_not_undone() -> None:
    def revision(number: str, note: str) -> dict[str, Any]:
        annotations = {"deployment.kubernetes.io/revision": number, "note": note}
        return created_pod(annotations=annotations, resourceVersion=number) | {"status": number}

    entry = edit().followed_by(revision("1", "old"), revision("2", "new"))
    assert entry.undone(revision("2", "new")) == revision("2", "old")


@pytest.mark.parametrize(
    ("entry", "live", "waits"),
    [
        (Record(0, PODS, "web", "u"), edit(), True),
        (Record(0, PODS, "web", "u"), edit(uid="other"), False),
        (Record(0, NAMESPACES, "lab", "n"), edit(), True),
        (Record(0, NAMESPACES, "la", "n"), edit(), False),
        (
            Record(0, DEFINITIONS, "sites.a.org", "d"),
            Record(0, "/apis/a.org/v1/sites", "x", "u"),
            True,
        ),
        (
            Record(0, DEFINITIONS, "sites.a.org", "d"),
            Record(0, "/apis/b.org/v1/sites", "x", "u"),
            False,
        ),
        (Record(0, PODS, "sites.a.org", "d"), Record(0, "/apis/a.org/v1/sites", "x", "u"), False),
        (edit(1), edit(2), True),
        (edit(2), edit(1), False),
        (edit(1), edit(1), False),
        (StoredFaults(0, "run"), edit(1), False),
        (edit(1), edit(2, "other"), False),
        (edit(1), Record(2, PODS, "web", "u"), False),
        (FailedMachine(0, "a", "hang", 0), FailedMachine(1, "a", "hang", 0), True),
        (FailedMachine(0, "a", "hang", 0), FailedMachine(1, "b", "hang", 0), False),
    ],
)
def test_an_entry_waits_for_the_runs_that_rely_on_it(
    entry: Entry, live: Entry, waits: bool
) -> None:
    assert is_needed(entry, [MTU, live]) is waits


def test_entries_are_named_in_messages() -> None:
    entries: list[Entry] = [
        StoredFaults(-2, "run"),
        FailedMachine(-1, "etcd", "hang", 0),
        MTU,
        edit(),
        Record(4, PODS, "web", "u"),
        Record(5, NAMESPACES, "lab", "u"),
    ]
    assert [*map(describe, entries)] == [
        "the faults of links and programs",
        "the hang fault of etcd",
        "the setting eth0 of node-0",
        "the changes to pods/web in namespace lab",
        "pods/web in namespace lab",
        "namespaces/lab",
    ]


def test_a_setting_is_recognized_by_whole_words() -> None:
    assert MTU.is_in("2: eth0: <UP> mtu\t900\n")
    assert not MTU.is_in("2: eth0: <UP> mtu 9000\n")


def test_a_ledger_is_live_until_its_lock_is_released(tmp_path: Path) -> None:
    ledger = Ledger.begin(tmp_path)
    key = ledger.write(MTU)
    ledger.erase(ledger.write(StoredFaults(0, "run")))
    (ledger.path / "damaged.json").touch()
    (live,), () = Ledger.read_all(tmp_path)
    ledger.end()
    (), (ended,) = Ledger.read_all(tmp_path)
    assert live.entries == ended.entries == {key: MTU}
