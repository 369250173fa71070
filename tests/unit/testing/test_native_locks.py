"""A crash releases the native locks of the pod's threads, or warns that it cannot."""

from __future__ import annotations

import _thread
import re
import sys
import threading
import time
import types
from importlib.machinery import EXTENSION_SUFFIXES
from typing import Any

import pytest

from podwire.testing.instances import native_locks
from tests.unit.testing.test_crash import FOREVER_S, Pod, in_real_time, in_virtual_time, until

_RLock: Any = _thread.RLock


class ReentrantLock(_RLock):
    """Like a lock of a library, it has methods in C that no hook replaces."""

    acquire = __enter__ = _RLock.acquire
    release, __exit__ = _RLock.release, _RLock.__exit__


class AnonymousLock:
    """A lock that does not know its owner."""

    def __init__(self) -> None:
        self.is_locked = False

    def acquire(self) -> None:
        self.is_locked = True

    def release(self, *_: object) -> None:
        self.is_locked = False

    def locked(self) -> bool:
        return self.is_locked

    __enter__, __exit__ = acquire, release


async def crash_and_unwind(pod: Pod) -> None:
    """A crash waits only briefly for its threads, which can take longer on a busy host."""
    await pod.crash()
    await until(lambda: not pod.instance.threads)


@pytest.fixture
def extension(monkeypatch: pytest.MonkeyPatch) -> Any:
    module = types.ModuleType("storage_core")
    module.__file__ = f"storage_core{EXTENSION_SUFFIXES[0]}"
    vars(module).update(ReentrantLock=ReentrantLock, AnonymousLock=AnonymousLock)
    monkeypatch.setitem(sys.modules, module.__name__, module)
    return module


@pytest.mark.parametrize("run", [in_real_time, in_virtual_time])
def test_only_the_reentrant_locks_of_the_dead_thread_are_released(run: Any, extension: Any) -> None:
    extension.lock, extension.of_the_test = ReentrantLock(), ReentrantLock()
    store = types.SimpleNamespace(lock=ReentrantLock(), unused=AnonymousLock())
    holding = threading.Event()

    def work() -> None:
        with sys.modules["storage_core"].lock, store.lock, store.lock:
            holding.set()
            time.sleep(FOREVER_S)

    async def check(pod: Pod) -> None:
        with extension.of_the_test:
            await pod.start_thread(work)
            await until(holding.is_set)
            await crash_and_unwind(pod)
            assert extension.of_the_test._is_owned()
        assert extension.lock.acquire(blocking=False)
        assert store.lock.acquire(blocking=False)
        assert pod.instance.errors.warnings == []

    run(check)


@pytest.mark.usefixtures("extension")
def test_a_held_lock_without_an_owner_draws_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    lock = AnonymousLock()

    def work() -> None:
        with lock:
            time.sleep(FOREVER_S)

    async def check(pod: Pod) -> None:
        await pod.start_thread(work)
        await crash_and_unwind(pod)
        assert "may still hold" in caplog.text
        (text,) = pod.instance.errors.warnings
        assert re.search(r"pod default/app .*AnonymousLock.* run\(\)", text)

    in_virtual_time(check)
    assert lock.locked()


def find_from(**variables: object) -> list[Any]:
    frame: Any = types.SimpleNamespace(f_locals=variables, f_globals={})
    return native_locks.find([frame])


@pytest.mark.usefixtures("extension")
@pytest.mark.parametrize(("name", "is_found"), [("shop.store", True), ("json.decoder", False)])
def test_the_search_enters_modules_outside_the_standard_library(name: str, is_found: bool) -> None:
    module: Any = types.ModuleType(name)
    module.lock = ReentrantLock()
    assert (module.lock in find_from(module=module)) is is_found


@pytest.mark.parametrize("missing", ["acquire", "release", "locked", "__exit__"])
def test_an_object_without_all_methods_of_a_lock_is_ignored(extension: Any, missing: str) -> None:
    methods = dict.fromkeys({"acquire", "release", "locked", "__exit__"} - {missing}, print)
    extension.other = type("Other", (), methods)()
    assert extension.other not in find_from()


def test_a_standard_lock_in_an_extension_module_is_ignored(extension: Any) -> None:
    extension.lock = threading.RLock()
    assert extension.lock not in find_from()
