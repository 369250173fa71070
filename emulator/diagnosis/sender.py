"""Sends probes from one client, and collects their steps from the machines."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING, Final, Self, TypeVar

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import check_node, machines_of
from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.causal_order import Offset, in_causal_order, unreceived
from podwire.emulator.diagnosis.core.choices import RETRANSMITTED_S
from podwire.emulator.diagnosis.core.exchanges import is_dropped, probed, with_directions
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Client, Purpose
    from podwire.emulator.diagnosis.core.exchanges import Probed
    from podwire.emulator.host.control.node_messages import PlannedProbe, Step
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

T = TypeVar("T")

# A larger cluster is traced on the machines that the probe is expected or seen to reach.
MAX_MACHINES_TRACED_FIRST: Final = 8
# Each further machine repeats the probes, so up to this many routers take part from the start.
MAX_ROUTERS_TRACED_FIRST: Final = 24
# For the same reason, a machine that a probe reaches brings in up to this many relays.
MAX_RELAYS_TRACED_AHEAD: Final = 64


class Sender:
    """The connections to the machines that record steps; use it with ``async with``."""

    def __init__(self, status: ClusterStatus, transport: Connector, client: Client) -> None:
        self.client = client
        self._machines = {each["name"]: each for each in machines_of(status)}
        self._topology = Topology.from_json(status.get("topology") or Topology().to_json())
        self.nics = frozenset(nic.name for m in self._topology.machines for nic in m.interfaces)
        self.routers = frozenset(each.name for each in self._topology.of_kind("router"))
        self._owners = {format_ip(ip): each.name for ip, each in self._topology.by_address.items()}
        # The real machine of each node, and what is known about the clocks of those machines.
        self._hosts = {name: each.get("machine", "") for name, each in self._machines.items()}
        self._offsets: dict[str, Offset] = {}
        self._transport, self._network = transport, status["network"]
        self._is_supervised = status["supervisor"] is not None
        self._stack = contextlib.AsyncExitStack()
        self.nodes: dict[str, NodeClient] = {}
        # Why some machines cannot take part, by their names.
        self.silent: dict[str, str] = {}

    async def __aenter__(self) -> Self:
        is_small = len(self._machines) - len(self.routers) <= MAX_MACHINES_TRACED_FIRST
        first = [*self._machines.keys() - self.routers] if is_small else [self.client.node]
        if len(self.routers) <= MAX_ROUTERS_TRACED_FIRST:
            first += self.routers
        try:
            await self.include(first)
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

    def of_client(self, client: Client) -> Self:
        """Return a sender that shares these connections; they must include the client's machine."""
        other = copy.copy(self)
        other.client = client
        return other

    async def include(self, names: Iterable[str]) -> bool:
        """Record steps on these machines too, given by name or address; True if one is new."""
        wanted = {each for name in names for each in (name, self._owners.get(name, name))}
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
            await check_node(machine, self._transport, is_supervised=self._is_supervised)
            if not machine["ready"]:
                raise PodwireError(f"{name} is not running; see '{suggest('status')}'")
            node = NodeClient(machine["control"], self._transport)
            self.nodes[name] = await self._stack.enter_async_context(node)
        except PodwireError as error:
            self.silent[name] = str(error)

    async def plan(self, address: str, port: int, udp: bool, question: str = "") -> PlannedProbe:
        """Prepare a probe from the client."""
        source = self.client.of_version(version_of(address)).ip or self.client.ip
        return await self.source.probe_plan(source, address, port, udp, question)

    async def send(
        self,
        purpose: Purpose,
        servers: Sequence[tuple[str, int]],
        timeout_s: float,
        *,
        udp: bool = False,
        question: str = "",
        are_alike: bool = False,
    ) -> list[Probed]:
        """Send a probe to each address and port, of which one can be repeated.

        Probes that ``are_alike`` share the steps of the first one, unless their results differ.
        """
        while True:
            plans = await asyncio.gather(*(self.plan(*each, udp, question) for each in servers))
            sending = lambda: self.source.probe_all(plans, timeout_s)  # noqa: B023, E731
            is_shared = are_alike and not udp
            traced = plans[:1] if is_shared else plans
            outcomes, steps = await self.record(traced, timeout_s, sending)
            if is_shared:
                times = [each.get("round_trip_s", 0.0) for each in outcomes]
                is_even = max(times) - min(times) < RETRANSMITTED_S
                # ICMP errors are rate-limited, so after one, a missing answer is no difference.
                has_icmp = any(step["header"]["protocol"] == "icmp" for step in steps[0])
                results = {(each["ok"], has_icmp or each["answered"]) for each in outcomes}
                has_paths = any(step.get("next_hops") for step in steps[0])
                if not is_even or len(results) > 1 or (has_paths and not outcomes[0]["ok"]):
                    are_alike = False
                    continue
                steps *= len(plans)
            found = [probed(purpose, *each) for each in zip(plans, outcomes, steps, strict=True)]
            if is_shared and has_paths:
                # The others may have taken other next hops.
                found[1:] = (e._replace(exchange=replace(e.exchange, steps=())) for e in found[1:])
            if not await self._widen(found):
                return found

    async def _widen(self, found: Sequence[Probed]) -> bool:
        """Include the machines on which steps may be missing; True if there are any."""
        known = set(self.nodes)
        if await self.include(step["next_hop"] for each in found for step in each.exchange.steps):
            await self._include_relays([name for name in self.nodes if name not in known])
            return True
        lost = [each.exchange.steps for each in found if each.exchange.result == "timeout"]
        vanished = [steps for steps in lost if not is_dropped(steps)]
        macs = {step["mac"] for steps in vanished for step in unreceived(steps, self.nics)}
        if not macs:
            return False
        nics = ((each.name, nic) for each in self._topology.machines for nic in each.interfaces)
        receivers = {name for name, nic in nics if format_mac(nic.mac) in macs}
        if await self.include(receivers):
            return True
        # Only a broadcast or a changed MAC address can have reached any machine.
        return len(receivers) < len(macs) and await self.include(self._machines)

    async def _include_relays(self, names: list[str]) -> None:
        """Include the relays that these machines use, and then the relays of those."""
        limit = len(self.nodes) + MAX_RELAYS_TRACED_AHEAD
        waiting = [name for name in names if name not in self.routers]
        while waiting and len(self.nodes) < limit:
            state = await self.nodes[waiting.pop(0)].inspect(brief=True)
            relays = sorted(set(state["detours"].values()) - self.nodes.keys())
            await self.include(relays[: limit - len(self.nodes)])
            waiting += (name for name in relays if name in self.nodes)

    async def record(
        self, plans: Sequence[PlannedProbe], timeout_s: float, send: Callable[[], Awaitable[T]]
    ) -> tuple[T, list[list[Step]]]:
        """Return the result of ``send``, and the steps of each probe, oldest first."""
        nodes = dict(self.nodes)
        try:
            await asyncio.gather(*(self._arm(name, plans, timeout_s) for name in nodes))
            result = await send()
        finally:
            parts = await asyncio.gather(
                *(each.trace_collect_all(plans) for each in nodes.values())
            )
        by_probe = zip(*parts, strict=True)
        return result, [self._in_order([*chain.from_iterable(each)]) for each in by_probe]

    async def _arm(self, name: str, plans: Sequence[PlannedProbe], timeout_s: float) -> None:
        clock, host = asyncio.get_running_loop().time, self._hosts[name]
        asked_at = clock()
        its_time = await self.nodes[name].trace_arm_all(plans, timeout_s)
        if host and its_time is not None:
            known = self._offsets.get(host, Offset())
            self._offsets[host] = known.narrowed(asked_at, its_time, clock())

    def _in_order(self, steps: Sequence[Step]) -> list[Step]:
        steps = [earlier_releases.completed_step(each, self._network) for each in steps]
        if self._offsets:
            ordered = in_causal_order(steps, self._hosts, self._offsets, self.nics)
        else:
            ordered = sorted(steps, key=lambda step: step["at"])
        return with_directions(ordered, self.routers) if self.routers else ordered
