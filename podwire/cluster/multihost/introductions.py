"""Introduces nodes and clients to each other where the pod network does not.

A network that ``discovers_nodes`` runs only on nodes with a kubelet, and has no map in etcd.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.supervisor.process_faults import RESPONSE_TIMEOUT_S
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.supervisor.daemon import Supervisor

RETRY_S: Final = 0.25


class Introductions:
    """Keeps this machine's processes informed, also those that were starting or hung."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        # The plan that all processes know, since the zygote has it.
        self._first_plan = supervisor.plan
        self._plan: ClusterPlan | None = None
        # The PID of each process that knows ``_plan``.
        self._informed: dict[str, int] = {}

    async def run(self) -> None:
        """Repeat ``send`` until cancelled, if the network needs it."""
        while self._first_plan.spec.network.discovers_nodes:
            await self.send()
            await asyncio.sleep(RETRY_S)

    async def send(self) -> None:
        """Inform the ready processes that do not know the current plan."""
        supervisor, plan = self._supervisor, self._supervisor.plan
        if plan is self._first_plan or not plan.spec.network.discovers_nodes:
            return
        if plan is not self._plan:
            self._plan, self._informed = plan, {}
        states = supervisor.components
        waiting = [
            node
            for node in filter(None, (*plan.nodes, supervisor.laptop))
            if (state := states[node.spec.name]).ready
            and not state.fault
            and self._informed.get(state.component) != state.pid
        ]
        if waiting:
            clients = [node for node in plan.remote if not node.spec.has_kubelet]
            nodes = [node for node in plan.all_nodes if node.spec.has_kubelet]
            await asyncio.gather(
                *(
                    self._inform(plan, each.spec.name, clients if each.spec.has_kubelet else nodes)
                    for each in waiting
                )
            )

    async def _inform(self, plan: ClusterPlan, name: str, others: Sequence[NodePlan]) -> None:
        informed, state = self._informed, self._supervisor.components.get(name)
        pid = 0 if state is None else state.pid
        with contextlib.suppress(PodwireError, OSError):
            if others:
                async with (
                    asyncio.timeout(RESPONSE_TIMEOUT_S),
                    NodeClient(plan.socket(name)) as client,
                ):
                    await client.know_nodes([node.address for node in others])
            informed[name] = pid
