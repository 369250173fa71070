"""Runs a coroutine function once in a pod, in addition to the pod's own program."""

from __future__ import annotations

import asyncio
import inspect
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.testing.serving.network.hooks import intercepting
from podwire.testing.serving.network.unhooked import explain_unhooked_accept
from podwire.testing.serving.replica import Replica
from podwire.testing.serving.replicas import Replicas
from podwire.testing.watches import first_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.serving.supervision import Watch


class CallInterruptedError(PodwireError):
    """The container was not running, or stopped before the function returned."""


def bind_call(function: object, args: Sequence[object]) -> Callable[[], Awaitable[Any]]:
    """Bind the arguments of a function that must return an awaitable; raises UsageError."""
    problem = f"expected an 'async def' function, got {function!r}"
    if not callable(function):
        raise UsageError(f"{problem}; pass the function itself, without calling it")

    def call() -> Awaitable[Any]:
        result = function(*args)
        if not inspect.isawaitable(result):
            raise UsageError(f"{problem}; run a blocking function with asyncio.to_thread")
        return result

    return call


async def call_in_pod[T](
    machines: Machines,
    client: RestClient,
    pod: Object,
    function: Callable[[], Awaitable[T]],
    watch: Watch,
    allowed_programs: frozenset[str] | None = None,
) -> T:
    """Return the result of a function that runs as served code, or raise its exception.

    ``allowed_programs`` is None if the test has no argument with which to allow any.
    """
    results: list[T] = []
    errors: list[BaseException] = []
    finished = asyncio.Event()

    async def main() -> None:
        try:
            results.append(await function())
        except asyncio.CancelledError, GeneratorExit, KeyboardInterrupt:
            raise
        except BaseException as error:  # pytest's outcomes are not of the class Exception
            place = f"{pod['metadata']['namespace']}/{name_of(pod)}"
            errors.append(explain_unhooked_accept(error, place) or error)
        finished.set()
        await asyncio.Event().wait()  # returning would count as the exit of a program

    def fail(error: Exception) -> None:
        if not finished.is_set():
            errors.append(error)
            finished.set()

    guest = _Guest(main, (None, None), machines, client, pod, allowed_programs=allowed_programs)
    guest.fail_call = fail
    with intercepting(client.config.server):
        async with Replicas(main, lambda *_: guest, {}, watch).running([pod]):
            await first_of(finished.wait(), guest.until_removed())
            # Whatever the function does while it is being stopped is not its result.
            has_finished = finished.is_set()
    if not has_finished:
        raise CallInterruptedError(
            f"call: pod/{name_of(pod)} stopped before the function returned; use a pod that keeps "
            "running, or omit pod="
        )
    if errors:
        raise errors[0]
    return results[0]


class _Guest(Replica):
    """Code that freezes and dies with a container, but neither restarts nor affects its state."""

    # Raises an error in the test, instead of waiting for the function's result.
    fail_call: Callable[[Exception], None]

    def _on_given_up(self, error: Exception) -> None:
        self.fail_call(error)

    async def _on_state(self, state: str) -> None:
        if state == "exited":
            if not self._runs:
                self._is_closing = True  # do not start in the next container
            self._end_start()
        if self._living() is not None or not self._runs:
            await super()._on_state(state)

    def _is_awaited(self) -> bool:
        """If the container's network fails during the start, wait for the report of its exit."""
        return False

    def _launch(self) -> None:
        super()._launch()
        self.record.runs.clear()  # its end is not the exit of a program

    def _report_ready(self) -> None:
        """Leave the container's readiness to its own program."""

    def _report_exit(self, run: object, code: int) -> None:
        """Keep the container running."""
