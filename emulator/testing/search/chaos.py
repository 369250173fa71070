"""``Cluster.chaos``: injects drawn or recorded faults while a block runs."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.testing.instances.instance import outside_pods
from podwire.emulator.testing.schedule import inject, read_timetable, wait_for
from podwire.emulator.testing.search.core.generator import (
    NEED_MACHINES,
    WEIGHTS,
    draw_steps,
    read_kinds,
)
from podwire.emulator.testing.search.core.steps import SECOND, entry_line, in_order
from podwire.emulator.testing.search.record import Chaos
from podwire.emulator.testing.search.recovery import Recovery
from podwire.emulator.testing.search.sites import watching
from podwire.emulator.testing.search.targets import find_targets

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence

    from podwire.emulator.testing.cluster_faults import ClusterFaults
    from podwire.emulator.testing.search.core.generator import Targets
    from podwire.emulator.testing.search.core.steps import Step
    from podwire.emulator.testing.search.plan import ChaosPlan

# One block injects no more; that many take about a day.
MAX_FAULTS: Final = 10_000
# In a search, faults begin during this multiple of a block's normal length, plus the margin.  A run
# that is still waiting long after that would never end.
SEARCH_FACTOR: Final = 3
SEARCH_MARGIN_S: Final = 60


def read_names(argument: str, value: object) -> list[str] | None:
    """Return the names of ``targets=`` or ``faults=``; raises UsageError."""
    if value is None:
        return None
    names: Any = [value] if isinstance(value, str) else value
    is_list = isinstance(names, list | tuple | set | frozenset)
    if not is_list or not names or not all(isinstance(each, str) and each for each in names):
        raise UsageError(f"chaos: {argument} must be a list of one or more names, got {value!r}")
    return sorted(names)


@contextlib.asynccontextmanager
async def chaos(
    cluster: ClusterFaults, names: Sequence[str] | None, faults: Sequence[str] | None, seed: object
) -> AsyncGenerator[Chaos]:
    """See ``Cluster.chaos``."""
    if seed is not None and type(seed) is not int:
        raise UsageError(f"chaos: seed must be an integer, got {seed!r}")
    wanted = None if faults is None else read_kinds(faults)
    plan, loop = cluster._chaos, asyncio.get_running_loop()
    if plan.is_active:
        raise UsageError("chaos: another chaos() block is active; give one block all targets")
    plan.is_active = True
    try:
        targets, plan.spared_node = await find_targets(cluster, names, wanted)
        plan.hosts |= {each for each in targets.hosts if each[0] in targets.programs}
        for kind in wanted or ():
            if not targets.allows(kind):
                raise UsageError(f"chaos: the fault {kind!r} {_NEEDS.get(kind, _NEEDS[''])}")
        recovery = Recovery(cluster)
        await recovery.begin()
        if plan.before_first_block is not None and not plan.measured_s:
            plan.before_first_block()
        default = getattr(getattr(loop, "world", None), "seed", 0)
        chosen = next(each for each in (seed, plan.seed, default) if each is not None)
        record = Chaos(chosen if plan.lengths_s is None else plan.seed or 0)
        kinds = wanted or [*filter(targets.allows, WEIGHTS)]
        steps = _steps(plan, f"{record.seed}/{chosen}", targets, kinds)
        injection = _Injection(cluster, targets, record, recovery)
        sites = watching(plan, targets, kinds, _last_us(plan), injection.add)
        plan.measured_s.append(0)
        began_at = loop.time()
        try:
            async with injection.running(steps):
                try:
                    with sites:
                        yield record
                finally:
                    plan.measured_s[-1] = loop.time() - began_at
        except Exception:
            with contextlib.suppress(PodwireError, OSError):  # the block's error matters more
                await recovery.wait()
            raise
        await recovery.wait()
    finally:
        plan.is_active, plan.spared_node = False, ""


_NEEDS: Final = {
    "dns": "needs a cluster with DNS",
    **dict.fromkeys(
        NEED_MACHINES, "needs a node that runs none of the test's sessions; name one in targets="
    ),
    "": "applies to none of the targets",
}


def _steps(plan: ChaosPlan, seed: str, targets: Targets, kinds: Sequence[str]) -> Iterable[Step]:
    """Return the faults of the next block."""
    block = len(plan.measured_s)
    if plan.replay is not None:
        return in_order(step for step in plan.replay if step.block == block)
    length_s = plan.length_s(block)
    uniform = seeded_rng(0, "chaos", seed, str(block)).random
    steps: Iterable[Step] = itertools.islice(
        (step._replace(block=block) for step in draw_steps(uniform, targets, kinds, length_s)),
        MAX_FAULTS,
    )
    if plan.lengths_s is None:
        return steps
    last_us = _last_us(plan)
    return itertools.takewhile(lambda step: step.at_us <= last_us, steps)


def _last_us(plan: ChaosPlan) -> float:
    """Return until when the faults of a search begin in the next block."""
    return ((plan.length_s(len(plan.measured_s)) or 0) * SEARCH_FACTOR + SEARCH_MARGIN_S) * SECOND


class _Injection:
    """Keeps a schedule as ``Cluster.schedule`` does, but reads each entry only when it is due.

    Adding a step only sets a timer, so a run is the same as its replay, which knows all steps.
    """

    def __init__(
        self, cluster: ClusterFaults, targets: Targets, record: Chaos, recovery: Recovery
    ) -> None:
        self._cluster = cluster
        self._targets = targets
        self._record = record
        self._recovery = recovery
        self._over = asyncio.Event()
        self._errors: list[Exception] = []
        self._loop, self._context = asyncio.get_running_loop(), outside_pods()
        self._began_at = self._loop.time()
        # The steps that were added, the next of those that were given, and the rest of these.
        self._waiting: list[Step] = []
        self._next: Step | None = None
        self._given: Iterator[Step] = iter(())
        self._timer: asyncio.TimerHandle | None = None
        self._active: dict[asyncio.Task[None], Step] = {}

    @contextlib.asynccontextmanager
    async def running(self, steps: Iterable[Step]) -> AsyncGenerator[None]:
        """Inject faults during the block.  Neither its error nor a fault's interrupts healing."""
        self._given = iter(steps)
        self._next = next(self._given, None)
        self._set_timer()
        try:
            yield
        finally:
            self._over.set()
            self._set_timer()
            if self._active:
                await asyncio.wait(self._active)
            if self._errors:
                raise self._errors[0]

    def add(self, step: Step) -> None:
        """Inject one more fault, at its time."""
        self._waiting.append(step)
        self._set_timer()

    def _first(self) -> Step | None:
        """Return the step that begins next."""
        steps = in_order(filter(None, (self._next, *self._waiting)))
        return steps[0] if steps and not self._over.is_set() else None

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if (step := self._first()) is not None:
            at = self._began_at + step.at_us / SECOND
            self._timer = self._loop.call_at(at, self._start, step, context=self._context)

    def _start(self, step: Step) -> None:
        if step is self._next:
            self._next = next(self._given, None)
        else:
            self._waiting.remove(step)
        self._active = {task: each for task, each in self._active.items() if not task.done()}
        earlier = [task for task, each in self._active.items() if self._precedes(each, step)]
        self._active[asyncio.create_task(self._inject(step, earlier), name="chaos.fault")] = step
        self._set_timer()

    def _precedes(self, earlier: Step, later: Step) -> bool:
        ends = earlier.for_us > 0 or not earlier.kind.lasts
        has_ended = ends and earlier.ends_us <= later.at_us
        shares_a_name = not earlier.names.isdisjoint(later.names)
        return (has_ended and shares_a_name) or self._targets.conflict(earlier, later)

    async def _inject(self, step: Step, earlier: Sequence[asyncio.Task[None]]) -> None:
        if earlier:
            await asyncio.wait(earlier)
        if self._over.is_set():
            return
        self._record.schedule.append(step.entry())
        self._cluster._chaos.injected.append(step)
        try:
            (entry,) = read_timetable([step.entry()])
            await inject(
                self._cluster,
                entry,
                lambda: asyncio.gather(
                    self._recovery.note(step), wait_for(self._over, entry.lasts_s)
                ),
            )
        except Exception as error:
            if isinstance(error, UsageError) and self._cluster._chaos.is_drawn:
                # The test has deleted the target, or has given it a fault itself.
                self._record.schedule.remove(step.entry())
                self._cluster._chaos.injected.remove(step)
                return
            error.add_note(f"chaos() could not inject or heal {entry_line(step.entry())[2:]}")
            self._errors.append(error)
            self._over.set()
