"""Which objects belong to an attached run, and when and how its changes are undone."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.attached.entries import (
    DEFINITIONS,
    NAMESPACES,
    Created,
    Edited,
    Entry,
    FailedMachine,
    KernelSetting,
    StoredFaults,
    describe,
    is_needed,
    undo_order,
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


def edit(at: float = 0, uid: str = "u") -> Edited:
    return Edited(at, PODS, "web", uid, {}, {})


def test_a_later_object_of_the_same_name_is_not_the_runs() -> None:
    entry = Created(10, PODS, "web", "u")
    assert entry.find([created_pod(second=50)])
    assert entry.find([created_pod(uid="other")]) is None


def test_an_unconfirmed_object_must_have_appeared_right_after_its_request() -> None:
    entry = Created(10.5, PODS, "web")
    assert [second for second in range(60) if entry.find([created_pod(second=second)])] == [
        *range(10, 16)
    ]
    assert entry.find([created_pod("other")]) is None


def test_an_unconfirmed_generated_name_must_be_unambiguous() -> None:
    entry, own = Created(10, PODS, "", prefix="job-"), created_pod("job-a", generateName="job-")
    assert entry.find([created_pod(), own]) == own
    assert entry.find([own, created_pod("job-b", generateName="job-")]) is None
    assert Created(10, PODS, "").find([created_pod()]) is None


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
        (Created(0, PODS, "web", "u"), edit(), True),
        (Created(0, PODS, "web", "u"), edit(uid="other"), False),
        (Created(0, PODS, "web"), Created(0, PODS, "other"), False),
        (Created(0, NAMESPACES, "lab", "n"), edit(), True),
        (Created(0, NAMESPACES, "la", "n"), edit(), False),
        (Created(0, DEFINITIONS, "sites.a.org"), Created(0, "/apis/a.org/v1/sites", "x"), True),
        (Created(0, DEFINITIONS, "sites.a.org"), Created(0, "/apis/b.org/v1/sites", "x"), False),
        (Created(0, PODS, "sites.a.org"), Created(0, "/apis/a.org/v1/sites", "x"), False),
        (edit(1), edit(2), True),
        (edit(2), edit(1), False),
        (edit(1), edit(1), False),
        (StoredFaults(0, "run"), edit(1), False),
        (edit(1), edit(2, "other"), False),
        (edit(1), Created(2, PODS, "web", "u"), False),
        (FailedMachine(0, "a", "hang", 0), FailedMachine(1, "a", "hang", 0), True),
        (FailedMachine(0, "a", "hang", 0), FailedMachine(1, "b", "hang", 0), False),
    ],
)
def test_an_entry_waits_for_the_runs_that_rely_on_it(
    entry: Entry, live: Entry, waits: bool
) -> None:
    assert is_needed(entry, [MTU, live]) is waits


def test_faults_are_undone_first_and_namespaces_last() -> None:
    entries = [
        StoredFaults(-2, "run"),
        FailedMachine(-1, "etcd", "hang", 0),
        MTU,
        Created(1, "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations", "hook"),
        edit(3),
        edit(2),
        Created(4, PODS, "web"),
        Created(5, NAMESPACES, "lab"),
    ]
    backwards = entries[::-1]
    assert sorted(backwards, key=undo_order) == entries
    assert [*map(describe, entries)] == [
        "the faults of links and programs",
        "the hang fault of etcd",
        "the setting eth0 of node-0",
        "mutatingwebhookconfigurations/hook",
        *2 * ["the changes to pods/web in namespace lab"],
        "pods/web in namespace lab",
        "namespaces/lab",
    ]


def test_a_setting_is_recognized_by_whole_words() -> None:
    assert MTU.is_in("2: eth0: <UP> mtu\t900\n")
    assert not MTU.is_in("2: eth0: <UP> mtu 9000\n")


def test_a_ledger_is_live_until_its_lock_is_released(tmp_path: Path) -> None:
    ledger = Ledger.begin(tmp_path)
    key = ledger.write(MTU)
    ledger.erase(ledger.write(edit()))
    (ledger.path / "damaged.json").touch()
    (live,), () = Ledger.read_all(tmp_path)
    ledger.end()
    (), (ended,) = Ledger.read_all(tmp_path)
    assert live.entries == ended.entries == {key: MTU}
