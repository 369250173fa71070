"""The user's data hides no finalizer, and causes no work in Python for each of its objects."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import gc
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest

from podwire.testing.instances.ownership import OlderObjects
from podwire.testing.instances.remains import Remains
from podwire.testing.patches.new_objects import NewObjects
from podwire.testing.serving import crash
from podwire.testing.serving.files import bound_methods, files_in_pods
from podwire.testing.simulation.simulation import Simulation
from tests.support.operations import executed_lines
from tests.unit.testing.test_crash import FOREVER_S, Pod, in_virtual_time
from tests.unit.testing.test_ownership import Referable

if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from pathlib import Path


@dataclass
class Record:
    number: int
    parent: object = None


def dictionaries(size: int) -> object:
    return [{"id": number, "tags": ["fruit"]} for number in range(size)]


def instances(size: int) -> object:
    return [Record(number) for number in range(size)]


def cycles(size: int) -> object:
    table: list[object] = []
    table += [Record(number, table) for number in range(size)]
    return [table, dict(enumerate(table))]


def behind_data(target: object, size: int) -> list[object]:
    """Return a table in which a breadth-first search finds ``target`` last."""
    table: list[object] = [[] for _ in range(size)]
    table.append([[target]])
    return table


@pytest.mark.parametrize("table", [dictionaries, instances, cycles])
def test_a_crash_opens_data_in_batches(table: Callable[[int], object]) -> None:
    size = 10_000
    data = table(size)
    assert executed_lines(lambda: Remains().add([data])) < size // 4


def test_a_finalizer_behind_much_data_is_disabled() -> None:
    finalized: list[str] = []
    Remains().add([behind_data(Referable(finalized, "dead"), 210_000)])
    assert not finalized


def test_an_older_object_is_found_behind_much_data() -> None:
    older = Referable([], "older")
    assert older in OlderObjects([behind_data(older, 30_000)])


def test_an_older_object_is_found_next_to_an_unhashable_class() -> None:
    unhashable = type("Meta", (type,), {"__hash__": None})("Unhashable", (), {})
    older = Referable([], "older")
    assert older in OlderObjects([[unhashable(), [older]]])


def test_only_an_own_path_through_much_data_keeps_a_finalizer() -> None:
    finalized: list[str] = []

    async def check(pod: Pod) -> None:
        shared: list[object] = []

        async def main() -> None:
            shared.append([Referable(finalized, "dead")])
            await asyncio.sleep(FOREVER_S)

        await pod.start(main)
        shared.append(Referable(finalized, "test"))
        own = behind_data(shared[-1], 30_000)
        await pod.crash()
        crash.free(pod.instance)
        own.clear()
        shared.clear()

    in_virtual_time(check)
    assert finalized == ["test"]


@contextlib.contextmanager
def without_collections() -> Generator[None]:
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def years(methods: list[Any]) -> set[int]:
    """Return the years that some clocks tell in a simulation."""

    async def read() -> set[int]:
        return {now().year for now in methods}

    with Simulation(1, datetime.datetime(2001, 6, 1, tzinfo=datetime.UTC)) as simulation:
        return simulation.run(read())


@pytest.mark.parametrize(("generation", "scans"), [(0, 0), (1, 1)])
def test_a_later_simulation_scans_the_heap_only_if_new_objects_have_aged(
    generation: int, scans: int
) -> None:
    methods = [datetime.datetime.now]
    with without_collections():
        assert years(methods) == {2001}
        methods.append(datetime.datetime.now)
        gc.collect(generation)
        methods.append(datetime.datetime.now)
        with mock.patch.object(gc, "get_referrers", wraps=gc.get_referrers) as scan:
            assert years(methods) == {2001}
    assert scan.call_count == scans


@pytest.mark.parametrize(
    ("generation", "expected"), [(None, {2, 3}), (0, {1, 2, 3}), (1, {0, 1, 2, 3})]
)
def test_a_scan_ends_with_the_generation_of_the_mark(
    generation: int | None, expected: set[int]
) -> None:
    class Numbered(Record):
        pass

    new = NewObjects(Numbered)
    with without_collections():
        records = [Numbered(0)]
        gc.collect(1)
        records.append(Numbered(1))
        gc.collect(0)
        new.mark()
        records.append(Numbered(2))
        if generation is not None:
            gc.collect(generation)
        records.append(Numbered(3))
        assert {each.number for each in new.find()} == expected


@pytest.mark.parametrize("generation", [0, 1])
def test_a_later_block_finds_the_new_methods_of_a_file(tmp_path: Path, generation: int) -> None:
    with without_collections(), (tmp_path / "log").open("w") as file:
        with files_in_pods():
            pass
        write = file.write
        gc.collect(generation)
        with files_in_pods():
            assert any(each is write for each in bound_methods.found())


def test_a_later_block_with_an_open_file_skips_the_old_objects(tmp_path: Path) -> None:
    with without_collections(), (tmp_path / "log").open("w"):
        with files_in_pods():
            pass
        with mock.patch.object(gc, "get_objects", wraps=gc.get_objects) as scan, files_in_pods():
            assert scan.call_args_list == [mock.call(0)]


def test_a_scan_keeps_no_object_alive() -> None:
    finalized: list[str] = []
    new = NewObjects(Record)
    with without_collections():
        new.mark()
        record, other = Record(1), Referable(finalized, "other")
        assert record in new.find()
        del other
        assert finalized == ["other"]
