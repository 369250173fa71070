"""``SyncCluster`` derives its members from ``Cluster``; tests/api_types.py checks their types."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import signal
import sys
import threading
import traceback
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster, SyncCluster, UsageError
from podwire.testing.sync import ASYNC_ONLY, DERIVED

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator


def public_names(cls: type) -> set[str]:
    return {name for name in dir(cls) if not name.startswith("_")}


def test_only_event_loop_and_life_cycle_methods_have_no_blocking_form() -> None:
    life_cycle = {"start", "stop", "begin", "begin_to_stop", "give_up"}
    expected = {*ASYNC_ONLY, "network", "httpx_transport", *life_cycle}
    assert public_names(Cluster) - public_names(SyncCluster) == expected


def test_methods_have_the_parameters_of_the_asynchronous_ones() -> None:
    for name, member in DERIVED.items():
        if name != "__init__" and not isinstance(member, property):
            expected = inspect.signature(getattr(Cluster, name)).parameters
            assert inspect.signature(member).parameters == expected, name


def test_wrong_arguments_raise_type_error_at_the_call() -> None:
    with pytest.raises(TypeError, match=r"SyncCluster.__init__\(\) got an unexpected .* 'time'"):
        SyncCluster(time="virtual")
    with pytest.raises(TypeError, match=r"SyncCluster.mtu\(\) missing .* 'size'"):
        SyncCluster().mtu("node-0")


def test_calls_and_blocks_run_in_the_background_thread() -> None:
    steps: list[Any] = []

    class Recorder:
        async def get(self, name: str, *, namespace: str) -> tuple[str, ...]:
            return name, namespace, threading.current_thread().name

        @contextlib.asynccontextmanager
        async def mtu(self, node: str, size: int) -> AsyncGenerator[None]:
            steps.append((node, size, threading.current_thread().name))
            try:
                yield
            except KeyError as error:
                steps.append(error.args)
                raise

    with SyncCluster(cluster=Recorder(), dns=True) as cluster:
        assert cluster.get("pod/a", namespace="b") == ("pod/a", "b", "podwire")
        with pytest.raises(KeyError), cluster.mtu("node-0", size=1400):
            raise KeyError("in the block")
    assert steps == [("node-0", 1400, "podwire"), ("in the block",)]
    with pytest.raises(UsageError, match="inside 'with SyncCluster"):
        cluster.get("pod/a", namespace="b")


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, pytest.fail.Exception])
def test_an_interrupted_call_is_cancelled(interruption: type[BaseException]) -> None:
    """pytest-timeout fails a test from a signal handler, and later tests use the same cluster."""
    ended = threading.Event()
    caller = threading.get_ident()

    class Endless:
        async def get(self, name: str) -> None:
            while not is_waiting(caller):
                await asyncio.sleep(0)
            signal.pthread_kill(caller, signal.SIGUSR1)
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

    def interrupt(*_: object) -> None:
        raise interruption

    previous = signal.signal(signal.SIGUSR1, interrupt)
    try:
        with SyncCluster(cluster=Endless()) as cluster:
            with pytest.raises(interruption):
                cluster.get("pod/a")
            assert ended.wait(10)
    finally:
        signal.signal(signal.SIGUSR1, previous)


def is_waiting(thread: int) -> bool:
    """Return whether a thread waits for the result of a future."""
    stack = traceback.extract_stack(sys._current_frames()[thread])
    return [each.name for each in stack[-2:]] == ["result", "wait"]
