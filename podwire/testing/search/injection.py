"""Injects and heals the faults of one ``chaos()`` block, each at its time."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.cluster.faults.count_display import known_packets
from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import outside_pods
from podwire.testing.schedule import call_on_time, inject, read_timetable, wait_for
from podwire.testing.search.core.steps import SECOND, entry_line, in_order

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence

    from podwire.testing.cluster_faults import ClusterFaults
    from podwire.testing.search.core.generator import Targets
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.record import Chaos
    from podwire.testing.search.recovery import Recovery


class Injection:
    """Carries out a schedule as ``Cluster.schedule`` does, but reads each step only when it is due.

    Steps have two sources: the series that is given at the start, which may be endless, and those
    that a reactor adds during the block.  One timer waits for whichever begins next.  Adding a step
    only sets that timer, so a run is the same as its replay, which knows all steps from the start.
    """

    def __init__(
        self, cluster: ClusterFaults, targets: Targets, record: Chaos, recovery: Recovery
    ) -> None:
        self._cluster = cluster
        self._targets = targets
        self._record = record
        self._recovery = recovery
        # Set when the block has ended or a fault has failed; all active faults are then healed.
        self._over = asyncio.Event()
        self._errors: list[Exception] = []
        self._loop = asyncio.get_running_loop()
        # A step can be added by code in a pod, but its injection must not belong to that pod.
        self._context = outside_pods()
        self._began_at = self._loop.time()
        # The steps that have not begun: the next given one, the rest of these, and the added ones.
        self._next_given: Step | None = None
        self._given: Iterator[Step] = iter(())
        self._added: list[Step] = []
        self._timer: asyncio.Handle | None = None
        self._active: dict[asyncio.Task[None], Step] = {}

    @contextlib.asynccontextmanager
    async def running(self, steps: Iterable[Step]) -> AsyncGenerator[None]:
        """Inject faults during the block.  Neither its error nor a fault's interrupts healing."""
        self._given = iter(steps)
        self._next_given = next(self._given, None)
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
        self._added.append(step)
        self._set_timer()

    def _set_timer(self) -> None:
        """Set the timer for the step that begins next, if there is one."""
        if self._timer is not None:
            self._timer.cancel()
        pending = [*self._added]
        if self._next_given is not None:
            pending.insert(0, self._next_given)
        if not pending or self._over.is_set():
            return
        step = in_order(pending)[0]
        at = self._began_at + step.at_us / SECOND
        self._timer = self._context.copy().run(
            call_on_time, self._loop, at, lambda: self._start(step)
        )

    def _start(self, step: Step) -> None:
        """Start the task that injects a step that is due."""
        if step is self._next_given:
            self._next_given = next(self._given, None)
        else:
            self._added.remove(step)
        to_wait_for = []
        for task, earlier in [*self._active.items()]:
            if task.done():
                del self._active[task]
            elif self._must_be_healed_before(earlier, step):
                to_wait_for.append(task)
        task = asyncio.create_task(self._inject(step, to_wait_for), name="chaos.fault")
        self._active[task] = step
        self._set_timer()

    def _must_be_healed_before(self, earlier: Step, later: Step) -> bool:
        """Return whether a step must wait for an earlier one, whose healing can take some time."""
        has_planned_end = earlier.for_us > 0 or not earlier.kind.lasts
        should_have_ended = has_planned_end and earlier.ends_us <= later.at_us
        shares_a_name = not earlier.names.isdisjoint(later.names)
        return (should_have_ended and shares_a_name) or self._targets.conflict(earlier, later)

    def _note_effect(self, step: Step) -> None:
        at_us = round((self._loop.time() - self._began_at) * SECOND)
        self._cluster._chaos.effective.append(step._replace(at_us=at_us))

    async def _hold(self, step: Step, lasts_s: float | None) -> None:
        """Return when a fault that has just been injected is to be healed."""
        self._note_effect(step)
        await asyncio.gather(self._recovery.note(step), wait_for(self._over, lasts_s))

    async def _inject(self, step: Step, to_wait_for: Sequence[asyncio.Task[None]]) -> None:
        """Inject a fault, and heal it at its end or at that of the block."""
        if to_wait_for:
            await asyncio.wait(to_wait_for)
        if self._over.is_set():
            return
        plan = self._cluster._chaos
        self._record.schedule.append(step.entry())
        plan.injected.append(step)
        try:
            (entry,) = read_timetable([step.entry()])
            injected = await inject(self._cluster, entry, lambda: self._hold(step, entry.lasts_s))
            if injected is not None:
                plan.packets.append((step, known_packets(injected._final_count())))
            if not step.kind.lasts:
                self._note_effect(step)
        except Exception as error:
            if isinstance(error, UsageError) and plan.is_drawn:
                # The test has deleted the target, or has given it a fault itself.
                self._record.schedule.remove(step.entry())
                plan.injected.remove(step)
                return
            description = entry_line(step.entry()).removeprefix("- ")
            error.add_note(f"chaos() could not inject or heal {description}")
            self._errors.append(error)
            self._over.set()
