"""What real time adds to a forked run: a sandbox, a time limit, and the report of a failure."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import os
import random
import signal
import sys
import tempfile
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.clock import unfrozen_s
from podwire.testing.plugin.forked_run import Finding, ForkedRun
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.realtime.reaper import CANCEL, EXPIRE, Phase, remaining_output
from podwire.testing.search.runs import NeverEndsError, describe_waiting_tasks

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path
    from types import FrameType

    import pytest
    from _pytest.runner import CallInfo

    from podwire.testing.search.realtime.reaper import Sandbox
    from podwire.testing.search.runs import Run


class RealRun(ForkedRun):
    """A run with its own cluster, which reports its progress to its reaper."""

    def __init__(self, item: pytest.Function, run: Run, sandbox: Sandbox) -> None:
        choice = run.choice
        plan = ChaosPlan(
            seed=choice.seed, replay=choice.steps, classic=choice.classic, lengths_s=run.lengths_s
        )
        super().__init__(item, plan, sandbox.folder / "pytest")
        self._sandbox = sandbox
        self.cluster_name = sandbox.cluster_name
        self._began_at = unfrozen_s()
        self._interruption = _Interruption(run.limit_s)

    def execute(self) -> None:
        """Run the test, and send its outcome to the reaper."""
        _use_directory(self._sandbox.folder)
        random.seed(self.plan.seed)
        if inspect.iscoroutinefunction(self._item.obj):
            self._item.obj = self._interruption.wrap(self._item.obj)
        self.run_phases()
        self._send_outcome()

    def _call(self, when: Any, hook: Callable[[], object]) -> CallInfo[object]:
        def checked() -> None:
            __tracebackhide__ = True
            self._interruption.is_allowed = when != "teardown"
            try:
                if when != "teardown":
                    self._interruption.check()
                hook()
            finally:
                self._interruption.is_allowed = False
            self._interruption.check()

        if when == "call":
            self._sandbox.send(Phase.TESTING)
        call = super()._call(when, checked)
        if call.excinfo is not None:
            self._sandbox.send(Phase.FAILED)
        if self._interruption.is_cancelled:
            return super()._call(when, lambda: None)  # describing a failure takes time
        return call

    def _on_failure(self, finding: Finding) -> None:
        self._sandbox.send(Phase.FAILED)
        self._send_outcome()  # in case the teardown never ends

    def _send_outcome(self) -> None:
        outcome = self._outcome(unfrozen_s() - self._began_at)
        if self._failure is not None:
            outcome = outcome._replace(report=self._serialized(self._failure.report))
        self._sandbox.send(outcome)

    def _serialized(self, report: Any) -> dict[str, Any]:
        config = self._item.config
        data: dict[str, Any] = config.hook.pytest_report_to_serializable(
            config=config, report=report
        )
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
        # With -s, pytest captures nothing.
        output = remaining_output(self._sandbox.folder).items()
        sections = [*data["sections"], *((f"Captured {name}", text) for name, text in output)]
        # Other plugins may have added values that cannot be pickled.
        kept = ("nodeid", "location", "outcome", "longrepr", "when")
        fields = {name: data[name] for name in kept}
        return fields | {"$report_type": "TestReport", "keywords": {}, "sections": sections}


class _Interruption:
    """Raises an exception in the test when the reaper signals that the run must stop."""

    def __init__(self, limit_s: int | None) -> None:
        self._limit_s = limit_s
        # False outside the setup and the test, which leaves a teardown time to finish.
        self.is_allowed = False
        self.is_cancelled = False
        # The message of the exception, once a signal has arrived.
        self._reason = ""
        self._task: asyncio.Task[Any] | None = None
        for number in (CANCEL, EXPIRE):
            signal.signal(number, self._on_signal)

    def wrap(self, test: Callable[..., Any]) -> Callable[..., Any]:
        """Return an async test that is interrupted by a cancellation, so that its blocks exit."""

        @functools.wraps(test)
        async def interruptible(*args: Any, **arguments: Any) -> Any:
            __tracebackhide__ = True
            with contextlib.suppress(RuntimeError):  # trio
                self._task = asyncio.current_task()
            try:
                return await test(*args, **arguments)
            except (Exception, asyncio.CancelledError) as error:
                if not self._reason or isinstance(error, NeverEndsError):
                    raise
                raise NeverEndsError(self._reason).with_traceback(error.__traceback__) from None
            finally:
                self._task = None

        return interruptible

    def check(self) -> None:
        """Raise the exception once more, in case the test has caught it or has not received it."""
        __tracebackhide__ = True
        if self._reason:
            raise NeverEndsError(self._reason)

    def _on_signal(self, number: int, _frame: FrameType | None) -> None:
        __tracebackhide__ = True
        self.is_cancelled = self.is_cancelled or number == CANCEL
        is_first = not self._reason
        if is_first:
            self._reason = (
                f"the test did not end within {self._limit_s} s: add the missing timeout, or raise "
                "the marker's time_limit"
            )
        if not self.is_allowed:
            return
        if is_first and self._task is not None:
            self._task.get_loop().call_soon_threadsafe(self._cancel_task, self._task)
        else:  # synchronous code, or an event loop that is blocked
            raise NeverEndsError(self._reason)

    def _cancel_task(self, task: asyncio.Task[Any]) -> None:
        self._reason += f"\n{describe_waiting_tasks(task)}"
        task.cancel()


def _use_directory(folder: Path) -> None:
    """Put all temporary files of this process and its children into a folder."""
    # Like /tmp, because a server may run as another user.
    folder.chmod(0o711)
    temporary = folder / "tmp"
    temporary.mkdir()
    temporary.chmod(0o1777)
    tempfile.tempdir = os.environ["TMPDIR"] = str(temporary)
