"""A member's supervisor follows the first machine's roster, and forwards changes of it there."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.member.welcome import check_roster
from podwire.cluster.spec.roster import Roster
from podwire.cluster.state.roster_file import supervisor_socket
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.sharing import SharingClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.sockets.control import ControlError

if TYPE_CHECKING:
    import logging
    from pathlib import Path

    from podwire.cluster.multihost.keeper import RosterKeeper
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Call, Handler

RETRY_S: Final = 0.1
LEAVE_TIMEOUT_S: Final = 2.0
# How long the interconnect of a removed machine may take to dial again and be rejected.
REJECTION_TIMEOUT_S: Final = 5.0
_FORWARDED: Final = (
    SupervisorMethod.ADD_NODE,
    SupervisorMethod.REMOVE_NODE,
    SupervisorMethod.REMOVE_MACHINE,
)


class Follower:
    """Applies each roster of the first machine, and ends this machine if it is not in one."""

    def __init__(self, supervisor: Supervisor, keeper: RosterKeeper, log: logging.Logger) -> None:
        assert supervisor.plan.member is not None
        self._supervisor = supervisor
        self._keeper = keeper
        self._log = log
        self._name = supervisor.plan.member.name
        self._fingerprint = keeper.roster.by_name[self._name].fingerprint
        self._is_current = asyncio.Event()
        self._has_ended = asyncio.Event()
        self.handlers: dict[str, Handler] = dict.fromkeys(_FORWARDED, self._forward)

    @property
    def _first(self) -> Path:
        return supervisor_socket(self._supervisor.plan, self._keeper.roster.first.name)

    async def until_current(self) -> None:
        """Wait for the first roster: nodes may have been removed while this machine was stopped."""
        await self._is_current.wait()

    async def run(self) -> None:
        """Follow the roster, also across restarts of the first machine, until cancelled."""
        try:
            await self._follow()
        finally:
            self._has_ended.set()

    async def _follow(self) -> None:
        first, was_lost = self._keeper.roster.first.name, False
        while True:
            is_following = False
            with contextlib.suppress(PodwireError, OSError):
                async with SupervisorClient(self._first) as client:
                    async for document in client.roster():
                        if was_lost:
                            self._log.info("the first machine, %s, is back", first)
                        is_following, was_lost = True, False
                        await self._apply(document)
            if is_following:
                was_lost = True
                self._log.warning("lost the first machine, %s; waiting for it to return", first)
            await asyncio.sleep(RETRY_S)

    async def _apply(self, document: dict[str, Any]) -> None:
        supervisor = self._supervisor
        try:
            roster = Roster.from_json(document)
            check_roster(roster, supervisor.plan.loopback_range)
        except (UsageError, KeyError, TypeError, AttributeError) as error:
            supervisor.reject(f"the first machine sent an invalid roster: {error}")
            return
        member, cluster = roster.by_name.get(self._name), supervisor.plan.spec.name
        if member is None:
            supervisor.reject(f"machine {self._name} was removed from cluster {cluster!r}")
        elif member.fingerprint != self._fingerprint:
            supervisor.reject(f"another host has joined cluster {cluster!r} as {self._name}")
        else:
            await self._keeper.apply(roster)
            self._is_current.set()

    async def _forward(self, call: Call) -> object:
        is_own_removal = call.method == SupervisorMethod.REMOVE_MACHINE and (
            call.param("machine", str) == self._name
        )
        first = self._keeper.roster.first.name
        async with contextlib.AsyncExitStack() as stack:
            try:
                client = await stack.enter_async_context(SharingClient(self._first))
                rosters = await stack.enter_async_context(SupervisorClient(self._first))
                # The stand-in of a lost machine accepts the connection, and then closes it.
                await client.deadline()
            except PodwireError, OSError:
                # The caller of a removal has already drained the nodes.
                undone = "changed" if call.method == SupervisorMethod.ADD_NODE else "removed"
                raise PodwireError(
                    f"the first machine, {first}, does not respond; nothing was {undone}"
                ) from None
            if is_own_removal:
                return await self._remove_self(client, call)
            result = await client.forward(call.method, call.params)
            revision = await _current_revision(rosters)
        # The next command on this machine sees the change.
        async with SupervisorClient(self._supervisor.plan.socket("supervisor")) as own:
            async for document in own.roster():
                if document["revision"] >= revision:
                    break
        return result

    async def _remove_self(self, first: SharingClient, call: Call) -> object:
        """Forward the removal of this machine, whose link may close before the response."""
        try:
            return await first.forward(call.method, call.params)
        except ControlError:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._has_ended.wait(), REJECTION_TIMEOUT_S)
                return []
            raise

    async def leave(self) -> None:
        """Leave the roster when the files are deleted, unless it holds nodes to return to."""
        if self._keeper.roster.by_name[self._name].nodes:
            return
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(LEAVE_TIMEOUT_S), SupervisorClient(self._first) as first:
                await first.remove_machine(self._name, {})


async def _current_revision(client: SupervisorClient) -> int:
    async with contextlib.aclosing(client.roster()) as rosters:
        return int((await anext(rosters))["revision"])
