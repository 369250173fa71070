"""``podwire.Node``: reads the routing state of one machine."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import addresses_of, machines_of
from podwire.emulator.base import task_order
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.routing_state import NodeEvent, RoutingState
from podwire.emulator.host.sockets.control import DisconnectedError
from podwire.emulator.net.faults import SPEAKER
from podwire.testing.backends.machines import not_running
from podwire.testing.blocks import Block, NodeHandle, check_text
from podwire.testing.polling import DaemonDownError
from podwire.testing.unawaited import expect_use, must_be_awaited

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.host.control.routing_state import Route, Session, Subnet
    from podwire.testing.cluster_lifecycle import ClusterLifecycle

# A working node responds in milliseconds.  This ends the wait for one that froze during the call.
RESPONSE_TIMEOUT_S: Final = 20.0


@must_be_awaited("node", lambda node: node._cluster._journal)
class Node(NodeHandle):
    """A node, router or client, as ``Cluster.node`` returns it.

    Each call reads the machine's own, current view, and sends nothing over the emulated network, so
    it also works during a partition.  It raises ``PodwireError`` while the machine has crashed,
    hangs or is powered off.  Results are immutable, and cover IPv4 and IPv6.

    While the routing daemon is down, ``sessions`` raises ``PodwireError``, and so does ``routes``
    if it finds none, because ``all(…)`` would be true.  ``Cluster.until`` keeps waiting.
    """

    def __init__(self, cluster: ClusterLifecycle, name: str) -> None:
        check_text("node", name, "pass a name such as 'node-0'")
        self._cluster, self._machines = cluster, cluster._machines
        try:
            self._name = self._machines.machine(name)["name"]
        except PodwireError as error:
            raise UsageError(str(error)) from None
        status = self._machines.initial_status
        addresses = addresses_of(status)[self._name]
        self._address = addresses[-1 if status.get("primary_family") == "ipv6" else 0]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Node):
            return NotImplemented
        return self._cluster is other._cluster and self._name == other._name

    def __hash__(self) -> int:
        return hash(self._name)

    def __repr__(self) -> str:
        return f"Node({self._name!r})"

    @property
    def name(self) -> str:
        """The host name."""
        return self._name

    @property
    def address(self) -> str:
        """The address in the emulated network; in a dual-stack cluster, of the primary family."""
        return self._address

    async def subnets(self) -> tuple[Subnet, ...]:
        """Return the subnets from which this node's pods get addresses, without expired leases."""
        return (await self._read()).subnets

    async def routes(self, to: str | None = None) -> tuple[Route, ...]:
        """Return the routes of the kernel's main table.

        If ``to`` is a prefix, only the routes to exactly that prefix are returned.  If it is an
        address, the result is its best match, which may be the default route.  Both also find
        gossip's detours to the nodes' own addresses, which have another ``table``.
        """
        state = await self._read()
        if to is None:
            routes = tuple(route for route in state.routes if route.table == "main")
        else:
            routes = select_routes(state.routes, to)
        if not routes:
            # MetalLB's speaker has only sessions.
            self._check_running(
                "routes", [name for name in state.stopped_daemons if name != SPEAKER]
            )
        return routes

    async def sessions(self, peer: str | None = None) -> tuple[Session, ...]:
        """Return the BGP sessions, gossip members, Weave connections or leases that the node knows.

        ``peer`` selects those with one peer, by name or address; an unknown name raises
        ``UsageError``.  A routing protocol from a file has no sessions.
        """
        state = await self._read()
        sessions = state.sessions
        if peer is not None:
            check_text("sessions", peer, "pass a name or an address, such as node.name")
            wanted = self._resolve_peer(peer, sessions)
            sessions = tuple(each for each in sessions if wanted in (each.peer, each.address))
        self._check_running("sessions", state.stopped_daemons)
        return sessions

    def events(self) -> AbstractAsyncContextManager[list[NodeEvent]]:
        """Record the changes of subnets, routes and sessions during an ``async with`` block.

        The list grows while the block runs, and is complete when it ends.  Otherwise, leaving the
        block raises ``PodwireError``: if the node went down or still hangs, or after 100,000
        events.
        """
        made = Block(f"node({self._name!r}).events", self._record(), cluster=self._cluster)
        expect_use(made, self._cluster._journal, made.problem)
        return made

    def _check_running(self, getter: str, stopped: Sequence[str]) -> None:
        if stopped:
            daemons = " and ".join(f"{self._name}/{each}" for each in stopped)
            raise DaemonDownError(
                f"{getter}: {daemons} {'is' if len(stopped) == 1 else 'are'} not running, so a "
                f"check of all {getter} would pass without any; observe it from another node, or "
                "wait for its return with until()"
            )

    def _resolve_peer(self, peer: str, sessions: Sequence[Session]) -> str:
        """Reject a misspelled name, whose empty result would pass for a session that has ended."""
        if (machine := self._machines.find(peer)) is not None:
            return machine["name"]
        with contextlib.suppress(ValueError):
            return str(ipaddress.ip_address(peer))
        names = {each["name"] for each in machines_of(self._machines.initial_status)}
        names.update(each.peer for each in sessions)
        if peer in names or peer in self._cluster._removed_nodes:
            return peer
        raise UsageError(f"sessions: unknown peer {peer!r} (available: {', '.join(sorted(names))})")

    async def _read(self) -> RoutingState:
        async with self._responding(), self._machines.connect(self._name) as client:
            return RoutingState.from_wire(await client.routing())

    @contextlib.asynccontextmanager
    async def _responding(self) -> AsyncGenerator[None]:
        """Name the machine's fault instead of waiting, also if it begins during the block."""
        if self._cluster._is_stopping:
            raise not_running()
        await self._machines.check_working(self._name)
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                yield
        except TimeoutError:
            await self._machines.check_working(self._name)
            raise PodwireError(
                f"{self._name} has not responded for {RESPONSE_TIMEOUT_S:g} s: its process is "
                "suspended, or the host is overloaded"
            ) from None
        except DisconnectedError:
            raise PodwireError(f"{self._name} went down; observe it from another node") from None

    @contextlib.asynccontextmanager
    async def _record(self) -> AsyncGenerator[list[NodeEvent]]:
        events: list[NodeEvent] = []
        ended = asyncio.Event()

        async def end() -> AsyncGenerator[object]:
            await ended.wait()
            yield "end"

        async def collect() -> None:
            async for batch in batches:
                events.extend(NodeEvent(**each) for each in batch)

        async with contextlib.AsyncExitStack() as stack:
            async with self._responding():
                client = await stack.enter_async_context(self._machines.connect(self._name))
                batches = client.routing_events(end())
                stack.push_async_callback(batches.aclose)
                await anext(batches)  # the recording has begun
            # No task group: SyncCluster enters and leaves the block in different tasks.
            collecting = asyncio.create_task(collect(), name="node.events")
            stack.push_async_callback(task_order.join, collecting)
            stack.callback(collecting.cancel)
            yield events
            ended.set()
            try:
                async with self._responding():
                    await collecting
            except PodwireError as error:
                raise PodwireError(f"the events of {self._name} are incomplete: {error}") from None


def select_routes(routes: Sequence[Route], to: str) -> tuple[Route, ...]:
    """Return the routes to exactly a prefix, or those that the kernel prefers for an address."""
    check_text("routes", to, "pass an address or a prefix, such as subnet.prefix")
    try:
        wanted = ipaddress.ip_network(to)
    except ValueError as error:
        raise UsageError(f"routes: {error}; pass an address or a prefix") from None
    prefixes = {route: ipaddress.ip_network(route.prefix) for route in routes}
    if "/" in to:
        return tuple(route for route, prefix in prefixes.items() if prefix == wanted)
    ranks = {
        route: (prefix.prefixlen, route.table == "main", -route.metric)
        for route, prefix in prefixes.items()
        if wanted.network_address in prefix
    }
    best = max(ranks.values(), default=None)
    return tuple(route for route, rank in ranks.items() if rank == best)
