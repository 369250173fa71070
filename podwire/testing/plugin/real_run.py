"""One run of a search in real time: a fork that sets up the fixtures, and runs the test."""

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
import traceback
from typing import TYPE_CHECKING, Any, Final

import pytest
from _pytest.runner import CallInfo  # pytest 6 does not export it

from podwire.emulator.base.clock import unfrozen_s
from podwire.testing.instances.errors import COLLECTORS, ServedError, failure_of, is_users
from podwire.testing.labels import TABLES
from podwire.testing.patches.installer import assign
from podwire.testing.plugin.state import state_of
from podwire.testing.search.failure import Failure
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.realtime.reaper import CANCEL, EXPIRE, Phase, remaining_output
from podwire.testing.search.runs import NeverEndsError, Outcome, describe_waiting_tasks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path
    from types import FrameType

    from podwire.testing.search.realtime.reaper import Sandbox
    from podwire.testing.search.runs import Run

# The fixtures in which pytest-asyncio keeps an event loop for several tests end like this.
SHARED_LOOPS: Final = ("_scoped_runner", "event_loop>", "_session_event_loop")


class RealRun:
    """Takes a test through pytest's three phases, without reporting them to pytest."""

    def __init__(self, item: pytest.Function, run: Run, sandbox: Sandbox) -> None:
        self._item, self._run, self._sandbox = item, run, sandbox
        self.cluster_name = sandbox.cluster_name
        choice = run.choice
        self.plan = ChaosPlan(
            seed=choice.seed, replay=choice.steps, classic=choice.classic, lengths_s=run.lengths_s
        )
        self._began_at = unfrozen_s()
        self._labels: dict[str, bool] = {}
        self._errors: list[ServedError] = []
        self._scheduled = state_of(item).scheduled  # the teardown releases the test's state
        self._interruption = _Interruption(run.limit_s)
        # The first error, and pytest's report of it.
        self._error: BaseException | None = None
        self._report: Any = None

    def execute(self) -> None:
        """Run the test, and send its outcome to the reaper."""
        item, hooks = self._item, self._item.ihook
        _use_directory(item.config, self._sandbox.folder)
        random.seed(self._run.choice.seed)
        TABLES.append(self._labels)
        COLLECTORS.append(self._errors)
        if inspect.iscoroutinefunction(item.obj):
            item.obj = self._interruption.wrap(item.obj)

        self._phase("setup", lambda: hooks.pytest_runtest_setup(item=item))
        if self._error is None:
            self._sandbox.send(Phase.TESTING)
            self._phase("call", lambda: hooks.pytest_runtest_call(item=item))
        # With the parent as the next item, the fixtures of wider scopes stay.
        self._phase(
            "teardown", lambda: hooks.pytest_runtest_teardown(item=item, nextitem=item.parent)
        )
        self._sandbox.send(self._outcome())

    def _phase(self, when: Any, hook: Callable[[], object]) -> None:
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
            self._raise_served_error()

        call = CallInfo.from_call(checked, when)
        is_first_error = self._error is None and call.excinfo is not None
        if is_first_error:
            assert call.excinfo is not None
            self._error = call.excinfo.value
            self._sandbox.send(Phase.FAILED)
        if self._interruption.is_cancelled:
            call = CallInfo.from_call(lambda: None, when)  # describing a failure takes time
        report = self._item.ihook.pytest_runtest_makereport(item=self._item, call=call)
        if is_first_error:
            self._report = report
            self._sandbox.send(self._outcome())  # in case the teardown never ends

    def _raise_served_error(self) -> None:
        __tracebackhide__ = True
        for each in self._errors if self._error is None else ():
            if each.is_fatal:
                each.error.add_note("This error in served code fails the search.")
                raise each.error

    def _outcome(self) -> Outcome:
        error, plan = self._error, self.plan
        outcome = Outcome(
            failure="",
            is_skipped=False,
            traceback="",
            injected=(*plan.injected,),
            lengths_s=(*plan.measured_s,),
            virtual_s=unfrozen_s() - self._began_at,
            hosts=(*sorted(plan.hosts),),
            served_errors=tuple((each.place, each.text) for each in self._errors),
            reached={},
            labels=self._labels,
            setup_files=frozenset(),
            shares_setup=False,
            needs_teardown=False,
            scopes=(*plan.scopes,),
            effective=(*plan.effective,),
            packets=(*plan.packets,),
            scheduled=(*self._scheduled.items(),),
        )
        if error is None:
            return outcome
        if isinstance(error, pytest.skip.Exception):
            return outcome._replace(is_skipped=True, traceback=str(error))
        return outcome._replace(
            failure=failure_of(error),
            traceback=_traceback_of(error),
            error=Failure.of(error),
            report=self._serialized_report(),
        )

    def _serialized_report(self) -> dict[str, Any]:
        config = self._item.config
        data: dict[str, Any] = config.hook.pytest_report_to_serializable(
            config=config, report=self._report
        )
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
        # With -s, pytest captures nothing.
        output = remaining_output(self._sandbox.folder).items()
        sections = [*data["sections"], *((f"Captured {name}", text) for name, text in output)]
        # Other plugins may have added values that cannot be pickled.
        kept = ("$report_type", "nodeid", "location", "outcome", "longrepr", "when", "wasxfail")
        fields = {name: data[name] for name in kept if name in data}
        return fields | {"keywords": {}, "sections": sections}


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


def _traceback_of(error: BaseException) -> str:
    """Format an exception without the frames of pytest that lead to the user's code."""
    entry = error.__traceback__
    while entry is not None and not is_users(entry.tb_frame.f_code.co_filename):
        entry = entry.tb_next
    return "".join(traceback.format_exception(type(error), error, entry or error.__traceback__))


def _use_directory(config: pytest.Config, folder: Path) -> None:
    """Put ``tmp_path`` and all temporary files of this process and its children into a folder."""
    # Like /tmp, because a server may run as another user.
    folder.chmod(0o711)
    temporary = folder / "tmp"
    temporary.mkdir()
    temporary.chmod(0o1777)
    tempfile.tempdir = os.environ["TMPDIR"] = str(temporary)
    if (factory := getattr(config, "_tmp_path_factory", None)) is not None:
        base = folder / "pytest"
        base.mkdir(mode=0o700)
        assign("pytest.TempPathFactory: _basetemp", factory, base.resolve())


def forget_shared_loops(definitions: Iterable[Any]) -> None:
    """Let pytest-asyncio create its event loops again: forks cannot share a selector."""
    for definition in definitions:
        if is_shared_loop(definition.argname):
            assign("pytest.FixtureDef: cached_result", definition, None)
            definition._finalizers.clear()


def is_shared_loop(fixture: str) -> bool:
    """Return whether a fixture holds an event loop of pytest-asyncio."""
    return fixture == "event_loop" or fixture.endswith(SHARED_LOOPS)
