"""Has the machines follow imagined connections, and carries their frames between them.

See ``host/control/walks.py``.  Flows are walked without steps first, and some of the failed paths
again with steps.  A path through a machine that does not respond counts as neither outcome.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from itertools import chain, count
from typing import TYPE_CHECKING, Final, TypeVar

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.emulator.diagnosis.core.flow_plan import ATTEMPTS, Cover, aspects
from podwire.emulator.diagnosis.core.walked_paths import Path, failures_of, worth_recording
from podwire.emulator.diagnosis.gather import MAX_CALLS
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.walks import Report, Turn
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Hashable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Failure, Flow
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.host.control.walks import View

T = TypeVar("T")

# Of more flows than this, those between machines share their walks; see ``flow_plan.py``.
MAX_UNSHARED: Final = 256
# Flows of one walk; with all their paths they stay below the nodes' limit.
MAX_FLOWS: Final = 2048
# Turns in one call, which blocks the node for about 50 ms.
MAX_TURNS: Final = 256
# The same with steps, of which a routing loop has 400 kB in one turn.
MAX_RECORDED_TURNS: Final = 16


async def walk(
    status: ClusterStatus, transport: Connector, flows: Sequence[Flow]
) -> tuple[list[Failure], dict[str, str]]:
    """Return the flows that fail, in their order, and the errors of machines that took no part.

    Of many flows that fail alike, only some are returned.
    """
    async with contextlib.AsyncExitStack() as stack:
        walker = Walker(status, transport, stack)
        shared = await walker.aspects_of(flows) if len(flows) > MAX_UNSHARED else {}
        cover = Cover(shared)
        paths = await walker.paths_of([each for each in flows if each not in shared])
        for _ in range(ATTEMPTS if shared else 0):
            chosen = await walker.paths_of(cover.choose())
            cover.add_working({e.flow for e in chosen} - {e.flow for e in chosen if not e.works})
            paths += chosen
        failed = [each for each in paths if each.has_failed]
        recorded = await walker.follow(worth_recording(failed), records=True)
    found = failures_of(failed, recorded, walker.routers)
    return [found[each] for each in flows if each in found], walker.errors


class Walker:
    def __init__(
        self, status: ClusterStatus, transport: Connector, stack: contextlib.AsyncExitStack
    ) -> None:
        self._transport, self._stack = transport, stack
        machines = machines_of(status)
        topology = Topology.from_json(status.get("topology") or Topology().to_json())
        self.routers = frozenset(each.name for each in topology.of_kind("router"))
        # A separately started machine that does not respond has no known address.
        self._names: dict[int, str] = {
            parse_address(each["ip"]): each["name"] for each in machines if each["ip"]
        }
        # The gateway of a routed cluster takes no packets from its NICs.
        for ip, machine in topology.by_address.items():
            self._names.setdefault(ip, "" if machine.kind == "gateway" else machine.name)
        self._controls = {
            each["name"]: each["control"]
            for each in machines
            if each["ready"] and not each.get("fault") and not each.get("lost")
        }
        self._clients: dict[str, NodeClient] = {}
        self._slots = asyncio.Semaphore(MAX_CALLS)
        self.errors: dict[str, str] = {}

    async def _ask(self, name: str, call: Callable[[NodeClient], Awaitable[T]]) -> T | None:
        """Return None if the machine does not respond or lacks the method, now or earlier."""
        if name in self._controls and name not in self.errors:
            try:
                async with self._slots, asyncio.timeout(HANGING_AFTER_S):
                    if name not in self._clients:
                        client = NodeClient(self._controls[name], self._transport)
                        self._clients[name] = await self._stack.enter_async_context(client)
                    return await call(self._clients[name])
            except (PodwireError, TimeoutError) as error:
                self.errors[name] = str(error) or f"no response within {HANGING_AFTER_S:g} s"
        return None

    async def aspects_of(self, flows: Sequence[Flow]) -> dict[Flow, tuple[int, ...]]:
        """Number the aspects of the flows that lead to an address of one other machine."""
        names = [*self._controls]
        listed = await asyncio.gather(*(self._ask(e, NodeClient.walk_addresses) for e in names))
        owners: dict[str, str] = {}
        aliases: dict[str, list[str]] = {}
        for name, (root, *pods) in ((n, e) for n, e in zip(names, listed, strict=True) if e):
            for ip in chain(root, *pods):
                owners[ip] = "" if owners.get(ip, name) != name else name
                # A machine chooses among its addresses, and its first one carries pods' packets.
                aliases[ip] = [ip, *(root if ip in root else root[:1])]
        pairs = [e for e in flows if owners.get(e.address, "") not in ("", e.node)]
        pairs = [each for each in pairs if each.source in aliases]
        ends: dict[str, dict[str, None]] = defaultdict(dict)
        for flow in pairs:
            ends[flow.node][flow.address] = ends[owners[flow.address]][flow.source] = None
        everyone = {ip: None for each in ends.values() for ip in each}
        ends |= dict.fromkeys(self.routers, everyone)

        async def views_of(name: str) -> dict[str, View]:
            wanted = [aliases[ip] for ip in ends[name]]
            found = await self._ask(name, lambda node: node.walk_views(wanted))
            return dict(zip(ends[name], found or (), strict=False))

        views = dict(zip(ends, await asyncio.gather(*map(views_of, ends)), strict=True))
        routers = [views[name] for name in sorted(self.routers) if views[name]]
        transit = {ip: hash(tuple(each[ip][0] for each in routers)) for ip in everyone}
        numbers: dict[Hashable, int] = defaultdict(count().__next__)
        return {
            flow: tuple(map(numbers.__getitem__, aspects(flow, near, far, transit)))
            for flow in pairs
            if (near := views[flow.node].get(flow.address))
            and (far := views[owners[flow.address]].get(flow.source))
        }

    async def paths_of(self, flows: Sequence[Flow]) -> list[Path]:
        """Walk all paths of the flows."""
        paths = []
        for at in range(0, len(flows), MAX_FLOWS):
            paths += await self.follow([Path(each) for each in flows[at : at + MAX_FLOWS]])
        return paths

    async def follow(self, paths: list[Path], *, records: bool = False) -> list[Path]:
        """Follow the paths to their ends; without ``records``, their alternatives are added."""
        walks: dict[str, int] = defaultdict(int)
        active, started = list(range(len(paths))), len(paths)
        while active:
            turns: dict[str, list[Turn]] = defaultdict(list)
            for number in active:
                for name, turn in paths[number].next_turns(number, self._names):
                    turns[name].append(turn)
            rounds = (self._take(name, each, walks, records) for name, each in turns.items())
            for name, reports in zip(turns, await asyncio.gather(*rounds), strict=True):
                for turn, report in zip(turns[name], reports, strict=True):
                    alternatives = paths[turn.path].add(name, report)
                    paths += () if records else alternatives
            active = sorted({turn.path for each in turns.values() for turn in each})
            active, started = [*active, *range(started, len(paths))], len(paths)
        await asyncio.gather(*(self._take(name, [], walks, records) for name in walks))
        return paths

    async def _take(
        self, name: str, turns: list[Turn], walks: dict[str, int], records: bool
    ) -> list[Report | None]:
        """Have a machine take turns; without any, it ends its walk."""
        limit = MAX_RECORDED_TURNS if records else MAX_TURNS
        some, rest = turns[:limit], turns[limit:]
        found = await self._ask(name, lambda node: node.walk(walks[name], some, records=records))
        walks[name], reports = found or (0, ())
        own: list[Report | None] = [Report(*each) for each in reports] or [None] * len(some)
        return [*own, *(await self._take(name, rest, walks, records) if rest else ())]
