"""Virtual time collects garbage less often, and leaves the user's collector as it was."""

from __future__ import annotations

import functools
import gc
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython import collector, tuning
from podwire.emulator.base.cpython.collector import (
    LARGE_START_OBJECTS,
    RUNNING,
    STARTING,
    Collector,
)
from podwire.emulator.net.sim.loop import SimLoop

if TYPE_CHECKING:
    from collections.abc import Iterator

DEFAULT = (2000, 10, 10)
TUNED = (1234, 5, 6)


@pytest.fixture(autouse=True)
def _default_collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.delenv(tuning.VARIABLE, raising=False)
    monkeypatch.setattr(collector, "COLLECTOR", Collector())
    before = gc.get_threshold()
    gc.set_threshold(*DEFAULT)
    yield
    gc.set_threshold(*before)
    gc.enable()


def large_loop() -> SimLoop:
    loop = SimLoop()
    loop.collect_less_often()
    loop.collect_less_often()  # for a second cluster
    return loop


def test_a_loop_without_a_large_cluster_keeps_the_default() -> None:
    loop = SimLoop()
    assert gc.get_threshold() == DEFAULT
    loop.close()


def test_a_disabled_collector_keeps_its_thresholds() -> None:
    gc.disable()
    loop = large_loop()
    assert gc.get_threshold() == DEFAULT
    loop.close()


def test_a_first_threshold_that_the_user_sets_gets_the_default_for_the_others() -> None:
    loop = large_loop()
    gc.set_threshold(TUNED[0])
    loop.close()
    assert gc.get_threshold() == (TUNED[0], *DEFAULT[1:])


def test_the_thresholds_return_when_the_last_loop_closes() -> None:
    first, second = large_loop(), large_loop()
    first.close()
    first.close()
    assert gc.get_threshold() == RUNNING
    second.close()
    assert gc.get_threshold() == DEFAULT


def test_a_failed_start_resumes_the_collections() -> None:
    loop = large_loop()
    with pytest.raises(KeyError), collector.COLLECTOR.starting_cluster():
        raise KeyError(gc.get_threshold())
    assert gc.get_threshold() == RUNNING
    loop.close()


def test_thresholds_that_the_user_sets_before_or_during_a_run_stay() -> None:
    first = large_loop()
    gc.set_threshold(*TUNED)
    second = large_loop()
    with collector.COLLECTOR.starting_cluster():
        assert gc.get_threshold() == TUNED
    first.close()
    second.close()
    assert gc.get_threshold() == TUNED


def test_the_variable_turns_it_off(monkeypatch: pytest.MonkeyPatch) -> None:
    with collector.COLLECTOR.starting_cluster():
        assert gc.get_threshold() == STARTING
    monkeypatch.setenv(tuning.VARIABLE, "off")
    with collector.COLLECTOR.starting_cluster():
        assert gc.get_threshold() == DEFAULT


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        (LARGE_START_OBJECTS - 1, []),
        (LARGE_START_OBJECTS, ["freeze", "unfreeze", "collect"]),
    ],
)
def test_only_a_large_start_costs_a_later_collection(
    objects: int, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[str] = []
    for name in ("freeze", "unfreeze", "collect"):
        monkeypatch.setattr(gc, name, functools.partial(calls.append, name))
    monkeypatch.setattr(gc, "get_freeze_count", lambda: 0)
    for count in (objects, 0, 0):
        monkeypatch.setattr(gc, "get_count", lambda count=count: (count, 0, 0))
        with collector.COLLECTOR.starting_cluster():
            pass
    assert calls == expected
