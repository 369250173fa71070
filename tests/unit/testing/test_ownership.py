"""A crash disables the finalizers of the dead code's objects, and of no others."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sys
import threading
import types
from typing import TYPE_CHECKING, Any

from podwire.testing.instances.instance import Instance
from podwire.testing.instances.ownership import OlderObjects
from podwire.testing.serving import crash
from tests.unit.testing.test_crash import FOREVER_S, Pod, in_virtual_time, run

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Generator

    import pytest

    from tests.unit.testing.test_crash import Run

__all__ = ["run"]


class Resource:
    __slots__ = ("finalized", "name")

    def __init__(self, finalized: list[str], name: str) -> None:
        self.finalized, self.name = finalized, name

    def __del__(self) -> None:
        self.finalized.append(self.name)


class Referable(Resource):
    pass


def test_an_object_keeps_its_finalizer_if_the_living_own_it(run: Run) -> None:
    finalized: list[str] = []
    shared: list[object] = [Referable(finalized, "older"), Resource(finalized, "older, slots")]

    async def main() -> None:
        shared.append(Referable(finalized, "dead, stored"))
        own = Referable(finalized, "dead")
        await asyncio.sleep(FOREVER_S, own)

    def in_thread(may_end: threading.Event) -> None:
        own = Referable(finalized, "live thread")
        shared.append(own)
        may_end.wait()

    async def in_task() -> None:
        private = {"resource": Referable(finalized, "live task")}
        shared.extend(private.values())
        await asyncio.sleep(FOREVER_S)

    async def check(pod: Pod) -> None:
        older = pod.instance.remains.older = OlderObjects([main])
        other, may_end = Pod(), threading.Event()
        thread = await other.start_thread(lambda: in_thread(may_end))
        task = await other.start(in_task)
        await pod.start(main)
        own = Referable(finalized, "test")
        shared.append(own)
        await pod.crash()
        older.drop_strong_references()
        crash.free(pod.instance)
        may_end.set()
        await asyncio.to_thread(thread.join)
        task.cancel()

    run(check)
    shared.clear()
    gc.collect()
    assert sorted(finalized) == ["live task", "live thread", "older", "older, slots", "test"]


def test_a_variable_that_the_pod_has_captured_is_finalized_without_delay() -> None:
    async def check(pod: Pod) -> None:
        finalized: list[str] = []
        resource: object = Referable(finalized, "test")

        async def main() -> None:
            await asyncio.sleep(FOREVER_S, resource is None)

        await pod.start(main)
        await pod.crash()
        resource = None
        assert finalized == ["test"]

    in_virtual_time(check)


def test_older_objects_are_found_through_the_users_modules_only(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def module(name: str, file: str) -> Any:
        new = types.ModuleType(name)
        vars(new).update(__file__=file, resource=Referable([], name))
        exec("def function(): pass\nclass Class: pass", vars(new))
        new.Class.resource = Referable([], name)
        monkeypatch.setitem(sys.modules, name, new)
        return new

    main, helper = module("main", "/app/main.py"), module("helper", "/app/helper.py")
    library = module("library", "/venv/site-packages/library.py")
    vars(main).update(imported=helper.function, library=library, base=library.Class)
    main.instance = Instance.__new__(Instance)
    main.instance.log = hidden = Referable([], "behind an object of Podwire")
    older = OlderObjects([main.function])
    assert all(each.resource in older for each in (main, main.Class, helper, helper.Class))
    assert not any(each in older for each in (library.resource, library.Class.resource, hidden))


def test_a_generator_belongs_to_the_code_that_starts_it() -> None:
    def plain() -> Generator[None]:
        yield

    async def asynchronous() -> AsyncGenerator[None]:
        yield

    generators: list[Any] = [plain(), plain(), asynchronous(), asynchronous()]
    next(generators[0])
    with contextlib.suppress(StopIteration):
        generators[2].asend(None).send(None)
    older = OlderObjects([generators])
    assert [each in older for each in generators] == [True, False, True, False]
