"""Records the sites that a ``chaos()`` block reaches, and adds the faults of a guided run."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.testing.instances.instance import current_pod, is_dead
from podwire.emulator.testing.labels import LISTENERS
from podwire.emulator.testing.search.core.guide import Hits
from podwire.emulator.testing.search.core.reactor import Reactor, class_of
from podwire.emulator.testing.search.core.steps import SECOND

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence

    from podwire.emulator.testing.search.core.generator import Targets
    from podwire.emulator.testing.search.core.reactor import CodeLocation
    from podwire.emulator.testing.search.core.steps import Step
    from podwire.emulator.testing.search.plan import ChaosPlan

# Of one run; further sites are ignored.
MAX_SITES: Final = 20_000


@contextlib.contextmanager
def watching(
    plan: ChaosPlan,
    targets: Targets,
    kinds: Sequence[str],
    last_us: float,
    add: Callable[[Step], None],
) -> Generator[None]:
    """Watch the block that has just begun; ``add`` receives faults until ``last_us``."""
    if (reached := plan.reached) is None:
        yield
        return
    loop, block = asyncio.get_running_loop(), len(plan.measured_s) - 1
    began_at, reactor, begins = loop.time(), None, (0, 0)
    if plan.guidance is not None and kinds:
        uniform = seeded_rng(plan.guidance.seed, "reactor", str(block)).random
        planned = [step for step in plan.replay or () if step.block == block]
        length_s, begins = plan.length_s(block) or 0, plan.guidance.begins
        reactor = Reactor(uniform, plan.guidance, targets, kinds, length_s, planned)
    # A loop that runs a line many times without waiting is one hit.
    last_hit: dict[CodeLocation, float] = {}
    # The class of the fault that began at a moment, which counts for all sites of that moment.
    classes: dict[float, str] = {}

    def note(site: CodeLocation) -> None:
        if last_hit.get(site) == (now := loop.time()) or is_dead():
            return
        if site not in reached and len(reached) >= MAX_SITES:
            return
        last_hit[site], now_us = now, int((now - began_at) * SECOND)
        pod, affected = current_pod() or "", [site] if now in classes else []
        hits = reached.get(site) or Hits((block, now_us), 0)
        reached[site] = Hits(hits.first, hits.times + 1, hits.faults, hits.is_served or pod != "")
        is_open = begins <= (block, now_us) and now_us <= last_us
        if reactor and is_open and (step := reactor.reached(site, pod, now_us)):
            add(step._replace(block=block))
            classes[now] = class_of(step, pod)
            affected = [each for each, at in last_hit.items() if at == now]
        for each in affected:
            reached[each] = reached[each]._replace(faults=(*reached[each].faults, classes[now]))

    LISTENERS.append(note)
    try:
        yield
    finally:
        LISTENERS.remove(note)
