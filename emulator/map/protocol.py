"""Merges the protocol events of a cluster's nodes into the stream of one viewer."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

import yaml

from podwire.agents import networks
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.diagnosis.gather import why_down
from podwire.emulator.host.control.node import UNKNOWN_METHOD, NodeClient
from podwire.emulator.net.faults import HANG, SLOW, LinkFault, ProcessFault
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Collection

    from podwire.emulator.host.control.node_state import ProtocolEvent
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.map.core.actions import Json
    from podwire.emulator.net.faults import Fault

# More nodes are not legible on a ring; the others are not asked for events.
MAX_NODES: Final = 32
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
        self._status, self._transport, self._clock = status, transport, clock
        self._pending: list[ProtocolEvent] = []
        self._nodes: dict[str, ComponentStatus] = {}
        self._ring: dict[str, asyncio.Task[None]] = {}
        # Why nodes give no events, and the faults, as they were last reported.
        self._absent: dict[str, tuple[str, str]] = {}
        self._faults: list[Fault] | None = None

    async def lines(self, wanted: Collection[str] = ()) -> AsyncGenerator[Json, None]:
        """Yield the stream's lines; raises UsageError without a view, or for an unknown node."""
        status = await self._status()
        if (view := networks.find(status["network"]).protocol_view) is None:
            raise UsageError(f"the network {status['network']} has no protocol view")
        if unknown := set(wanted).difference(each["name"] for each in status["nodes"]):
            raise UsageError(f"protocol: the cluster has no node {min(unknown)!r}")
        line: Json = {"protocol": {"name": view[0], **yaml.safe_load(view[1].read_text("utf-8"))}}
        if routers := status.get("routers"):
            line["protocol"]["routers"] = [each["name"] for each in routers]
        self._update(status, wanted, self._clock())
        polling, shown = asyncio.create_task(self._poll(wanted), name="map.protocol"), None
        try:
            while not polling.done():
                ring = [each for each in self._nodes if each in self._ring]
                if shown != (now := {"nodes": ring, "omitted": len(self._nodes) - len(ring)}):
                    line |= (shown := now)
                events, self._pending = sorted(self._pending, key=lambda each: each["t"]), []
                yield {**line, "now": self._clock(), "events": events}
                line = {}
                await asyncio.sleep(INTERVAL_S)
            polling.result()
        finally:
            for task in (tasks := [polling, *self._ring.values()]):
                task.cancel()
            await asyncio.wait(tasks)

    async def _poll(self, wanted: Collection[str]) -> None:
        while True:
            # A fault is dated back to the last reading, so that it precedes its effects.
            read_at = self._clock()
            await asyncio.sleep(INTERVAL_S * max(1, len(self._nodes) / STATUS_NODES))
            if len(self._pending) < MAX_PENDING:
                self._update(await self._status(), wanted, read_at)

    def _update(self, status: ClusterStatus, wanted: Collection[str], at: float) -> None:
        """Fill the ring, and report changed faults."""
        self._nodes = nodes = {each["name"]: each for each in status["nodes"]}
        faults = [ActiveFault.from_json(each).fault for each in status["topology"]["faults"]]
        for name in self._ring.keys() - nodes.keys():
            self._ring.pop(name).cancel()
            self._absent.pop(name, None)
            text = f"{name} was removed from the cluster"
            self._pending.append({"t": self._clock(), "kind": "note", "text": text})
        faulty = {target.name for each in _links(faults) for target in each.targets}
        faulty.update(name for name, each in nodes.items() if why_down(each))
        for name in sorted(nodes, key=lambda each: (each not in wanted, each not in faulty)):
            if name in self._ring and name not in self._absent and why_down(nodes[name]):
                self._ring.pop(name).cancel()  # its subscription would end only with a timeout
            if name not in self._ring and len(self._ring) < MAX_NODES:
                self._ring[name] = asyncio.create_task(self._follow(name), name="map.protocol.node")
        # The status of a node on the ring shows that it or its daemon is stopped.
        daemon = networks.find(status["network"]).units[0]
        places = {place for name in self._ring for place in (name, f"{name}/{daemon}")}
        faults = [
            each
            for each in faults
            if not (isinstance(each, ProcessFault) and each.kind != SLOW and each.place in places)
        ]
        if faults != self._faults:
            self._pending.append(_links_event(self._faults, faults, at))
            self._faults = faults

    async def _follow(self, name: str) -> None:
        """Subscribe to a node again and again, and report why it gives no events."""
        while True:
            try:
                if why := why_down(node := self._nodes[name]):
                    self._report(name, "hung" if node.get("fault") == HANG else "down", why)
                elif len(self._pending) < MAX_PENDING:
                    await self._read(name, node)
            except (PodwireError, OSError) as error:
                if UNKNOWN_METHOD in str(error):
                    self._report(name, "unsupported", f"{name} runs a release without events")
                else:
                    state = "hung" if isinstance(error, TimeoutError) else "down"
                    self._report(name, state, f"{name} does not respond")
            await asyncio.sleep(INTERVAL_S)

    async def _read(self, name: str, node: ComponentStatus) -> None:
        # The clock of another machine is set to this one's.
        now = self._clock() if node.get("remote_pid") else 0.0
        ignored = [each for each in self._nodes if each not in self._ring]
        async with (
            NodeClient(node["control"], self._transport) as client,
            contextlib.aclosing(client.protocol(now, ignored)) as batches,
        ):
            while len(self._pending) < MAX_PENDING:
                async with asyncio.timeout(SILENT_S):
                    if (batch := await anext(batches, None)) is None:
                        return
                self._pending += batch
                if self._absent.pop(name, None):
                    next(each for each in batch if each["kind"] == "status")["routine"] = False
        text = f"Events of {name} were skipped, because the page does not keep up"
        self._pending.append({"t": self._clock(), "kind": "dropped", "node": name, "text": text})

    def _report(self, name: str, state: str, text: str) -> None:
        if self._absent.get(name) != (state, text):
            self._absent[name] = state, text
            self._pending.append(
                {"t": self._clock(), "kind": "status", "node": name, "state": state, "text": text}
            )


def _links(faults: list[Fault]) -> list[LinkFault]:
    return [each for each in faults if isinstance(each, LinkFault) and not each.involves_pods]


def _links_event(old: list[Fault] | None, new: list[Fault], at: float) -> ProtocolEvent:
    changes = [f"Injected: {each}" for each in new if each not in (old or ())]
    changes += [
        f"A fault of {each.link} is healed"
        if isinstance(each, LinkFault)
        else f"No longer true: {each}"
        for each in old or ()
        if each not in new
    ]
    if len(changes) > MAX_DESCRIBED_FAULTS + 1:
        changes[MAX_DESCRIBED_FAULTS:] = [f"and {len(changes) - MAX_DESCRIBED_FAULTS} more changes"]
    drawn = _links(new)
    links: list[dict[str, object]] = [
        {
            "near": [target.name for target in each.near],
            **({"far": [target.name for target in each.far]} if each.far else {}),
            "cut": each.impairment.loss == 100 and not each.impairment.port,
            "one_way": each.one_way,
            "text": str(each),
        }
        for each in drawn
    ]
    others = [str(each) for each in new if each not in drawn]
    event: ProtocolEvent = {"t": at, "kind": "links", "links": links, "others": others}
    return event | {"text": "; ".join(changes), "routine": old is None}
