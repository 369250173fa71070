"""Sends probes from one client, and collects their steps from the machines.

A machine records the steps of a probe only if it has been *armed* with that probe beforehand.  In a
small cluster all machines are armed.  In a large one, ``Sender`` begins with the client's machine
and the routers.  If the steps show that a probe went to a machine that was not armed, that machine
is included and the probes are sent again.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, Self

from podwire.cluster.client.status import check_node, machines_of
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.packets.causal_order import Offset, in_causal_order, unreceived
from podwire.diagnosis.core.packets.exchanges import is_dropped, probed, with_directions
from podwire.diagnosis.core.probes.choices import RETRANSMITTED_S
from podwire.diagnosis.samples import SampleMarker
from podwire.emulator.base.commands import advise, suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor_messages import describe_outage, outages_of
from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.diagnosis.core.model.attempt import Client, Purpose
    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.emulator.host.control.node_messages import PlannedProbe, ProbeOutcome, Step
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector


# A larger cluster is traced on the machines that the probe is expected or seen to reach.
MAX_MACHINES_TRACED_FIRST: Final = 8
# Each further machine repeats the probes, so up to this many routers take part from the start.
MAX_ROUTERS_TRACED_FIRST: Final = 24
# For the same reason, a machine that a probe reaches brings in up to this many relays.
MAX_RELAYS_TRACED_AHEAD: Final = 64


class Sender:
    """The connections to the machines that record steps; use it with ``async with``.

    ``--show packets`` omits its probes; with ``shows_first``, it shows the first connection.
    """

    def __init__(
        self,
        status: ClusterStatus,
        transport: Connector,
        client: Client,
        *,
        shows_first: bool = False,
    ) -> None:
        self.client = client
        self.marker = SampleMarker(status, transport)
        self._shows_next = shows_first
        self._machines = {machine["name"]: machine for machine in machines_of(status)}
        topology = Topology.from_json(status["topology"])
        self._topology = topology
        self.nics = _nic_names(topology)
        self.routers = frozenset(router.name for router in topology.of_kind("router"))
        self._owners = {format_ip(ip): machine.name for ip, machine in topology.by_address.items()}
        # The host of each machine, and the estimated offset of each host's clock.
        self._hosts = {name: node.get("machine", "") for name, node in self._machines.items()}
        self._offsets: dict[str, Offset] = {}
        self._transport = transport
        self._is_supervised = status["supervisor"] is not None
        self._stack = contextlib.AsyncExitStack()
        self.nodes: dict[str, NodeClient] = {}
        # Why some machines cannot take part, by their names.
        self.silent: dict[str, str] = {}
        self._outages = outages_of(status)

    async def __aenter__(self) -> Self:
        if outage := self._outages.get(self.client.node):
            raise PodwireError(describe_outage(self.client.node, outage))
        first = [self.client.node]
        if len(self._machines) - len(self.routers) <= MAX_MACHINES_TRACED_FIRST:
            first = list(self._machines.keys() - self.routers)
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
        other._shows_next = False
        return other

    async def include(self, names: Iterable[str]) -> bool:
        """Record steps on these machines too, given by name or address; True if one is new."""
        wanted: set[str] = set()
        for name in names:
            wanted.update((name, self._owners.get(name, name)))
        new = []
        for name, machine in self._machines.items():
            is_tried = name in self.nodes or name in self.silent
            if not is_tried and (name in wanted or machine["ip"] in wanted):
                new.append(name)
        await asyncio.gather(*map(self._connect, new))
        return bool(new)

    async def _connect(self, name: str) -> None:
        machine = self._machines[name]
        try:
            if outage := self._outages.get(name):
                raise PodwireError(describe_outage(name, outage))
            await check_node(machine, self._transport, is_supervised=self._is_supervised)
            if not machine["ready"]:
                raise PodwireError(
                    f"{name} is not running; see "
                    + advise(f"'{suggest('status')}'", in_browser="the map")
                )
            node = NodeClient(machine["control"], self._transport)
            self.nodes[name] = await self._stack.enter_async_context(node)
        except PodwireError as error:
            self.silent[name] = str(error)

    async def plan(self, address: str, port: int) -> PlannedProbe:
        """Prepare a sample of a TCP connection from the client."""
        plan = await self._plan(address, port, udp=False, question="")
        await self.marker.mark([plan])
        return plan

    async def _plan(self, address: str, port: int, udp: bool, question: str) -> PlannedProbe:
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
        """Send a probe to each address and port; ``servers`` may list one several times.

        Of TCP and ICMP probes that ``are_alike``, only the first is recorded, which is cheaper.  If
        their results differ after all, they are sent again and each is recorded.
        """
        shares_steps = are_alike and not udp
        while True:
            planning = [self._plan(address, port, udp, question) for address, port in servers]
            plans = await asyncio.gather(*planning)
            if self._shows_next and purpose == "connect":
                self._shows_next = False
                await self.marker.mark(plans[1:])
            else:
                await self.marker.mark(plans)
            recorded = plans[:1] if shares_steps else plans
            send_all = partial(self.source.probe_all, plans, timeout_s)
            outcomes, steps = await self.record(recorded, timeout_s, send_all)
            if not shares_steps:
                results = zip(plans, outcomes, steps, strict=True)
                probes = [probed(purpose, *result) for result in results]
            elif _are_alike(outcomes, steps[0]):
                probes = _with_shared_steps(purpose, plans, outcomes, steps[0])
            else:
                shares_steps = False
                continue
            if not await self._include_missing(probes):
                return probes

    async def _include_missing(self, probes: Sequence[Probed]) -> bool:
        """Include the machines on which steps may be missing; True if there are any."""
        known = set(self.nodes)
        next_hops: set[str] = set()
        for probe in probes:
            next_hops.update(step["next_hop"] for step in probe.exchange.steps)
        if await self.include(next_hops):
            await self._include_relays([name for name in self.nodes if name not in known])
            return True
        macs = self._macs_of_vanished(probes)
        if not macs:
            return False
        receivers = self._machines_with(macs)
        if await self.include(receivers):
            return True
        # Only a broadcast or a changed MAC address can have reached any machine.
        return len(receivers) < len(macs) and await self.include(self._machines)

    def _macs_of_vanished(self, probes: Sequence[Probed]) -> set[str]:
        """Return the destination MAC addresses of the probes that were lost without a drop."""
        macs: set[str] = set()
        for probe in probes:
            steps = probe.exchange.steps
            if probe.exchange.result == "timeout" and not is_dropped(steps):
                macs.update(step["mac"] for step in unreceived(steps, self.nics))
        return macs

    def _machines_with(self, macs: set[str]) -> set[str]:
        """Return the machines that have one of these MAC addresses in the topology."""
        names = set()
        for machine in self._topology.machines:
            for nic in machine.interfaces:
                if format_mac(nic.mac) in macs:
                    names.add(machine.name)
        return names

    async def _include_relays(self, names: list[str]) -> None:
        """Include the relays that these machines use, and then the relays of those."""
        limit = len(self.nodes) + MAX_RELAYS_TRACED_AHEAD
        waiting = [name for name in names if name not in self.routers]
        while waiting and len(self.nodes) < limit:
            state = await self.nodes[waiting.pop(0)].inspect(brief=True)
            relays = sorted(set(state["detours"].values()) - self.nodes.keys())
            await self.include(relays[: limit - len(self.nodes)])
            waiting += (name for name in relays if name in self.nodes)

    async def record[T](
        self, plans: Sequence[PlannedProbe], timeout_s: float, send: Callable[[], Awaitable[T]]
    ) -> tuple[T, list[list[Step]]]:
        """Call ``send``, and return its result and the steps of each probe, oldest first."""
        nodes = dict(self.nodes)
        try:
            await asyncio.gather(*(self._arm(name, plans, timeout_s) for name in nodes))
            result = await send()
        finally:
            # Collecting also disarms a node.
            by_node = await asyncio.gather(
                *(node.trace_collect_all(plans) for node in nodes.values())
            )
        steps = []
        for parts_of_probe in zip(*by_node, strict=True):
            steps.append(self._in_order(chain.from_iterable(parts_of_probe)))
        return result, steps

    async def _arm(self, name: str, plans: Sequence[PlannedProbe], timeout_s: float) -> None:
        """Make a machine record these probes, and use the call to estimate its clock's offset."""
        clock, host = asyncio.get_running_loop().time, self._hosts[name]
        sent_at = clock()
        remote_time = await self.nodes[name].trace_arm_all(plans, timeout_s)
        if host:
            known = self._offsets.get(host, Offset())
            self._offsets[host] = known.narrowed(sent_at, remote_time, clock())

    def _in_order(self, recorded: Iterable[Step]) -> list[Step]:
        """Merge the steps that several machines recorded for one probe, oldest first."""
        steps = list(recorded)
        if self._offsets:
            steps = in_causal_order(steps, self._hosts, self._offsets, self.nics)
        else:
            steps.sort(key=lambda step: step["at"])
        if self.routers:
            return with_directions(steps, self.routers)
        return steps


def _nic_names(topology: Topology) -> frozenset[str]:
    names: set[str] = set()
    for machine in topology.machines:
        names.update(nic.name for nic in machine.interfaces)
    return frozenset(names)


def _has_several_paths(steps: Sequence[Step]) -> bool:
    """Return whether a probe took a route with several next hops."""
    return any(step["next_hops"] for step in steps)


def _are_alike(outcomes: Sequence[ProbeOutcome], first_steps: Sequence[Step]) -> bool:
    """Return whether the steps of the first probe can represent those of all."""
    times = [outcome["round_trip_s"] or 0.0 for outcome in outcomes]
    if max(times) - min(times) >= RETRANSMITTED_S:
        return False
    # ICMP errors are rate-limited, so after one, a missing answer is no difference.
    has_icmp = any(step["header"]["protocol"] == "icmp" for step in first_steps)
    results = {(outcome["ok"], has_icmp or outcome["answered"]) for outcome in outcomes}
    if len(results) > 1:
        return False
    # Probes on different paths can fail for different reasons.
    return outcomes[0]["ok"] or not _has_several_paths(first_steps)


def _with_shared_steps(
    purpose: Purpose,
    plans: Sequence[PlannedProbe],
    outcomes: Sequence[ProbeOutcome],
    first_steps: Sequence[Step],
) -> list[Probed]:
    """Describe probes with the steps of the first one."""
    probes = []
    for plan, outcome in zip(plans, outcomes, strict=True):
        probes.append(probed(purpose, plan, outcome, first_steps))
    if not _has_several_paths(first_steps):
        return probes
    # The others reached the same endpoint, but may have taken other next hops.
    others = [probe._replace(exchange=replace(probe.exchange, steps=())) for probe in probes[1:]]
    return [probes[0], *others]
