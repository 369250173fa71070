"""Merges the protocol events of a cluster's nodes into the stream of one viewer.

The page's Protocol view draws the nodes on a *ring*, with the messages between them.  The stream
subscribes to each node on the ring, and adds what the nodes cannot report themselves: injected
faults, and that a node is down.  Five times a second, it sends a line with the pending events.  The
first line also describes the protocol, and a line lists the ring's nodes whenever they change.

If the nodes speak BGP, the routers that do so count as nodes here, and the page draws rows instead
of a ring.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

import yaml

from podwire.agents import networks
from podwire.diagnosis.gather import why_down
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.watched_process import is_suspended
from podwire.emulator.net.faults import HANG, SLOW, LinkFault, ProcessFault
from podwire.emulator.net.topology import ActiveFault, Machine, Topology
from podwire.map.core.lateness import Delay, Lateness, waiting_text
from podwire.map.core.protocol_tiers import rows_of

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Sequence

    from podwire.emulator.host.control.node_state import ProtocolEvent
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import Fault
    from podwire.map.core.actions import Json

# More nodes are not legible on a ring; the others are not asked for events.
MAX_NODES: Final = 32
# Of these places, routers take at most this many from the nodes.
MAX_ROUTERS: Final = 16
# A full ring's snapshots fit.  A viewer that falls further behind gets new ones instead of events.
MAX_PENDING: Final = 4096
INTERVAL_S: Final = 0.2
# The status is read less often in proportion beyond this number of nodes.
STATUS_NODES: Final = 50
# Nodes report five times a second.
SILENT_S: Final = 3.0
# A topology is set up with many faults.  An event describes this many, and counts the others.
MAX_DESCRIBED_FAULTS: Final = 3


class ProtocolStream:
    """One viewer's subscriptions; they exist only while ``lines`` is being read."""

    def __init__(
        self,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector,
        clock: Callable[[], float],
    ) -> None:
        self._status = status
        self._transport = transport
        self._clock = clock
        # The events for the next line.
        self._pending: list[ProtocolEvent] = []
        self._nodes: dict[str, ComponentStatus] = {}
        # The names of those that are routers, and the topology's JSON if there are any.
        self._routers: list[str] = []
        self._topology: Json = {}
        # The task that subscribes to each node on the ring.
        self._ring: dict[str, asyncio.Task[None]] = {}
        # As they were last reported: the state and the text of each node that gives no events, and
        # the injected faults.
        self._absent: dict[str, tuple[str, str]] = {}
        self._faults: list[Fault] | None = None
        # The loop's time of each open subscription's start or last batch.
        self._heard_at: dict[str, float] = {}
        # The nodes that have sent any batch.
        self._responded: set[str] = set()
        self._lateness = Lateness()

    async def lines(self, wanted: Collection[str] = ()) -> AsyncGenerator[Json]:
        """Yield the stream's lines; the ``wanted`` nodes are the first to get places on the ring.

        Raises UsageError if the pod network has no protocol view, or a wanted node does not exist.
        """
        status = await self._status()
        line: Json = {"protocol": _describe_protocol(status)}
        if unknown := set(wanted).difference(_participants(status)):
            raise UsageError(f"protocol: the cluster has no node {min(unknown)!r}")
        self._update(status, wanted, self._clock())
        polling = asyncio.create_task(self._poll(wanted), name="map.protocol")
        sent_ring = None
        try:
            while not polling.done():
                self._report_late_nodes()
                ring = self._describe_ring()
                if ring != sent_ring:
                    line |= ring | self._describe_tiers()
                    sent_ring = ring
                events = sorted(self._pending, key=lambda event: event["t"])
                self._pending = []
                yield {**line, "now": self._clock(), "events": events}
                line = {}
                await asyncio.sleep(INTERVAL_S)
            polling.result()  # raises the error that has ended it
        finally:
            tasks = [polling, *self._ring.values()]
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    def _describe_ring(self) -> Json:
        names = [name for name in self._nodes if name in self._ring]
        return {"nodes": names, "omitted": len(self._nodes) - len(names)}

    def _describe_tiers(self) -> Json:
        if not self._routers:
            return {}
        return {"tiers": rows_of(Topology.from_json(self._topology), shown=self._ring)}

    async def _poll(self, wanted: Collection[str]) -> None:
        while True:
            # A fault is dated back to the last reading, so that it precedes its effects.
            read_at = self._clock()
            await asyncio.sleep(INTERVAL_S * max(1, len(self._nodes) / STATUS_NODES))
            if len(self._pending) < MAX_PENDING:
                self._update(await self._status(), wanted, read_at)

    def _update(self, status: ClusterStatus, wanted: Collection[str], at: float) -> None:
        """Follow a new status: update the ring, and report changed faults with the time ``at``."""
        self._nodes = _participants(status)
        self._routers = [router["name"] for router in _bgp_routers(status)]
        self._topology = status["topology"]
        faults = [ActiveFault.from_json(active).fault for active in status["topology"]["faults"]]
        self._drop_removed_nodes()
        self._fill_ring(wanted, faults)
        faults = self._not_shown_by_nodes(faults, status["network"])
        if faults != self._faults:
            self._pending.append(_faults_event(self._faults, faults, at))
            self._faults = faults

    def _drop_removed_nodes(self) -> None:
        for name in self._ring.keys() - self._nodes.keys():
            self._ring.pop(name).cancel()
            self._absent.pop(name, None)
            self._responded.discard(name)
            text = f"{name} was removed from the cluster"
            self._pending.append({"t": self._clock(), "kind": "note", "text": text})

    def _fill_ring(self, wanted: Collection[str], faults: Sequence[Fault]) -> None:
        """Subscribe to the nodes that have a place on the ring, and to no others."""
        down = {name for name, node in self._nodes.items() if why_down(node)}
        chosen = self._choose_nodes(wanted, down, faults)
        if displaced := self._ring.keys() - chosen:
            self._pending = [each for each in self._pending if each.get("node") not in displaced]
            for name in displaced:
                self._absent.pop(name, None)
                self._responded.discard(name)
            # Each subscription leaves out the events about the nodes that had no place.
            outdated = set(self._ring)
        else:
            # These would keep waiting; a new one reports why the node is down.
            outdated = self._ring.keys() & down & self._heard_at.keys()
        for name in outdated:
            self._ring.pop(name).cancel()
        for name in chosen:
            if name not in self._ring:
                self._ring[name] = asyncio.create_task(self._follow(name), name="map.protocol.node")

    def _choose_nodes(
        self, wanted: Collection[str], down: set[str], faults: Sequence[Fault]
    ) -> list[str]:
        """Return the ring's nodes: wanted ones, failed ones, the ends of faulty links, and others.

        A node keeps its place until one of an earlier kind needs it.
        """
        failed = down | {name for name, (state, _) in self._absent.items() if state != "waiting"}
        for fault in faults:
            if isinstance(fault, ProcessFault):
                failed.add(fault.machine)
        link_ends = {target.name for fault in _between_machines(faults) for target in fault.targets}
        priorities = wanted, failed, link_ends, self._routers[:MAX_ROUTERS], self._ring

        def rank(name: str) -> list[bool]:
            return [name not in names for names in priorities]

        return sorted(self._nodes, key=rank)[:MAX_NODES]

    def _not_shown_by_nodes(self, faults: Sequence[Fault], network: str) -> list[Fault]:
        """Leave out what stops a node on the ring or its daemon, which the node's status shows."""
        daemon = networks.find(network).units[0]
        places_on_ring = set()
        for name in self._ring:
            places_on_ring |= {name, f"{name}/{'bird' if name in self._routers else daemon}"}
        remaining = []
        for fault in faults:
            if (
                isinstance(fault, ProcessFault)
                and fault.kind != SLOW
                and fault.place in places_on_ring
            ):
                continue
            remaining.append(fault)
        return remaining

    async def _follow(self, name: str) -> None:
        """Subscribe to a node repeatedly, and report why it gives no events."""
        while True:
            node = self._nodes[name]
            try:
                if reason := why_down(node):
                    is_frozen = "outage" in node and node["outage"]["state"] == "frozen"
                    state = "hung" if is_frozen or node.get("fault") == HANG else "down"
                    self._report_absence(name, state, reason)
                elif len(self._pending) < MAX_PENDING:
                    self._heard_at[name] = asyncio.get_running_loop().time()
                    try:
                        await self._subscribe(name, node)
                    finally:
                        self._heard_at.pop(name, None)
            except (PodwireError, OSError) as error:
                state = "hung" if isinstance(error, TimeoutError) else "down"
                self._report_absence(name, state, f"{name} does not respond")
            await asyncio.sleep(INTERVAL_S)

    async def _subscribe(self, name: str, node: ComponentStatus) -> None:
        """Collect a node's events until its stream ends, or too many are pending."""
        # A node on another machine gets this one's time, because their clocks may differ.
        now = self._clock() if node.get("remote_pid") else 0.0
        is_first = True
        not_on_ring = [other for other in self._nodes if other not in self._ring]
        async with (
            NodeClient(node["control"], self._transport) as client,
            contextlib.aclosing(client.protocol(now, not_on_ring)) as batches,
        ):
            while len(self._pending) < MAX_PENDING:
                batch = await anext(batches, None)
                # After an absence, only a new subscription reports the node's status again.
                if batch is None or (name in self._absent and not is_first):
                    return
                is_first = False
                self._heard_at[name] = asyncio.get_running_loop().time()
                self._responded.add(name)
                self._pending += batch
                absence = self._absent.pop(name, None)
                if absence and absence[0] != "waiting":
                    # The node is back, so the status with which its stream starts is worth listing.
                    statuses = [event for event in batch if event["kind"] == "status"]
                    statuses[0]["routine"] = False
        text = f"Events of {name} were skipped, because the page does not keep up"
        self._pending.append({"t": self._clock(), "kind": "dropped", "node": name, "text": text})

    def _report_late_nodes(self) -> None:
        """Report each node whose events are overdue, as hung or as one to wait for."""
        now = asyncio.get_running_loop().time()
        delays = {}
        for name in self._heard_at.keys() & self._ring.keys():
            if why_down(self._nodes[name]):
                continue
            waited_s = now - self._heard_at[name]
            pid = self._nodes[name].get("pid")
            is_stopped = bool(waited_s > SILENT_S and pid and is_suspended(pid))
            delays[name] = Delay(waited_s, SILENT_S, name in self._responded, is_stopped)
        verdict = self._lateness.judge(delays, len(self._ring), now)
        for name in sorted(verdict.silent):
            self._report_absence(name, "hung", f"{name} does not respond")
        for name in sorted(verdict.waiting):
            self._report_absence(name, "waiting", waiting_text([name]))

    def _report_absence(self, name: str, state: str, text: str) -> None:
        """Add the status of a node that gives no events, unless it is the last reported one."""
        if self._absent.get(name) != (state, text):
            self._absent[name] = state, text
            event: ProtocolEvent = {
                "t": self._clock(),
                "kind": "status",
                "node": name,
                "state": state,
                "text": text,
            }
            if state == "waiting":
                event["routine"] = True
            self._pending.append(event)


def _describe_protocol(status: ClusterStatus) -> Json:
    """Return the pod network's description of its messages; raises UsageError if it has none."""
    network = networks.find(status["network"])
    if network.protocol_view is None:
        raise UsageError(f"the network {status['network']} has no protocol view")
    name, description_file = network.protocol_view
    description = {"name": name, **yaml.safe_load(description_file.read_text("utf-8"))}
    if network.is_passive:
        description["isPassive"] = True
    # These report no events.
    participants = _participants(status)
    others = [each["name"] for each in status["routers"] if each["name"] not in participants]
    if others:
        description["routers"] = others
    return description


def _participants(status: ClusterStatus) -> dict[str, ComponentStatus]:
    """Return the machines that speak the pod network's protocol, by name."""
    return {machine["name"]: machine for machine in (*status["nodes"], *_bgp_routers(status))}


def _bgp_routers(status: ClusterStatus) -> list[ComponentStatus]:
    """Return the routers that speak BGP, if that is the pod network's protocol."""
    routers = status["routers"]
    protocol_view = networks.find(status["network"]).protocol_view
    if not routers or protocol_view is None or protocol_view[0] != "BGP":
        return []
    machines = map(Machine.from_json, _router_entries(status))
    speakers = {machine.name for machine in machines if machine.speaks_bgp}
    return [router for router in routers if router["name"] in speakers]


def _router_entries(status: ClusterStatus) -> list[Json]:
    return [machine for machine in status["topology"]["machines"] if machine["kind"] == "router"]


def _between_machines(faults: Sequence[Fault]) -> list[LinkFault]:
    """Return the faults that the ring can draw: those of links that do not single out pods."""
    return [fault for fault in faults if isinstance(fault, LinkFault) and not fault.involves_pods]


def _faults_event(old: Sequence[Fault] | None, new: Sequence[Fault], at: float) -> ProtocolEvent:
    """Return the event that lists all injected faults; ``old`` is None at the stream's start."""
    drawn = _between_machines(new)
    return {
        "t": at,
        "kind": "links",
        "links": list(map(_describe_link, drawn)),
        "others": [str(fault) for fault in new if fault not in drawn],
        "text": _describe_changes(old or (), new),
        "routine": old is None,
    }


def _describe_link(fault: LinkFault) -> dict[str, object]:
    link: dict[str, object] = {"near": [target.name for target in fault.near]}
    # Without a far side, the fault applies towards all other machines.
    if fault.far:
        link["far"] = [target.name for target in fault.far]
    link["cut"] = fault.impairment.loss == 100 and not fault.impairment.port
    link["one_way"] = fault.one_way
    link["text"] = str(fault)
    return link


def _describe_changes(old: Sequence[Fault], new: Sequence[Fault]) -> str:
    changes = [f"Injected: {fault}" for fault in new if fault not in old]
    for fault in old:
        if fault in new:
            continue
        if isinstance(fault, LinkFault):
            changes.append(f"A fault of {fault.link} is healed")
        else:
            changes.append(f"No longer true: {fault}")
    # A single further change is described rather than counted.
    omitted = len(changes) - MAX_DESCRIBED_FAULTS
    if omitted > 1:
        changes = [*changes[:MAX_DESCRIBED_FAULTS], f"and {omitted} more changes"]
    return "; ".join(changes)
