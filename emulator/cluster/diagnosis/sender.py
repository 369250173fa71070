"""Sends probes from one client, and collects their steps from the machines."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, Self, TypeVar

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import check_node, machines_of
from podwire.emulator.cluster.diagnosis.core.exchanges import RETRANSMITTED_S, probed
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.emulator.cluster.diagnosis.core.attempt import Client, Purpose
    from podwire.emulator.cluster.diagnosis.core.exchanges import Probed
    from podwire.emulator.host.control.node_messages import PlannedProbe, Step
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

T = TypeVar("T")

# A larger cluster is traced on the expected machines, and on all if a probe is lost.
MAX_MACHINES_TRACED_FIRST: Final = 8


class Sender:
    """The connections to the machines that record steps; use it with ``async with``."""

    def __init__(self, status: ClusterStatus, transport: Connector, client: Client) -> None:
        self.client = client
        self._machines = {each["name"]: each for each in machines_of(status)}
        self._transport = transport
        self._stack = contextlib.AsyncExitStack()
        self.nodes: dict[str, NodeClient] = {}
        # Why some machines cannot take part, by their names.
        self.silent: dict[str, str] = {}

    async def __aenter__(self) -> Self:
        is_small = len(self._machines) <= MAX_MACHINES_TRACED_FIRST
        try:
            await self.include(self._machines if is_small else [self.client.node])
            if self.client.node not in self.nodes:
                unknown = f"{self.client.node} is not a machine of this cluster"
                raise PodwireError(self.silent.get(self.client.node, unknown))
        except BaseException:
            await self._stack.aclose()
            raise
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._stack.aclose()

    @property
    def source(self) -> NodeClient:
        """The client's machine."""
        return self.nodes[self.client.node]

    async def include(self, names: Iterable[str]) -> bool:
        """Record steps on these machines too, given by name or address; True if one is new."""
        wanted = {*names}
        new = [
            name
            for name, machine in self._machines.items()
            if wanted & {name, machine["ip"]} and name not in self.nodes and name not in self.silent
        ]
        await asyncio.gather(*(self._connect(name) for name in new))
        return bool(new)

    async def _connect(self, name: str) -> None:
        machine = self._machines[name]
        try:
            await check_node(machine, self._transport)
            if not machine["ready"]:
                raise PodwireError(f"{name} is not running; see 'podwire status'")
            node = NodeClient(machine["control"], self._transport)
            self.nodes[name] = await self._stack.enter_async_context(node)
        except PodwireError as error:
            self.silent[name] = str(error)

    async def plan(self, address: str, port: int, udp: bool, question: str = "") -> PlannedProbe:
        """Prepare a probe from the client."""
        return await self.source.probe_plan(self.client.ip, address, port, udp, question)

    async def send(
        self,
        purpose: Purpose,
        addresses: Sequence[str],
        port: int,
        timeout_s: float,
        *,
        udp: bool = False,
        question: str = "",
        are_alike: bool = False,
    ) -> list[Probed]:
        """Send a probe to each of the addresses, in which one can be repeated.

        Probes that ``are_alike`` share the steps of the first one, unless their results differ.
        """
        while True:
            plans = await asyncio.gather(*(self.plan(ip, port, udp, question) for ip in addresses))
            sending = lambda: self.source.probe_all(plans, timeout_s)  # noqa: B023, E731
            is_shared = are_alike and not udp
            traced = plans[:1] if is_shared else plans
            outcomes, steps = await self.record(traced, timeout_s, sending)
            if is_shared:
                times = [each.get("round_trip_s", 0.0) for each in outcomes]
                is_even = max(times) - min(times) < RETRANSMITTED_S
                if not is_even or len({each["ok"] for each in outcomes}) > 1:
                    are_alike = False
                    continue
                steps *= len(plans)
            found = [probed(purpose, *each) for each in zip(plans, outcomes, steps, strict=True)]
            if not await self._widen(found):
                return found

    async def _widen(self, found: Sequence[Probed]) -> bool:
        """Include the machines on which steps may be missing; True if there are any."""
        if await self.include(step["next_hop"] for each in found for step in each.exchange.steps):
            return True
        is_lost = any(each.exchange.result == "timeout" for each in found)
        return is_lost and await self.include(self._machines)

    async def record(
        self, plans: Sequence[PlannedProbe], timeout_s: float, send: Callable[[], Awaitable[T]]
    ) -> tuple[T, list[list[Step]]]:
        """Return the result of ``send``, and the steps of each probe, oldest first."""
        nodes = list(self.nodes.values())
        try:
            await asyncio.gather(*(node.trace_arm_all(plans, timeout_s) for node in nodes))
            result = await send()
        finally:
            parts = await asyncio.gather(*(node.trace_collect_all(plans) for node in nodes))
        return result, [
            sorted((step for part in each for step in part), key=lambda step: step["at"])
            for each in zip(*parts, strict=True)
        ]
