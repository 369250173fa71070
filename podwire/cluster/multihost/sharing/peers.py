"""Which other machines respond, and calls to their supervisors that fail with their names."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.sockets import machine_socket
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.interconnect import InterconnectClient, lost_text
from podwire.emulator.host.control.sharing import SharingClient
from podwire.emulator.host.sockets.control import DisconnectedError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire.cluster.multihost.core.messages import LinkStatus
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.roster import Roster
    from podwire.emulator.host.sockets.control import Call

RETRY_S: Final = 0.1
INTERCONNECT_TIMEOUT_S: Final = 3.0
# The interconnect closes a lost machine's streams shortly before it reports the loss.
REPORT_LAG_S: Final = 0.3
# Longer than a dead machine takes to count as lost, and shorter than a change's deadline.
RESPONSIVE_S: Final = 6.0


class UnreachableError(PodwireError):
    """Another machine did not respond."""


class Peers:
    """The other machines, according to the roster and this machine's interconnect."""

    def __init__(self, plan: Callable[[], ClusterPlan], on_change: Callable[[], None]) -> None:
        """``on_change`` is called when a machine is lost or returns."""
        member = plan().member
        assert member is not None
        self.own, self.is_first = member.name, member.is_first
        self._plan = plan
        self._on_change = on_change
        self.links: dict[str, LinkStatus] = {}
        self._received_at = 0.0
        self.down: frozenset[str] = frozenset()
        # The machines of the roster that have had a route since this supervisor started.
        self.seen: set[str] = set()
        self._reported = asyncio.Event()

    @property
    def roster(self) -> Roster:
        roster = self._plan().roster
        assert roster is not None
        return roster

    @property
    def first(self) -> str:
        """The name of the first machine."""
        return self.roster.first.name

    @property
    def live(self) -> list[str]:
        """The names of the other machines that are not lost."""
        return [name for name in self.roster.by_name if name != self.own and name not in self.down]

    def silent_s(self, machine: str) -> float:
        """Return the time since a machine was last heard from."""
        link = self.links.get(machine)
        return 0.0 if link is None else link["silent_s"] + time.monotonic() - self._received_at

    def lost(self, machine: str) -> str:
        """Return the text that names a lost machine; "" for any other."""
        if machine not in self.down:
            return ""
        return lost_text(machine, self.silent_s(machine))

    def address(self, machine: str) -> str:
        """Return the control address of a machine's supervisor."""
        plan = self._plan()
        is_own = machine == self.own
        return str(plan.socket("supervisor") if is_own else machine_socket(plan.sockets, machine))

    async def follow(self) -> None:
        """Follow the interconnect's links, also across its restarts, until cancelled."""
        while True:
            with contextlib.suppress(PodwireError, OSError):
                async with self._interconnect() as interconnect:
                    async for links in interconnect.links():
                        self.set_links(links)
            await asyncio.sleep(RETRY_S)

    async def until_seen(self, machine: str) -> None:
        """Wait until a machine has had a route."""
        while machine not in self.seen:
            self._reported.clear()
            await self._reported.wait()

    async def release(self) -> None:
        """Let the interconnect carry this machine's packets again."""
        with contextlib.suppress(PodwireError, OSError):
            async with (
                asyncio.timeout(INTERCONNECT_TIMEOUT_S),
                self._interconnect() as interconnect,
            ):
                await interconnect.release()

    def _interconnect(self) -> InterconnectClient:
        return InterconnectClient(self._plan().socket("gateway"))

    def set_links(self, links: list[LinkStatus]) -> None:
        """Take the interconnect's report."""
        self.links = {link["machine"]: link for link in links}
        self._received_at = time.monotonic()
        down = frozenset(link["machine"] for link in links if link["route"] == "down")
        self.seen = {name for name in self.links if name in self.seen or name not in down}
        self._reported.set()
        if down != self.down:
            self.down = down
            self._on_change()

    @contextlib.asynccontextmanager
    async def reach(self, machine: str, timeout_s: float | None) -> AsyncIterator[SharingClient]:
        """Connect to a machine's supervisor; raises UnreachableError, also for the calls inside."""
        if lost := self.lost(machine):
            raise UnreachableError(lost)
        client, is_connected = SharingClient(self.address(machine)), False
        started_at = time.monotonic()
        try:
            async with asyncio.timeout(timeout_s), client:
                is_connected = True
                yield client
        except TimeoutError:
            lost = lost_text(machine, time.monotonic() - started_at)
            raise UnreachableError(lost + client.outcome) from None
        except (UsageError, DisconnectedError, ConnectionError) as error:
            if is_connected and isinstance(error, UsageError):
                raise
            await asyncio.sleep(REPORT_LAG_S)
            lost = self.lost(machine) or f"machine {machine} is not responding"
            raise UnreachableError(lost + client.outcome) from None

    async def check_responsive(self, machine: str) -> None:
        """Raise UnreachableError if a machine that is not lost would apply a change only later."""
        if machine not in self.live:
            return
        try:
            async with self.reach(machine, RESPONSIVE_S) as client:
                await client.deadline()
        except UnreachableError:
            if machine in self.live:
                raise


def check_deadline(call: Call) -> None:
    """Raise PodwireError if the caller may have stopped waiting; see ``SharingClient.forward``."""
    if time.monotonic() > call.param("deadline", float, math.inf):
        raise PodwireError("a machine responded too late; nothing was changed")
