"""Waits until a routed cluster has the BGP sessions and routes that it had before some faults."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.control.supervisor_messages import machines_of
from podwire.emulator.testing.commands import run_on_node

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.testing.backends.machines import Machines

    # A machine, a protocol and the peer's address.
    Key = tuple[str, str, str]

POLL_S: Final = 0.2
# A route that stays away for so long while all sessions are up was withdrawn by the test itself.
SETTLE_S: Final = 10.0
# A route with its next hops, which are on indented lines.
_ROUTE: Final = re.compile(r"^\S.* proto bird\b.*(?:\n\s+nexthop.*)*", re.MULTILINE)


class FabricRecovery:
    """Compares the machines that speak BGP with their state at ``begin``."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._established: set[Key] = set()
        self._routes: set[tuple[str, str]] = set()

    async def begin(self) -> None:
        """Note the established sessions and the learned routes."""
        sessions, self._routes = await self._read()
        self._established = {key for key, each in sessions.items() if each["up"]}

    async def wait(self, within_s: float) -> None:
        """Return when they are back; raises TimeoutError, with a session that is not."""
        loop = asyncio.get_running_loop()
        routers = {each["name"] for each in self._machines.initial_status["routers"]}
        began_at = changed_at = loop.time()
        before: set[tuple[str, str]] = set()
        while True:
            passed_s = loop.time() - began_at
            sessions, routes = await self._read()
            # A router's short hold time can still expire until the peer's next message arrives.
            missing = [
                key
                for key in self._established & sessions.keys()
                if not sessions[key]["up"]
                or (key[0] in routers and sessions[key]["silent_for_s"] > passed_s)
            ]
            if missing and passed_s > within_s:
                name, protocol, peer = min(missing)
                raise TimeoutError(
                    f"chaos: all faults are healed, but the {protocol} session of {name} with "
                    f"{peer} was not restored within {within_s:g} s; see cluster.diagnose()"
                )
            if missing or routes != before:
                changed_at, before = loop.time(), routes
            is_settled = loop.time() - changed_at >= SETTLE_S or passed_s > within_s
            if not missing and (routes >= self._routes or is_settled):
                return
            await asyncio.sleep(POLL_S)

    async def _read(self) -> tuple[dict[Key, Session], set[tuple[str, str]]]:
        sessions: dict[Key, Session] = {}
        routes: set[tuple[str, str]] = set()

        async def read(name: str) -> None:
            async with self._machines.connect(name) as client:
                for each in await client.sessions():
                    sessions[name, each["protocol"], each["address"]] = each
                table = await run_on_node(client, ("ip", "route"))
            routes.update((name, each) for each in _ROUTE.findall(table.stdout))

        # The test may have stopped a machine itself.
        working = [each for each in machines_of(await self._machines.status()) if not each["fault"]]
        await asyncio.gather(*(read(each["name"]) for each in working))
        return sessions, routes
