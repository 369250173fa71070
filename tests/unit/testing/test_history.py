"""``podwire.History``: outcomes, lost writes and the export."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import pytest

from podwire import History, Operation, UsageError
from podwire.testing.history import recorder
from podwire.testing.history.operations import FaultSpan, describe_losses
from podwire.testing.journal import Journal
from tests.support.guide_sections import listing

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def history() -> History:
    history = History(Journal(), unknown=OSError, failed=ConnectionRefusedError)
    history._now = lambda: 0  # as in virtual time, where only the order distinguishes events
    return history


def test_only_acknowledged_writes_can_be_lost(history: History) -> None:
    with history.write(1):
        raise ConnectionRefusedError
    with history.write(2):
        raise TimeoutError
    with pytest.raises(KeyError), history.write(3):
        raise KeyError
    with pytest.raises(AssertionError, match=r"no write was acknowledged.*KeyError"):
        history.assert_no_lost_writes([])
    with history.write(4):
        pass
    assert str(history) == "operations: 1 ok, 1 failed, 2 unknown"
    history.assert_no_lost_writes({4})
    with pytest.raises(AssertionError, match=r"1 of 1 acknowledged writes are lost.*\n.*\[4\]"):
        history.assert_no_lost_writes({1, 2, 3})


def test_a_read_need_not_see_a_concurrent_write(history: History) -> None:
    with history.write("earlier"):
        pass
    with history.read() as read, history.write("concurrent"):
        pass
    history.assert_no_lost_writes(["earlier"], before=read)
    with pytest.raises(AssertionError, match="missing from the read"):
        history.assert_no_lost_writes(["concurrent"], before=read)


@pytest.mark.parametrize(
    ("unknown", "failed", "error", "outcome"),
    [
        (ConnectionResetError, OSError, ConnectionResetError, "unknown"),
        (ConnectionResetError, OSError, ConnectionRefusedError, "failed"),
        ((), OSError, TimeoutError, "unknown"),
        (OSError, TimeoutError, TimeoutError, "failed"),
        (AssertionError, (), AssertionError, "unknown"),
    ],
)
def test_the_more_specific_class_decides(unknown, failed, error, outcome) -> None:
    with History(Journal(), unknown, failed).write(1) as write:
        raise error
    assert write.outcome == outcome


@pytest.mark.parametrize("error", [AssertionError(), ExceptionGroup("tasks", [AssertionError()])])
def test_assertions_propagate(error: Exception) -> None:
    with pytest.raises(type(error)), History(Journal(), Exception, ()).read():
        raise error


def test_values_are_copied(history: History) -> None:
    row, token = {"n": [0]}, object()
    with history.write(row), history.write(token), history.read() as read:
        row["n"][0] = 1
        read.value = row
    row["n"][0] = 2
    assert read.value == {"n": [1]}
    history.assert_no_lost_writes([{"n": [0]}, token])
    with pytest.raises(UsageError, match="pass a list"):
        history.assert_no_lost_writes({token})


def test_a_value_can_be_retried_but_not_used_for_two_keys(history: History) -> None:
    with history.write(1, key="a"):
        raise TimeoutError
    with history.write(1, key="a"), history.write(1, key="a"):
        pass
    history.assert_no_lost_writes([1])
    with pytest.raises(AssertionError, match=r"equals a stored value: \{b'1'\}"):
        history.assert_no_lost_writes({b"1"})
    with history.write(1, key="b"):
        pass
    with pytest.raises(UsageError, match="keys 'a' and 'b'"):
        history.assert_no_lost_writes([1])


def test_only_a_read_with_a_result_is_exported(history: History, tmp_path: Path) -> None:
    with history.read(key="unassigned"), history.read(key="missing") as read:
        read.value = None
    history.export(tmp_path / "history.edn")
    text = (tmp_path / "history.edn").read_text()
    assert (text.count("unassigned"), text.count("missing")) == (0, 2)


def test_a_write_is_exported_as_the_guide_shows(history: History, tmp_path: Path) -> None:
    with history.write(1, key="x"):
        pass
    history.export(tmp_path / "history.edn")
    shown = listing("clojure", "replicated-servers", "Check linearizability")
    assert (tmp_path / "history.edn").read_text() == shown


def test_losses_are_grouped_by_their_faults() -> None:
    lost = [Operation("write", True, None, at, at - 1, at, "ok") for at in range(2, 50, 2)]
    faults = [FaultSpan("cut", 3, 5), FaultSpan("crash", 8, math.inf)]
    assert describe_losses(lost[:4], faults, str) == [
        "1 acknowledged at 2: [2]",
        "  during: no fault",
        "  before: cut (from 3 to 5)",
        "2 acknowledged from 4 to 6: [4, 6]",
        "  during: cut (from 3 to 5)",
        "  before: crash (since 8)",
        "1 acknowledged at 8: [8]",
        "  during: crash (since 8)",
    ]
    resets = [FaultSpan("reset", at, at) for at in range(50)]
    assert describe_losses(lost, resets, str)[-1] == "and 14 more"


def test_the_export_retires_the_process_of_an_unknown_write(
    history: History, tmp_path: Path
) -> None:
    with history.write("rejected"):
        raise ConnectionRefusedError
    with history.read():
        raise TimeoutError
    with history.write('"a"', key="k", function="put"):
        with history.read() as read:
            read.value = {b"x": [True, 1.5, {None}]}
        raise TimeoutError
    with history.write(7):
        history.export(tmp_path / "history.edn")
    assert (tmp_path / "history.edn").read_text().splitlines() == [
        r'{:process 0, :type :invoke, :f :put, :key "k", :value "\"a\""}',
        "{:process 1, :type :invoke, :f :read, :value nil}",
        '{:process 1, :type :ok, :f :read, :value {"x" [true 1.5 #{nil}]}}',
        r'{:process 0, :type :info, :f :put, :key "k", :value "\"a\""}',
        "{:process 1, :type :invoke, :f :write, :value 7}",
        "{:process 1, :type :info, :f :write, :value 7}",
    ]


async def test_wrong_uses_are_rejected(
    history: History, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(UsageError, match="unknown must be an exception class"):
        History(Journal(), [OSError], ())
    with pytest.raises(UsageError, match="must be a word"), history.read(function="a b"):
        pass
    with history.write(object()), pytest.raises(UsageError, match="cannot export <object"):
        history.export(tmp_path / "history.edn")
    with pytest.raises(UsageError, match="a set or a list"):
        history.assert_no_lost_writes(iter([1]))
    with pytest.raises(UsageError, match="OSError is in both"):
        History(Journal(), OSError, OSError)
    with pytest.raises(UsageError, match="before must be an operation"):
        history.assert_no_lost_writes([], before=3)
    with pytest.raises(UsageError, match="instead of 'async with'"):
        async with history.write(1):
            pass
    monkeypatch.setattr(recorder, "MAX_OPERATIONS", 1)
    with pytest.raises(UsageError, match="pace the clients"), history.read():
        pass
