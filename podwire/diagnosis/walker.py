"""Simulates connections in the machines' kernels, and carries their frames between them.

Such a *walk* sends no packet, and proceeds in rounds.  In each round, every machine gets a ``Turn``
for each path that has frames for it, and returns the frames that its kernel would send on.
``host/control/walks.py`` has the messages, and ``core/flows/walked_paths.py`` the state of a path.

Flows are walked without steps first, and some of the failed paths again with steps.  A path
through a machine that does not respond counts as neither working nor failed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from itertools import chain, count
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.diagnosis.core.flows.flow_cover import ATTEMPTS, SHAPE, Cover, aspects
from podwire.diagnosis.core.flows.walked_paths import (
    Path,
    failures_of,
    known_results,
    worth_recording,
)
from podwire.diagnosis.core.model.finding import Removal
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.walks import Report, Turn
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.topology import Topology

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Failure, Flow
    from podwire.diagnosis.core.model.finding import Trial
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.host.control.walks import View


# Concurrent calls to machines.
MAX_CALLS: Final = 32
# Of more flows than this, those between machines share their walks; see ``flow_cover.py``.
MAX_UNSHARED: Final = 256
# Flows of one walk; with all their paths they stay below the nodes' limit.
MAX_FLOWS: Final = 2048
# Turns in one call, which blocks the node for about 50 ms.
MAX_TURNS: Final = 256
# The same with steps, of which a routing loop has 400 kB in one turn.
MAX_RECORDED_TURNS: Final = 16


async def walk(
    status: ClusterStatus,
    transport: Connector,
    flows: Sequence[Flow],
    cleared: set[Flow] | None = None,
) -> tuple[list[Failure], dict[str, str]]:
    """Return the flows that fail, in their order, and the errors of machines that took no part.

    Of many flows that fail alike, only some are returned.  Flows that are ``cleared`` count as
    working without a walk, and those that turn out to work are added to that set.
    """
    if cleared is None:
        cleared = set()
    if cleared.issuperset(flows):
        return [], {}
    async with contextlib.AsyncExitStack() as stack:
        walker = Walker(status, transport, stack)
        shared = {}
        if len(flows) > MAX_UNSHARED:
            shared = await walker.aspects_of(flows)
        paths = await _try_to_clear(walker, [flow for flow in flows if flow not in shared], cleared)
        if shared:
            paths += await _covering_paths(walker, Cover(shared), cleared)
        failures = await walker.failures_among(paths)
    return [failures[flow] for flow in flows if flow in failures], walker.errors


class Walked(NamedTuple):
    """The result of one flow, which is known to work only if its walk ``is_complete``."""

    failure: Failure | None
    is_complete: bool
    # The machines that did not take their turn.
    absent: set[str]


async def walk_one(
    status: ClusterStatus, transport: Connector, flow: Flow, silent: Mapping[str, str]
) -> Walked:
    """Walk one flow, without waiting again for the machines whose errors ``silent`` has."""
    async with contextlib.AsyncExitStack() as stack:
        walker = Walker(status, transport, stack)
        walker.errors.update(silent)
        paths = await walker.paths_of([flow])
        failure = (await walker.failures_among(paths)).get(flow)
    is_complete = all(path.works or path.has_failed for path in paths)
    return Walked(failure, is_complete, walker.absent)


async def _try_to_clear(walker: Walker, flows: Sequence[Flow], cleared: set[Flow]) -> list[Path]:
    """Walk the flows that are not cleared yet, clear those that work, and return the paths."""
    paths = await walker.paths_of([flow for flow in flows if flow not in cleared])
    cleared.update(flow for flow, works in known_results(paths).items() if works)
    return paths


async def _covering_paths(walker: Walker, cover: Cover, cleared: set[Flow]) -> list[Path]:
    """Walk the flows that a cover chooses, and in further rounds others for the failed aspects."""
    all_paths = []
    for _ in range(ATTEMPTS):
        chosen = cover.choose()
        all_paths += await _try_to_clear(walker, chosen, cleared)
        cover.add_working(cleared.intersection(chosen))
    return all_paths


class _Addresses(NamedTuple):
    """What the machines report about their own addresses and those of their pods."""

    # The machine that has an address; "" if several have it.
    owners: dict[str, str]
    # The addresses that a packet to or from an address can have on the wire.
    aliases: dict[str, list[str]]


class Walker:
    """The connections to the machines of a cluster, for walks; ``stack`` closes them."""

    def __init__(
        self, status: ClusterStatus, transport: Connector, stack: contextlib.AsyncExitStack
    ) -> None:
        self._transport = transport
        self._stack = stack
        topology = Topology.from_json(status["topology"])
        self.routers = frozenset(router.name for router in topology.of_kind("router"))
        # The receivers of frames by their addresses; "" for one that drops everything.
        self._names: dict[int, str] = {}
        # The control sockets of the machines that run.
        self._controls = {}
        for component in machines_of(status):
            # A separately started machine that does not respond has no known address.
            if component["ip"]:
                self._names[parse_address(component["ip"])] = component["name"]
            if component["ready"] and not component.get("fault") and not component.get("lost"):
                self._controls[component["name"]] = component["control"]
        # The gateway of a routed cluster takes no packets from its NICs.
        for ip, machine in topology.by_address.items():
            self._names.setdefault(ip, "" if machine.kind == "gateway" else machine.name)
        self._clients: dict[str, NodeClient] = {}
        self._slots = asyncio.Semaphore(MAX_CALLS)
        # The error of each machine whose call has failed; it is not called again.
        self.errors: dict[str, str] = {}
        # The machines that did not take a turn, also those that are known to be down.
        self.absent: set[str] = set()
        # The change that its machines suspend during the following walks.
        self.without: Trial | None = None

    async def _ask[T](self, name: str, call: Callable[[NodeClient], Awaitable[T]]) -> T | None:
        """Call a machine; return None if this or an earlier call to it has failed."""
        if name not in self._controls or name in self.errors:
            return None
        try:
            async with self._slots, asyncio.timeout(HANGING_AFTER_S):
                if name not in self._clients:
                    client = NodeClient(self._controls[name], self._transport)
                    self._clients[name] = await self._stack.enter_async_context(client)
                return await call(self._clients[name])
        except (PodwireError, TimeoutError) as error:
            self.errors[name] = str(error) or f"no response within {HANGING_AFTER_S:g} s"
            return None

    # Sharing walks

    async def aspects_of(self, flows: Sequence[Flow]) -> dict[Flow, tuple[int, ...]]:
        """Number the aspects of the flows that lead to an address of one other machine."""
        owners, aliases = await self._addresses()
        remote_flows = []
        for flow in flows:
            owner = owners.get(flow.address)
            if owner and owner != flow.node and flow.source in aliases:
                remote_flows.append(flow)

        # By machine: the remote addresses whose view is needed, as an ordered set.
        needed: dict[str, dict[str, None]] = defaultdict(dict)
        for flow in remote_flows:
            needed[flow.node][flow.address] = None
            needed[owners[flow.address]][flow.source] = None
        all_addresses = dict.fromkeys(chain.from_iterable(needed.values()))
        for router in self.routers:
            needed[router] = all_addresses
        calls = [self._views_of(name, needed[name], aliases) for name in needed]
        views = dict(zip(needed, await asyncio.gather(*calls), strict=True))
        transit = self._transit_shapes(all_addresses, views)

        # Each new aspect gets the next number; numbers are faster to compare.
        numbers: dict[Hashable, int] = defaultdict(count().__next__)
        numbered = {}
        for flow in remote_flows:
            near = views[flow.node].get(flow.address)
            far = views[owners[flow.address]].get(flow.source)
            if near and far:
                numbered[flow] = tuple(map(numbers.__getitem__, aspects(flow, near, far, transit)))
        return numbered

    async def _addresses(self) -> _Addresses:
        """Query all machines for their addresses."""
        names = list(self._controls)
        calls = [self._ask(name, NodeClient.walk_addresses) for name in names]
        owners: dict[str, str] = {}
        aliases: dict[str, list[str]] = {}
        for name, by_namespace in zip(names, await asyncio.gather(*calls), strict=True):
            if not by_namespace:
                continue
            root = by_namespace[0]
            for ip in chain.from_iterable(by_namespace):
                is_shared = owners.get(ip, name) != name
                owners[ip] = "" if is_shared else name
                # A machine chooses among its addresses, and its first one carries pods' packets.
                carriers = root if ip in root else root[:1]
                aliases[ip] = [ip, *carriers]
        return _Addresses(owners, aliases)

    async def _views_of(
        self, name: str, addresses: Collection[str], aliases: Mapping[str, list[str]]
    ) -> dict[str, View]:
        """Return a machine's view of each address; empty if the machine does not respond."""
        wanted = [aliases[ip] for ip in addresses]
        views = await self._ask(name, lambda node: node.walk_views(wanted))
        return dict(zip(addresses, views or (), strict=False))

    def _transit_shapes(
        self, addresses: Collection[str], views: Mapping[str, Mapping[str, View]]
    ) -> dict[str, int]:
        """Return a number for each address, equal for those that all routers treat alike."""
        of_routers = [views[name] for name in sorted(self.routers) if views[name]]
        transit = {}
        for ip in addresses:
            transit[ip] = hash(tuple(by_address[ip][SHAPE] for by_address in of_routers))
        return transit

    # Walking

    async def paths_of(self, flows: Sequence[Flow]) -> list[Path]:
        """Walk all paths of the flows."""
        paths = []
        for start in range(0, len(flows), MAX_FLOWS):
            batch = flows[start : start + MAX_FLOWS]
            paths += await self.follow([Path(flow) for flow in batch])
        return paths

    async def failures_among(self, paths: Sequence[Path]) -> dict[Flow, Failure]:
        """Repeat some of the failed paths with steps, and return the failures of their flows."""
        failed = [path for path in paths if path.has_failed]
        recorded = await self.follow(worth_recording(failed), records=True)
        return failures_of(failed, recorded, self.routers)

    async def follow(self, paths: list[Path], *, records: bool = False) -> list[Path]:
        """Follow the paths to their ends, and return the same list.

        With ``records``, the paths get steps.  Otherwise the paths that fork off are appended.
        """
        # Each machine's identifier of this walk; 0 makes it begin one.
        walk_ids: dict[str, int] = defaultdict(int)
        # The indexes of the paths that have not ended.
        active = list(range(len(paths)))
        while active:
            first_fork = len(paths)
            turns = self._next_turns(paths, active)
            calls = [self._take(name, turns[name], walk_ids, records) for name in turns]
            continuing = set()
            for name, reports in zip(turns, await asyncio.gather(*calls), strict=True):
                for turn, report in zip(turns[name], reports, strict=True):
                    continuing.add(turn.path)
                    forks = paths[turn.path].add(name, report)
                    if not records:
                        paths += forks
            active = [*sorted(continuing), *range(first_fork, len(paths))]
        await asyncio.gather(*(self._take(name, [], walk_ids, records) for name in walk_ids))
        return paths

    def _next_turns(self, paths: Sequence[Path], active: Sequence[int]) -> dict[str, list[Turn]]:
        """Return the turns of the next round, by machine."""
        turns: dict[str, list[Turn]] = defaultdict(list)
        for number in active:
            for name, turn in paths[number].next_turns(number, self._names):
                turns[name].append(turn)
        return turns

    async def _take(
        self, name: str, turns: list[Turn], walk_ids: dict[str, int], records: bool
    ) -> list[Report | None]:
        """Have a machine take turns, and return a report or None for each.

        A call without turns ends the machine's walk.
        """
        limit = MAX_RECORDED_TURNS if records else MAX_TURNS
        batch, rest = turns[:limit], turns[limit:]
        without, deletions = None, []
        if isinstance(self.without, Removal) and self.without.undone:
            without = next((each for each in self.without.undone if each.node == name), None)
        elif isinstance(self.without, Removal):
            everywhere = (*self.without.deletions, *self.without.withdrawals)
            deletions = [each for each in everywhere if each.node == name]
        elif self.without and self.without.node == name:
            without = self.without
        response = await self._ask(
            name,
            lambda node: node.walk(
                walk_ids[name], batch, records=records, without=without, deletions=deletions
            ),
        )
        if response is None:
            self.absent.add(name)
        walk_ids[name], raw_reports = response or (0, ())
        reports: list[Report | None] = [Report(*fields) for fields in raw_reports]
        if not reports:
            reports = [None] * len(batch)
        if rest:
            reports += await self._take(name, rest, walk_ids, records)
        return reports
