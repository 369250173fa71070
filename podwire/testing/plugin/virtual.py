"""Runs a test in virtual time, in two steps: start the cluster, then run the test."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.rng import seeded_rng
from podwire.testing.event_loop import USE_ASYNCIO
from podwire.testing.instances.errors import COLLECTORS, ServedError
from podwire.testing.plugin.debugging import traced
from podwire.testing.plugin.fixtures import DeferredFixtures, check_scopes
from podwire.testing.plugin.marker import WHERE
from podwire.testing.plugin.reporter import Reporter
from podwire.testing.plugin.single_run import run_or_search
from podwire.testing.plugin.state import state_of
from podwire.testing.real_date_warning import watch_date_today
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.runs import ending_within
from podwire.testing.serving.files import bound_methods
from podwire.testing.serving.network.native_code import index_native_libraries
from podwire.testing.simulation.simulation import Simulation

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping

    from podwire.testing.cluster import Cluster
    from podwire.testing.plugin.marker import Settings
    from podwire.testing.plugin.replay import ReplayFile
    from podwire.testing.search.failure import Failure
    from podwire.testing.search.plan import ScheduleHook

DNS_START_S: Final = 1.0


class VirtualTest:
    """An async test, its fixtures and its cluster."""

    def __init__(self, item: pytest.Function, settings: Settings) -> None:
        self.item = item
        self.settings = settings
        self.fixtures = DeferredFixtures()
        # Set by the fixture podwire_cluster.
        self.cluster: Cluster | None = None
        # The report's sections about the last failed run, by title.
        self.sections: dict[str, str] = {}
        # The limit of a run in virtual time, and what a search found.
        self.limit_s: int | None = settings.options.get("time_limit")
        self.summary = ""
        self.plan = ChaosPlan()
        # A replay file can replace the marker's seed and start date.
        self.cluster_seed = settings.seed
        self.start_date: str | None = settings.options.get("start_date")
        # Whether runs start as those of a search do, and fail with the errors of served code.
        self.is_searched = settings.is_repeated
        # Receives the arguments of ``schedule()``.
        self.on_schedule: ScheduleHook = state_of(item).note_schedule
        # For the report: the file that a failed run belongs to, and a failure that only a fork had.
        self.replayed: ReplayFile | None = None
        self.failure: Failure | None = None
        # The workers of a search set these two.
        self.before_test: Callable[[], None] = lambda: None
        self.before_first_block: Callable[[], None] = lambda: None
        # Changes ``limit_s`` for the run that is in progress.
        self.replace_limit: Callable[[int], None] = lambda _: None
        # Those of served code in the last run.
        self.errors: list[ServedError] = []
        # Saved now, because other plugins replace it with a wrapper for their event loop.
        self._test = item.obj
        self._function = _async_function(item.obj)

    @classmethod
    def of(cls, item: pytest.Item, settings: Settings) -> VirtualTest | None:
        """Return None for a test that needs no simulation; raise pytest.UsageError."""
        if not settings.is_virtual:
            return None
        is_unittest = hasattr(getattr(item, "cls", None), "defaultTestResult")
        if isinstance(item, pytest.Function) and not is_unittest and _async_function(item.obj):
            check_scopes(item)
            return cls(item, settings)
        if any(each.name == "podwire" and "time" in each.kwargs for each in item.own_markers):
            raise not_async()
        return None

    def follow(self, plan: ChaosPlan) -> None:
        """Let ``plan`` decide the faults of the next run's ``chaos()`` blocks."""
        self.plan = plan
        plan.on_schedule = self.on_schedule
        if self.cluster is not None:
            self.cluster._chaos = plan

    def call(self) -> None:
        """Run the test once, or once for each example of Hypothesis."""
        __tracebackhide__ = True
        _check_backend(self.item)
        if not hasattr(pytest, "version_tuple") and self.item.instance is not None:
            # pytest 6 creates the instance of a test's class only after ``__init__`` has run.
            self._test = getattr(self.item.instance, self.item.originalname)
        if inspect.iscoroutinefunction(self._test):
            self._function = self._test
            run_or_search(self)
            return
        for name in ("explore", "replay"):
            if name in self.settings.options:
                raise pytest.UsageError(f"{WHERE}: {name} cannot be combined with @given")

        @functools.wraps(self._function, assigned=("__name__", "__qualname__", "__module__"))
        def example(*args: Any, **arguments: Any) -> None:
            with self.start() as simulation:
                simulation.decide_ties()
                simulation.run(self._main(args, arguments))

        self._test.hypothesis.inner_test = example
        try:
            self._test(**self._arguments())
        finally:
            self._test.hypothesis.inner_test = self._function

    @contextlib.contextmanager
    def start(self) -> Generator[Simulation]:
        """Step 1: create the loop and start the cluster.  Both end with the block."""
        watch_date_today()
        with Simulation(self.cluster_seed, self.start_date) as simulation:
            if self.cluster is None:
                yield simulation
                return
            try:
                simulation.run(self.cluster.__aenter__())
            except PodwireError as error:
                # These frames only waited for the start; the error's cause keeps its traceback.
                raise error.with_traceback(None) from error.__cause__
            try:
                if self.is_searched:
                    simulation.run(_until_dns(self.cluster))
                    index_native_libraries()
                    bound_methods.scan()
                yield simulation
            finally:
                simulation.run(self.cluster.__aexit__(None, None, None))

    def run(self, simulation: Simulation, *, describe: bool = True) -> None:
        """Step 2: reseed, set up the fixtures, run the test and tear the fixtures down.

        Raises what the test raises; with ``describe``, ``sections`` then describes the cluster.
        """
        __tracebackhide__ = True
        plan = self.plan

        def begin_first_block() -> None:
            self.before_first_block()
            # Another series of numbers than before the block, even if the seeds are equal.
            seed = seeded_rng(plan.seed or 0, "block").getrandbits(31)
            simulation.reseed(seed, plan.jitter_us)

        if plan.setup_seed is None:
            simulation.reseed(plan.seed or 0, plan.jitter_us)
        else:
            simulation.reseed(plan.setup_seed)
            plan.before_first_block = begin_first_block
        self.before_test()
        simulation.run(self._main((), self._arguments(), describe))

    def run_once(self) -> None:
        """Execute both steps."""
        __tracebackhide__ = True
        with self.start() as simulation:
            self.run(simulation)

    def _arguments(self) -> dict[str, Any]:
        # An argument with a default is not a fixture.
        return {name: self.item.funcargs[name] for name in self.item._fixtureinfo.argnames}

    async def _main(
        self, args: tuple[Any, ...], arguments: Mapping[str, Any], describe: bool = True
    ) -> None:
        __tracebackhide__ = True
        self.sections, self.errors = {}, []
        reporter = Reporter(self.item, self.cluster, describe=describe)
        async with reporter.observing():
            COLLECTORS.append(self.errors)
            try:
                async with (
                    ending_within(self.limit_s) as self.replace_limit,
                    contextlib.AsyncExitStack() as stack,
                ):
                    try:
                        await self.fixtures.set_up(stack)
                        test = self._function(*args, **self.fixtures.resolve(arguments))
                        # The forks of a search, which describe nothing, have no terminal.
                        await (traced(self.item.config, test) if describe else test)
                    except (Exception, pytest.fail.Exception):
                        await reporter.describe()  # before the fixtures clean up
                        raise
                self.plan.teardown.begin()
                for each in self.errors if self.is_searched else ():
                    if each.is_fatal:  # also in the replay of a search
                        each.error.add_note("This error in served code fails the search.")
                        raise each.error
            except (Exception, pytest.fail.Exception):
                self.sections = await reporter.describe()
                raise
            finally:
                COLLECTORS.pop()


def _check_backend(item: pytest.Function) -> None:
    """Keep a test that requests trio from passing on the simulated loop, which is asyncio's."""
    backend = item.funcargs.get("anyio_backend")
    name = backend[0] if isinstance(backend, tuple) else backend
    if name != "trio":
        return
    reason = f'{WHERE}: time="virtual" runs on asyncio, and does not support trio: {USE_ASYNCIO}'
    # By default, anyio adds this variant to every test as soon as trio is installed.
    if "anyio_backend" in getattr(getattr(item, "callspec", None), "params", ()):
        pytest.skip(reason)
    raise pytest.UsageError(reason)


async def _until_dns(cluster: Cluster) -> None:
    """Let cluster DNS start in step 1, so that a search does not repeat this in each run."""
    with contextlib.suppress(TimeoutError):  # a test that needs DNS waits longer, and reports it
        async with asyncio.timeout(DNS_START_S):
            if cluster.has_dns:
                await cluster._until_dns()


def _async_function(test: Any) -> Any:
    """Return the coroutine function of a test, also inside ``@given``; otherwise None."""
    function = getattr(getattr(test, "hypothesis", None), "inner_test", test)
    return function if inspect.iscoroutinefunction(function) else None


def not_async() -> pytest.UsageError:
    """Return the error for a test that cannot run on the simulated event loop."""
    return pytest.UsageError(
        f"{WHERE}: time=\"virtual\" needs an 'async def' test outside unittest.TestCase, because "
        "the clock advances only while the test awaits"
    )
