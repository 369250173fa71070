"""Cluster startup: the order of components, progress reports and failure detection.

Large clusters start nodes in batches, if their network allows it: each node becomes ready alone,
and discovers its peers after the startup barrier (``agents/node/startup_barrier.py``).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.names import SPANNING_ROLES
from podwire.cluster.supervisor.zygote import ACCEPTS_NODES
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.supervisor.component_state import ComponentState
    from podwire.cluster.supervisor.other_machines import OtherMachines

# A start fails if it gets no further for so long.
START_TIMEOUT_S: Final = 120.0
# How often a slow start is reported again, and how long a node gets to report what it lacks.
REPORT_S: Final = 2.0
RESPONSE_TIMEOUT_S: Final = 1.0
# Components that an error names.
MAX_NAMED: Final = 5
# Nodes that start at a time.  More would only wait longer for the CPUs, and choose the same
# subnets more often.
AT_ONCE: Final = 16
# Nodes that read the others at a time: the more of them connect together, the fewer times each of
# their neighbours wakes.  etcd holds an answer for each.
NOTIFY_CONCURRENCY: Final = 64
# The same for each CPU, on one of many machines.  These may share a host, and a node that waits
# 10 s for a CPU loses its lease in etcd.
NOTIFY_CONCURRENCY_PER_CPU: Final = 4
# A machine holds its barrier for other starting machines as long as its own nodes took, up to this.
MAX_WAIT_FOR_MACHINES_S: Final = 60.0
# Then nodes start anyway: in a resumed cluster, the control plane may need a webhook in a pod.
MAX_WAIT_FOR_REAL_SERVERS_S: Final = 40.0


class Step(NamedTuple):
    """How many nodes are ready; ``waiting`` describes what is not."""

    ready: int
    nodes: int
    waiting: str


def has_barrier(plan: ClusterPlan) -> bool:
    """Return whether the nodes wait at the startup barrier before they discover their peers."""
    waits_for_others = any(node.spec.joins_last for node in plan.nodes)
    return len(plan.nodes) > AT_ONCE and plan.spec.network.can_gather and not waits_for_others


class Start:
    """The start of one cluster, which its supervisor runs."""

    def __init__(
        self,
        plan: ClusterPlan,
        components: Mapping[str, ComponentState],
        on_step: Callable[[Step], None],
        credentials: Callable[[], Awaitable[None]] | None,
        *,
        spawn: Callable[[ComponentState], None],
        until: Callable[[Callable[[], bool]], Awaitable[bool]],
        wake: Callable[[], None],
    ) -> None:
        """``until`` waits for a condition, and looks at it when a component changes or at ``wake``.

        It returns False if the cluster stops first.
        """
        self._plan = plan
        self._components = components
        self._planned = dict(components)
        self._on_step = on_step
        self._credentials = credentials
        self._spawn, self._until, self._wake = spawn, until, wake
        # The timeout of the start; None unless ``run`` is in progress.
        self._limit: asyncio.Timeout | None = None
        # The steps that have prolonged the timeout, and the latest step of each component.
        self._steps: set[str] = set()
        self._last_steps: dict[str, str] = {}
        self._is_joining = False
        self._is_converging = False
        # Nodes that are forked now wait at the startup barrier.
        self.is_at_barrier = has_barrier(plan)

    async def run(self, machines: OtherMachines | None = None) -> None:
        """Return when all components are ready, or the cluster stops; PodwireError if it stalls."""
        reporting = asyncio.create_task(self._keep_reporting(), name="start.progress")
        try:
            async with asyncio.timeout(START_TIMEOUT_S) as self._limit:
                await self._start_all(machines)
        except TimeoutError:
            raise PodwireError(self._stalled()) from None
        finally:
            self._limit = None
            reporting.cancel()

    def includes(self, state: ComponentState) -> bool:
        """True while the cluster starts, for a component that the zygote's plan has."""
        return self._limit is not None and self._planned.get(state.component) is state

    def got_further(self, step: str) -> None:
        """Report progress; a step prolongs the start only once, so a crash loop still times out."""
        if self._limit is not None and not self._limit.expired():
            self._prolong(step)
            self._report()

    def component_advanced(self, component: str, step: str) -> None:
        """Prolong the start for a step of a component that is not ready yet."""
        self._last_steps[component] = step
        self._prolong(f"{component}: {step}")

    def _prolong(self, step: str) -> None:
        """Restart the timeout, but only once for each step."""
        if self._limit is not None and not self._limit.expired() and step not in self._steps:
            self._steps.add(step)
            self._limit.reschedule(asyncio.get_running_loop().time() + START_TIMEOUT_S)

    async def _start_all(self, machines: OtherMachines | None) -> None:
        # etcd first: all others need it immediately, and it is ready in milliseconds.
        etcd = [state for name, state in self._components.items() if name == "etcd"]
        for state in etcd:
            self._spawn(state)
        if self._credentials is not None:
            await self._credentials()
        if not await self._until_ready(etcd):
            return
        begun = [self._planned[name] for name in self._plan.roles if name != "etcd"]
        for state in begun:
            self._spawn(state)
        if self._plan.spec.kubernetes and not await self._until_nodes_are_accepted():
            return
        if machines is not None and not await self._until_joined(machines):
            return
        clock = asyncio.get_running_loop().time
        began_at = clock()
        # Routers first: a node whose first BGP connection fails waits seconds before the next.
        routers = {router.name for router in self._plan.spec.routers}
        names = [name for name in self._planned if name not in self._plan.roles]
        for name in sorted(names, key=lambda name: name not in routers):
            state = self._planned[name]
            if self.is_at_barrier and not await self._until_ready(begun, but=AT_ONCE):
                return
            state.waits_at_barrier = self.is_at_barrier
            self._spawn(state)
            begun.append(state)
        if await self._until_ready(begun) and self.is_at_barrier:
            if machines is not None and not await self._until_all_gather(
                machines, min(clock() - began_at, MAX_WAIT_FOR_MACHINES_S)
            ):
                return
            self.is_at_barrier = False
            await self._introduce()
            await self._until_ready(begun)
        if self._plan.topology.is_routed:
            from podwire.cluster.supervisor.convergence import until_converged

            self._is_converging = True
            await self.until_done(until_converged(self._plan.topology, self._control))

    async def _until_nodes_are_accepted(self) -> bool:
        """Wait for the real control plane; meanwhile, nodes would only lengthen their backoff."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_WAIT_FOR_REAL_SERVERS_S):
                if any(node.spec.joins_last for node in self._plan.nodes):
                    # Such a node waits only briefly for the controllers to place the DNS pods.
                    return await self._until_ready([self._planned["controlplane"]])
                return await self._until(lambda: f"controlplane: {ACCEPTS_NODES}" in self._steps)
        return True

    async def _until_joined(self, machines: OtherMachines) -> bool:
        """Wait until nodes can reach the servers and the other machines."""
        if not await self._until_ready([self._planned[name] for name in SPANNING_ROLES]):
            return False
        self._is_joining = True
        if not await self.until_done(machines.until_joined()):
            return False
        self._is_joining = False
        self.got_further("joined")
        return True

    async def _until_all_gather(self, machines: OtherMachines, limit_s: float) -> bool:
        """Wait for machines that start now, so that this one's nodes read all of theirs once."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                return await self.until_done(machines.until_nodes_started())
        return True

    async def until_done(self, job: Awaitable[None]) -> bool:
        """Wait for a step of the start; return False if the cluster stops first."""
        task = asyncio.ensure_future(job)
        task.add_done_callback(lambda _: self._wake())
        try:
            if not await self._until(task.done):
                return False
        finally:
            task.cancel()
        task.result()
        return True

    async def _until_ready(self, states: Sequence[ComponentState], but: int = 0) -> bool:
        """Wait until at most ``but`` components are not ready; False if the cluster stops."""
        return await self._until(
            lambda: sum(not (state.ready or state.is_leaving) for state in states) <= but
        )

    async def _introduce(self) -> None:
        """Release the startup barrier on each node; returns when they have their routes."""
        # Nodes can connect only when both ends have been notified.
        connecting = await self._call_all(self._alone(), NodeClient.all_are_there)
        await self._call_all(connecting, NodeClient.until_connected)

    async def _call_all(
        self, names: Sequence[str], method: Callable[[NodeClient], Awaitable[bool | None]]
    ) -> list[str]:
        """Call a method of many nodes, a few at a time; return those that are not done yet."""
        waiting, unanswered, not_done = iter(names), set(names), list[str]()

        async def call() -> None:
            for name in waiting:
                answer = None
                # One that has crashed reads the others when it starts again.
                with contextlib.suppress(PodwireError, OSError):
                    async with self._control(name) as node:
                        answer = await method(node)
                if answer:
                    not_done.append(name)
                elif name in self._components:
                    self._components[name].waits_at_barrier = False
                unanswered.remove(name)
                self.got_further(f"{method.__name__} of {name}")
                self._wake()

        callers = NOTIFY_CONCURRENCY
        if self._plan.member is not None:
            callers = min(callers, NOTIFY_CONCURRENCY_PER_CPU * (os.cpu_count() or 1))
        tasks = [asyncio.create_task(call(), name="start.introduce") for _ in range(callers)]
        try:
            return not_done if await self._until(lambda: not unanswered) else []
        finally:
            for task in tasks:
                task.cancel()

    def _control(self, component: str) -> NodeClient:
        return NodeClient(self._plan.socket(component))

    def _pending(self) -> list[str]:
        """The components that are not ready, servers first."""
        if self._is_joining and not self._plan.runs_servers:
            return ["the first machine"]
        return [name for name, state in self._components.items() if not state.ready]

    def _alone(self) -> list[str]:
        """Return the nodes that still wait at the startup barrier."""
        return [name for name, state in self._components.items() if state.waits_at_barrier]

    def _report(self, lacks: Sequence[str] = ()) -> None:
        """``lacks`` are the daemons that the first late component waits for."""
        pending, nodes = self._pending(), {node.name for node in self._plan.spec.nodes}
        ready = len(nodes.difference(pending))
        if lacks:
            pending[0] += f" ({', '.join(lacks)})"
        if not pending and (alone := self._alone()):
            pending = [f"the routes of {len(alone)} nodes"]
        if not pending and self._is_converging:
            pending = ["the routers' BGP sessions"]
        self._on_step(Step(ready, len(nodes), abridged(pending, 1)))

    async def _keep_reporting(self) -> None:
        while True:
            await asyncio.sleep(REPORT_S)
            first = self._pending()[:1]
            lacks: Sequence[str] = ()
            for name in first:
                # Servers have no control socket, and a node that has just begun has none yet.
                with contextlib.suppress(PodwireError, OSError):
                    async with asyncio.timeout(RESPONSE_TIMEOUT_S), self._control(name) as node:
                        lacks = (await node.status())["waiting_for"]
                        self._prolong(f"{name} waits for {len(lacks)} daemons")
            self._report(lacks if first == self._pending()[:1] else ())

    def _stalled(self) -> str:
        """Name the components that are not ready, and how far the first of them has come."""
        pending = self._pending() or self._alone()
        lines = ""
        with contextlib.suppress(OSError):
            lines = self._plan.log(pending[0]).read_text(errors="replace").strip()
        last = f"; last log line of {pending[0]}: {lines.splitlines()[-1]}" if lines else ""
        if pending and (step := self._last_steps.get(pending[0])):
            last = f"; last step of {pending[0]}: {step}{last}"
        return f"not ready within {START_TIMEOUT_S:.0f} s: {abridged(pending, MAX_NAMED)}{last}"
