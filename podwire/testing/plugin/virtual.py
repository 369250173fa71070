"""Runs a test in virtual time, in two steps: start the cluster, then run the test."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire import Cluster, features
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.rng import seeded_rng
from podwire.testing.event_loop import USE_ASYNCIO
from podwire.testing.plugin.debugging import traced
from podwire.testing.plugin.fixture_scopes import take_over, tear_down_function_fixtures
from podwire.testing.plugin.fixtures import DeferredFixtures, check_scopes, requested_dynamically
from podwire.testing.plugin.marker import WHERE
from podwire.testing.plugin.reporter import Reporter
from podwire.testing.plugin.single_run import run_single
from podwire.testing.plugin.state import requests_fixture, run_state, state_of
from podwire.testing.real_date_check import watch_date_today
from podwire.testing.search.plan import ChaosPlan
from podwire.testing.search.runs import ending_within
from podwire.testing.serving.files import bound_methods
from podwire.testing.serving.network.native_code import index_native_libraries
from podwire.testing.simulation.simulation import Simulation
from podwire.testing.unawaited import rejecting_unused

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping

    from podwire.testing.plugin import fault_search
    from podwire.testing.plugin.marker import Settings
    from podwire.testing.plugin.replay import ReplayFile
    from podwire.testing.search.failure import Failure
    from podwire.testing.search.plan import ScheduleHook
else:
    fault_search = features.deferred("testing.plugin.fault_search")

DNS_START_S: Final = 1.0
# The arguments of a marker that have no effect on a synchronous test.
NEED_SIMULATION: Final = ("time", "explore", "replay", "time_limit", "start_date")


class VirtualTest:
    """An async test, its fixtures and its cluster."""

    def __init__(self, item: pytest.Function, settings: Settings) -> None:
        self.item = item
        self.settings = settings
        self.fixtures = DeferredFixtures()
        # The value of the fixture podwire_cluster.
        self.cluster: Cluster | None = None
        # Set if step 1 precedes the setup of the fixtures, as it does in searches and replays.
        self.simulation: Simulation | None = None
        # Whether pytest only starts the runs of a search or a replay when it calls the test.
        self.is_repeated = False
        # Whether the test is running, whether a subtest has failed meanwhile, and what it raised.
        self.is_running = self.has_failed_subtest = False
        self.raised: BaseException | None = None
        # Whether a fork has shown that the run fails, although the test raises nothing.
        self._is_failing = False
        # The report's sections about the last failed run, by title.
        self.sections: dict[str, str] = {}
        # The limit of a run in virtual time, and what a search found.
        self.limit_s: int | None = settings.options.get("time_limit")
        self.summary = ""
        self.plan = ChaosPlan()
        # A replay file can replace the marker's seed and start date.
        self.cluster_seed = settings.seed
        self.start_date: str | None = settings.options.get("start_date")
        # Whether runs start as those of a search do.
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
        # Saved now, because other plugins replace it with a wrapper for their event loop.
        self._test = _as_written(item)
        self._function = _async_function(self._test)

    @classmethod
    def of(cls, item: pytest.Item, settings: Settings) -> VirtualTest | None:
        """Return None for a test that needs no simulation; raise pytest.UsageError."""
        if not settings.is_virtual:
            return None
        if not isinstance(item, pytest.Function):
            return None
        if hasattr(item.cls, "defaultTestResult"):
            raise not_async()
        if _async_function(_as_written(item)):
            check_scopes(item)
            return cls(item, settings)
        # The marker of a module or a class may also cover synchronous tests.
        own = [each.kwargs for each in item.own_markers if each.name == "podwire"]
        if any(name in each for each in own for name in NEED_SIMULATION):
            raise not_async()
        return None

    def take_over_if_repeated(self) -> None:
        """Replace the setup and the call of a search or a replay."""
        item, is_repeated = self.item, self.settings.is_repeated
        if item.config.getoption("--podwire-replay") is not None:
            from podwire.testing.plugin.replay import replay_of

            file = replay_of(item.config)
            is_repeated = file is not None and file.replay.seed is not None
        self.is_repeated = is_repeated and inspect.iscoroutinefunction(self._test)
        if self.is_repeated:
            if requests_fixture(item, "podwire_cluster"):
                self.provide_cluster()
            take_over(item, self._replay_or_search)

    def _replay_or_search(self) -> None:
        __tracebackhide__ = True
        self._check_other_clusters()
        fault_search.replay_or_search(self)

    def _check_other_clusters(self) -> None:
        watch = run_state(self.item.config).watch
        if watch is not None and self.cluster is None:
            watch.check_real_time(self.item)

    def provide_cluster(self) -> Cluster:
        """Return the value of ``podwire_cluster``, which step 1 starts."""
        if self.cluster is None:
            if self.simulation is not None or self.is_running:
                raise requested_dynamically("podwire_cluster")
            self.cluster = Cluster(**self.settings.cluster)
        state_of(self.item).has_own_cluster = True
        return self.cluster

    def has_reported_failure(self) -> bool:
        """Return whether pytest is going to fail the run, even if the test raises nothing."""
        checks = sys.modules.get("pytest_check")
        has_failed_check = checks is not None and checks.any_failures()
        return self._is_failing or self.has_failed_subtest or has_failed_check

    def follow(self, plan: ChaosPlan) -> None:
        """Let ``plan`` decide the faults of the next run's ``chaos()`` blocks."""
        self.plan = plan
        plan.on_schedule = self.on_schedule
        if self.cluster is not None:
            self.cluster._chaos = plan

    def call(self) -> None:
        """Run the test once, or once for each example of Hypothesis."""
        __tracebackhide__ = True
        try:
            self._call()
        except BaseException as error:
            self.raised = error
            raise

    def _call(self) -> None:
        __tracebackhide__ = True
        _check_backend(self.item)
        self._check_other_clusters()
        if inspect.iscoroutinefunction(self._test):
            self._function = self._test
            if self.simulation is None:
                run_single(self)
            else:
                self.run(self.simulation)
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
                # The simulation closes only a loop that has run, and a fixture may fail earlier.
                simulation.until_closed.callback(simulation.loop.close)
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
                simulation.run(self.cluster.__aexit__(*sys.exc_info()))

    def run(self, simulation: Simulation) -> None:
        """Step 2: reseed, set up the deferred fixtures, run the test and tear these down.

        Raises what the test raises; in the pytest process, ``sections`` then describes the cluster.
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
        simulation.run(self._main((), self._arguments()))

    def run_once(self) -> None:
        """Execute both steps."""
        __tracebackhide__ = True
        with self.start() as simulation:
            self.run(simulation)

    def run_with_fixtures(self, *, is_failing: bool = False) -> None:
        """Execute a run in the order of a fork, and leave its teardown to pytest."""
        __tracebackhide__ = True
        if not self.is_repeated:  # the test has passed a replay file to ``schedule()``
            tear_down_function_fixtures(self.item)
            self.fixtures = DeferredFixtures()
        self._is_failing = is_failing
        stack = contextlib.ExitStack()
        self.item.addfinalizer(stack.close)
        self.simulation = stack.enter_context(self.start())
        self.item.setup()
        self.item.runtest()

    def _arguments(self) -> dict[str, Any]:
        # An argument with a default is not a fixture.
        return {name: self.item.funcargs[name] for name in self.item._fixtureinfo.argnames}

    async def _main(self, args: tuple[Any, ...], arguments: Mapping[str, Any]) -> None:
        __tracebackhide__ = True
        self.sections = {}
        describe = state_of(self.item).forked_run is None
        reporter = Reporter(self.item, self.cluster, describe=describe)
        async with reporter.observing():
            self.is_running = True
            try:
                async with (
                    ending_within(self.limit_s) as self.replace_limit,
                    contextlib.AsyncExitStack() as stack,
                ):
                    try:
                        await self.fixtures.set_up(stack)
                        test = self._function(*args, **self.fixtures.resolve(arguments))
                        # The forks of a search, which describe nothing, have no terminal.
                        with rejecting_unused():
                            await (traced(self.item.config, test) if describe else test)
                    except Exception, pytest.fail.Exception:
                        await reporter.describe()  # before the fixtures clean up
                        raise
                    if self.has_reported_failure():
                        self.sections = await reporter.describe()
                self.plan.teardown.begin()
                if self.cluster is not None:  # a fork never stops its cluster, which does this too
                    self.cluster._supervision.raise_remaining(None)
            except Exception, pytest.fail.Exception:
                self.sections = await reporter.describe()
                raise
            finally:
                self.is_running = False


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


def _as_written(item: pytest.Function) -> Any:
    """Return a test's function without the wrapper that pytest-asyncio 0.23 leaves to a rerun."""
    return getattr(item.obj, "_raw_test_func", item.obj)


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
