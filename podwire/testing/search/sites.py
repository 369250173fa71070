"""Records the sites that a ``chaos()`` block reaches, and adds the faults of a guided run.

A site is a line of the code under test, which ``lines`` reports, or a label of
``podwire.sometimes``.  ``core/guide`` explains how the search uses them.

In virtual time, a fault at a line of the user's code begins before the kernel sends what that line
writes to a TCP connection.  So that a block can finish, its faults stop after three times its
length without faults plus 60 s.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.rng import seeded_rng
from podwire.emulator.net.sim.loop import RESOLUTION_S, SimLoop
from podwire.testing.instances.instance import current_pod, is_dead
from podwire.testing.labels import LISTENERS
from podwire.testing.search.core.guide import Hits
from podwire.testing.search.core.reactor import SENDER, Reactor, class_of
from podwire.testing.search.core.steps import SECOND

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Sequence

    from podwire.testing.search.core.generator import Targets
    from podwire.testing.search.core.reactor import CodeLocation, Guidance
    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.plan import ChaosPlan

# Of one run; further sites are ignored.
MAX_SITES: Final = 20_000
# A time this close to the next microsecond counts as that one.  Otherwise, a replay would inject a
# fault of that microsecond before the site instead of after it.
ROUNDING_S: Final = 2 * RESOLUTION_S
# A pod that runs this soon after another is probably handling its message.  That may need a name
# lookup and a new connection first.
PEER_WITHIN_US: Final = 10_000


@contextlib.contextmanager
def watching(
    plan: ChaosPlan,
    targets: Targets,
    kinds: Sequence[str],
    last_us: float,
    add: Callable[[Step], None],
    short_name: Callable[[str], str],
) -> Generator[None]:
    """Watch the block that has just begun, if the plan asks for it.

    The sites are recorded in ``plan.reached``.  In a guided run, ``add`` receives faults until
    ``last_us``.  ``short_name`` returns the name that a pod has in every run.
    """
    if plan.reached is None:
        yield
        return
    block = len(plan.measured_s) - 1
    watcher = _Watcher(plan.reached, block, add, short_name)
    if plan.guidance is not None and kinds:
        reactor = Reactor(
            uniform=seeded_rng(plan.guidance.seed, "reactor", str(block)).random,
            guidance=plan.guidance,
            targets=targets,
            kinds=kinds,
            length_s=plan.length_s(block) or 0,
            planned=plan.replayed_in(block),
        )
        watcher.react_with(reactor, plan.guidance, last_us=last_us)
    LISTENERS.append(watcher.on_site)
    try:
        yield
    finally:
        LISTENERS.remove(watcher.on_site)


class _Activity(NamedTuple):
    """The pod whose code ran at a time, or "" for the test."""

    pod: str
    at_us: int


class _Watcher:
    """Receives each site that the code under test reaches during one block."""

    def __init__(
        self,
        reached: dict[CodeLocation, Hits],
        block: int,
        add: Callable[[Step], None],
        short_name: Callable[[str], str],
    ) -> None:
        self._reached = reached
        self._block = block
        self._add = add
        self._short_name = short_name
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SimLoop)
        self._loop = loop
        self._began_at = loop.time()
        # In a guided run: what it knows, its reactor, and until which time that adds faults.
        self._guidance: Guidance | None = None
        self._reactor: Reactor | None = None
        self._last_us = 0.0
        # The current moment: its iteration, its sites with their pods, and the fault that it got.
        self._iteration = loop.iteration
        self._moment: dict[CodeLocation, str] = {}
        self._fault: Step | None = None
        # The pod that ran last, the other one that ran right before it, if any, and the new sites
        # that it has reached since then.
        self._latest = _Activity(pod="", at_us=0)
        self._sender = ""
        self._without_peer: list[CodeLocation] = []

    def react_with(self, reactor: Reactor, guidance: Guidance, *, last_us: float) -> None:
        """Add a reactor's faults, from the beginning that ``guidance`` has until ``last_us``."""
        self._reactor, self._guidance, self._last_us = reactor, guidance, last_us

    def on_site(self, site: CodeLocation) -> None:
        """Count a hit, and add the fault that the reactor chooses for it."""
        if self._iteration != self._loop.iteration:
            self._iteration, self._moment, self._fault = self._loop.iteration, {}, None
        # A loop that runs a line many times without waiting is one hit.
        if site in self._moment or is_dead():
            return
        if site not in self._reached and len(self._reached) >= MAX_SITES:
            return
        now_us = int((self._loop.time() - self._began_at + ROUNDING_S) * SECOND)
        pod = self._moment[site] = self._short_name(current_pod() or "")
        self._note_peer(_Activity(pod, now_us))
        self._count_hit(site, pod, now_us)

        # A fault counts for all sites of its moment: those that have run, and those that follow.
        if step := self._reaction(site, pod, now_us):
            self._add(step._replace(block=self._block))
            self._fault = step
            for other in self._moment:
                self._count_fault(other, step)
        elif self._fault is not None:
            self._count_fault(site, self._fault)

    def _count_hit(self, site: CodeLocation, pod: str, now_us: int) -> None:
        hits = self._reached.get(site)
        if hits is None:
            hits = Hits(first=(self._block, now_us), times=0, iteration=self._iteration)
            self._without_peer.append(site)
        is_served = hits.is_served or pod != ""
        self._reached[site] = hits._replace(times=hits.times + 1, is_served=is_served)

    def _note_peer(self, now: _Activity) -> None:
        """If another pod runs now, it is the peer of the sites that have just been reached."""
        latest, self._latest = self._latest, now
        is_recent = now.at_us - latest.at_us <= PEER_WITHIN_US
        if now.pod == latest.pod and is_recent:
            return
        if is_recent and now.pod:
            peer = SENDER if now.pod == self._sender else now.pod
            for site in self._without_peer:
                self._reached[site] = self._reached[site]._replace(peer=peer)
        self._sender = latest.pod if is_recent else ""
        self._without_peer = []

    def _peer_of(self, site: CodeLocation) -> str:
        """Return the pod that a site of the current moment talks to, or ""."""
        peer = "" if self._guidance is None else self._guidance.peers.get(site, "")
        return self._sender if peer == SENDER else peer

    def _reaction(self, site: CodeLocation, pod: str, now_us: int) -> Step | None:
        if self._reactor is None or self._guidance is None:
            return None
        if (self._block, now_us) < self._guidance.begins or now_us > self._last_us:
            return None
        had = self._reached[site].faults
        return self._reactor.reached(site, pod, now_us, had, self._peer_of(site))

    def _count_fault(self, site: CodeLocation, step: Step) -> None:
        fault_class = class_of(step, self._moment[site], self._peer_of(site))
        hits = self._reached[site]
        self._reached[site] = hits._replace(faults=(*hits.faults, fault_class))
