"""``Cluster.chaos``: injects drawn or recorded faults while a block runs."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.rng import seeded_rng
from podwire.testing.search.aiming import anchoring
from podwire.testing.search.core import classics
from podwire.testing.search.core.generator import (
    NEED_MACHINES,
    WEIGHTS,
    draw_steps,
    read_kinds,
)
from podwire.testing.search.core.scope import Arguments, Scope
from podwire.testing.search.core.steps import SECOND, in_order
from podwire.testing.search.injection import Injection
from podwire.testing.search.record import Chaos
from podwire.testing.search.recovery import Recovery
from podwire.testing.search.sites import watching
from podwire.testing.search.targets import find_targets

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable, Sequence

    from podwire.testing.cluster_faults import ClusterFaults
    from podwire.testing.search.core.generator import Targets
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.plan import ChaosPlan

# One block injects no more; that many take about a day.
MAX_FAULTS: Final = 10_000
# In a search, faults begin during this multiple of a block's normal length, plus the margin.  A run
# that is still waiting long after that would never end.
SEARCH_FACTOR: Final = 3
SEARCH_MARGIN_S: Final = 60


@contextlib.asynccontextmanager
async def chaos(
    cluster: ClusterFaults, arguments: Arguments, seed: object
) -> AsyncGenerator[Chaos]:
    """Inject faults during a block, and then wait for the recovery; see ``Cluster.chaos``."""
    if seed is not None and type(seed) is not int:
        raise UsageError(f"chaos: seed must be an integer, got {seed!r}")
    named_kinds = None if arguments.faults is None else read_kinds(arguments.faults)
    plan, loop = cluster._chaos, asyncio.get_running_loop()
    if plan.is_active:
        raise UsageError("chaos: another chaos() block is active; give one block all targets")
    plan.is_active = True
    try:
        targets, plan.spared_node = await find_targets(cluster, arguments.targets, named_kinds)
        if arguments.control_plane:
            targets = targets.with_control_plane()
        programs = {*targets.programs, *targets.replicas}
        plan.hosts |= {(name, node) for name, node in targets.hosts if name in programs}
        kinds = _possible_kinds(targets, named_kinds)
        recovery = Recovery(cluster, has_outages=arguments.wants_outages)
        await recovery.begin()
        block = len(plan.measured_s)
        if block == 0 and plan.before_first_block is not None:
            # A search forks here and changes the plan, so its seed and faults are read only below.
            plan.before_first_block()

        block_seed = _block_seed(plan, seed)
        # A search reports the seed of the run, and combines it with that of the block.
        record = Chaos(seed=(plan.seed or 0) if plan.is_search else block_seed)
        scope = Scope(targets, tuple(kinds), arguments)
        steps = _steps(plan, block, f"{record.seed}/{block_seed}", scope)
        injection = Injection(cluster, targets, record, recovery)
        last_us, replicas = _last_start_us(plan, block), cluster._machines.replicas

        def add_drawn(step: Step) -> None:
            injection.add(scope.shortened(step))

        sites = watching(plan, targets, kinds, last_us, add_drawn, replicas.short_name)
        anchors = anchoring(plan, block, injection.add)
        plan.scopes.append(scope)
        plan.measured_s.append(0)
        began_at = loop.time()
        try:
            async with injection.running(steps):
                try:
                    with sites, anchors, cluster._journal.block("chaos"):
                        yield record
                finally:
                    plan.measured_s[-1] = loop.time() - began_at
        except Exception as error:
            await recovery.wait_after(error)
            raise
        await recovery.wait()
    finally:
        plan.is_active = False
        plan.spared_node = ""


def _possible_kinds(targets: Targets, named_kinds: Sequence[str] | None) -> Sequence[str]:
    """Return the named kinds, or else all with a target; raises UsageError if one has none."""
    if not named_kinds:
        return [kind for kind in WEIGHTS if targets.allows(kind)]
    for kind in named_kinds:
        if not targets.allows(kind):
            raise UsageError(f"chaos: the fault {kind!r} {_why_no_target(kind)}")
    return named_kinds


def _why_no_target(kind: str) -> str:
    if kind == "dns":
        return "needs a cluster with DNS"
    if kind in NEED_MACHINES:
        return "needs a node that runs none of the test's sessions; name one in targets="
    return "applies to none of the targets"


def _block_seed(plan: ChaosPlan, argument: int | None) -> int:
    """Return the block's own seed, or else the test's, or else that of the simulation, or 0."""
    if argument is not None:
        return argument
    if plan.seed is not None:
        return plan.seed
    # Only a loop in virtual time has a simulation.
    simulation = getattr(asyncio.get_running_loop(), "world", None)
    return getattr(simulation, "seed", 0)


def _steps(plan: ChaosPlan, block: int, seed: str, scope: Scope) -> Iterable[Step]:
    """Return the faults of a block: replayed, classic, or random ones that are drawn lazily."""
    if plan.is_aimed:
        return ()  # ``anchoring`` adds them
    if plan.replay is not None:
        return in_order(plan.replayed_in(block))
    uniform = seeded_rng(0, "chaos", seed, str(block)).random
    if plan.classic is not None:
        # Each run lists its own scenarios, because its targets may differ from the first run's.
        length_s = plan.length_s(block) or 0
        listed = classics.scenarios(scope, length_s)
        if plan.classic < len(listed):
            timed = classics.timed(
                uniform, listed[plan.classic], length_s, scope.arguments.max_duration
            )
            return [step._replace(block=block) for step in timed]
    drawn = draw_steps(
        uniform, scope.targets, scope.kinds, plan.length_s(block), scope.arguments.max_duration
    )
    endless = map(scope.shortened, drawn)
    steps = (step._replace(block=block) for step in itertools.islice(endless, MAX_FAULTS))
    if not plan.is_search:
        return steps
    last_start_us = _last_start_us(plan, block)
    return itertools.takewhile(lambda step: step.at_us <= last_start_us, steps)


def _last_start_us(plan: ChaosPlan, block: int) -> float:
    """Return the time in a block after which a search starts no more faults."""
    length_s = plan.length_s(block) or 0
    return (length_s * SEARCH_FACTOR + SEARCH_MARGIN_S) * SECOND
