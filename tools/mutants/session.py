"""The pytest plugin that runs the tests against each mutant, in forks of one session."""

from __future__ import annotations

import contextlib
import enum
import gc
import importlib
import json
import math
import os
import resource
import signal
import sys
import time
import traceback
from collections import defaultdict
from pathlib import Path
from types import FunctionType
from typing import TYPE_CHECKING

import coverage
import pytest

from tools.mutants.mutations import Mutant, compile_mutant

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

# A mutant may loop forever or allocate without end; both count as caught.  The limit is on CPU
# time, so that a busy host changes no result.
CPU_FACTOR = 3
CPU_MARGIN_SECONDS = 3
MEMORY_LIMIT_BYTES = 4 << 30
# For a mutant that blocks, each test gets this multiple of its normal duration, plus the margin.
WALL_FACTOR = 5
WALL_MARGIN_SECONDS = 20
PROGRESS_SECONDS = 60

# The exit codes of a fork.
_PASSED, _FAILED, _BROKEN = 0, 1, 2
_FIXTURE_PREFIX = "fixture "


class Outcome(enum.Enum):
    """What the tests made of a mutant."""

    CAUGHT = "caught"
    SURVIVED = "survived"
    NOT_EXECUTED = "not executed"


class MutationSession:
    """Replaces pytest's loop over the tests; ``outcomes`` then has one entry for each mutant."""

    def __init__(self, mutants: list[Mutant], jobs: int, directory: Path) -> None:
        self.outcomes: dict[Mutant, Outcome] = {}
        self._mutants = mutants
        self._jobs = jobs
        self._directory = directory
        self._items: dict[str, pytest.Item] = {}
        self._cpu_seconds: dict[str, float] = {}
        self._wall_seconds: dict[str, float] = {}
        self._tests_by_line: dict[str, dict[str, list[str]]] = {}
        self._functions: dict[tuple[str, str, int], list[FunctionType]] = defaultdict(list)
        self._recorder: coverage.Coverage | None = None
        self._current_test = ""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Failed("the tests cannot be collected")
        for item in session.items:
            if not item.get_closest_marker("xfail"):
                self._items[item.nodeid] = item
        self._load_baseline()
        self._index_functions()
        failed_tests = self._try_mutants()
        self._check_alone(failed_tests)
        return True

    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> None:
        """End the fork at the first failure, before pytest spends time on the traceback."""
        if call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
            self._result_file(os.getpid()).write_text(self._current_test)
            os._exit(_FAILED)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
        """Attribute the lines of a shared fixture to all its users, and not only to the first."""
        if self._recorder is None or fixturedef.scope == "function":
            return (yield)
        file = self._current_test.partition("::")[0]
        self._recorder.switch_context(f"{_FIXTURE_PREFIX}{fixturedef.argname} {file}")
        try:
            return (yield)
        finally:
            self._recorder.switch_context(self._current_test)

    def _load_baseline(self) -> None:
        """Run all tests on the original code, in a fork, so that they fill no cache here."""
        status, result = self._wait(self._fork(self._record_baseline))
        if status != _PASSED:
            raise pytest.UsageError(f"a test fails without any mutant: {result}")
        baseline = json.loads(result)
        self._cpu_seconds = baseline["cpu_seconds"]
        self._wall_seconds = baseline["wall_seconds"]
        self._tests_by_line = baseline["tests_by_line"]
        # Otherwise, each fork would repeat the imports inside functions.
        for name in baseline["modules"]:
            # Some tests invent modules.
            with contextlib.suppress(ModuleNotFoundError):
                importlib.import_module(name)

    def _record_baseline(self) -> None:
        paths = {mutant.path for mutant in self._mutants}
        self._recorder = coverage.Coverage(data_file=None, config_file=False, include=list(paths))
        self._recorder.set_option("run:core", "ctrace")
        self._recorder.set_option("run:disable_warnings", ["no-data-collected"])
        self._recorder.start()
        self._run(list(self._items))
        self._recorder.stop()
        data = self._recorder.get_data()
        baseline = {
            "cpu_seconds": self._cpu_seconds,
            "wall_seconds": self._wall_seconds,
            "tests_by_line": {
                path: data.contexts_by_lineno(os.path.realpath(path)) for path in paths
            },
            "modules": [name for name in sys.modules if name.startswith("podwire.")],
        }
        self._result_file(os.getpid()).write_text(json.dumps(baseline))

    def _index_functions(self) -> None:
        """Find the function objects, wherever decorators and tables have put them."""
        paths = {mutant.path for mutant in self._mutants}
        files = {}
        for path in paths:
            name = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            files[importlib.import_module(f"podwire.{name}").__file__] = path
        gc.unfreeze()
        for candidate in gc.get_objects():
            if type(candidate) is FunctionType and candidate.__code__.co_filename in files:
                code = candidate.__code__
                key = (files[code.co_filename], code.co_qualname, code.co_firstlineno)
                self._functions[key].append(candidate)
        gc.freeze()

    def _try_mutants(self) -> set[str]:
        """Fill ``outcomes``, and return the tests that caught a mutant."""
        running: dict[int, Mutant] = {}
        failed_tests = set()
        reported_at = time.monotonic()

        def finish_one() -> None:
            pid = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT).si_pid
            status, test = self._wait(pid)
            self.outcomes[running.pop(pid)] = Outcome.CAUGHT if status else Outcome.SURVIVED
            if status == _FAILED:
                failed_tests.add(test)

        for mutant in self._mutants:
            tests = self._tests_for(mutant)
            if not tests:
                self.outcomes[mutant] = Outcome.NOT_EXECUTED
                continue
            if len(running) >= self._jobs:
                finish_one()
            if time.monotonic() - reported_at >= PROGRESS_SECONDS:
                reported_at = time.monotonic()
                print(f"{len(self.outcomes)} of {len(self._mutants)} tested", file=sys.__stderr__)
            running[self._fork(self._run_mutant, mutant, tests)] = mutant
        while running:
            finish_one()
        return failed_tests

    def _tests_for(self, mutant: Mutant) -> list[str]:
        """Return the tests that execute a mutant's statement, the cheapest files first."""
        contexts = set()
        for line in mutant.statement_lines:
            contexts.update(self._tests_by_line[mutant.path].get(str(line), []))
        by_file = defaultdict(list)
        for test, item in self._items.items():
            file = test.partition("::")[0]
            fixtures = [f"{_FIXTURE_PREFIX}{name} {file}" for name in item.fixturenames]
            if not contexts.isdisjoint([test, *fixtures]):
                by_file[file].append(test)
        ordered = []
        for tests in sorted(by_file.values(), key=self._cost):
            ordered += sorted(tests, key=self._cpu_seconds.get)
        return ordered

    def _cost(self, tests: list[str]) -> float:
        return sum(self._cpu_seconds[test] for test in tests)

    def _run_mutant(self, mutant: Mutant, tests: list[str]) -> None:
        code = compile_mutant(mutant, Path(mutant.path).read_text())
        for function in self._functions[mutant.path, mutant.function, mutant.function_line]:
            function.__code__ = code
        seconds = math.ceil(CPU_FACTOR * self._cost(tests) + CPU_MARGIN_SECONDS)
        resource.setrlimit(resource.RLIMIT_CPU, (seconds, seconds))
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES))
        for test in tests:
            limit = WALL_FACTOR * self._wall_seconds[test] + WALL_MARGIN_SECONDS
            self._items[test].own_markers.insert(0, pytest.mark.timeout(limit).mark)
        self._run(tests)

    def _check_alone(self, tests: set[str]) -> None:
        """Reject the run if a test that seemed to catch a mutant depends on other tests."""
        for test in sorted(tests):
            status, _ = self._wait(self._fork(self._run, [test]))
            if status != _PASSED:
                raise pytest.UsageError(f"{test} fails alone, so it would catch any mutant")

    def _run(self, tests: list[str]) -> None:
        items = [self._items[test] for test in tests]
        for item, next_item in zip(items, [*items[1:], None], strict=True):
            self._current_test = item.nodeid
            if self._recorder:
                self._recorder.switch_context(item.nodeid)
            cpu_before, wall_before = time.process_time(), time.monotonic()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=next_item)
            self._cpu_seconds[item.nodeid] = time.process_time() - cpu_before
            self._wall_seconds[item.nodeid] = time.monotonic() - wall_before

    def _fork(self, work: Callable[..., None], *arguments: object) -> int:
        sys.stdout.flush()
        if pid := os.fork():
            return pid
        try:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            work(*arguments)
        except BaseException:
            self._result_file(os.getpid()).write_text(traceback.format_exc())
            os._exit(_BROKEN)
        os._exit(_PASSED)

    def _wait(self, pid: int) -> tuple[int, str]:
        """Return a fork's exit code, which is negative after a signal, and the text it left."""
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        file = self._result_file(pid)
        result = file.read_text() if file.exists() else ""
        file.unlink(missing_ok=True)
        if status == _BROKEN:
            raise pytest.UsageError(f"a fork could not run its tests:\n{result}")
        return status, result

    def _result_file(self, pid: int) -> Path:
        return self._directory / f"result-{pid}"
