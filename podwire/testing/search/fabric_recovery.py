"""Waits until a routed cluster has the BGP sessions and routes that it had before some faults."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.control.supervisor_messages import machines_of
from podwire.testing.commands import run_on_node

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Session
    from podwire.testing.backends.machines import Machines

    # A machine, a protocol and the peer's address.
    SessionKey = tuple[str, str, str]
    # A machine, and the text of one of its routes.
    Route = tuple[str, str]

POLL_S: Final = 0.2
# A route that stays away for so long while all sessions are up was withdrawn by the test itself.
SETTLE_S: Final = 10.0
# A route with its next hops, which are on indented lines.
_ROUTE: Final = re.compile(r"^\S.* proto bird\b.*(?:\n\s+nexthop.*)*", re.MULTILINE)


class FabricRecovery:
    """Compares the machines that speak BGP with their state at ``begin``."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._established: set[SessionKey] = set()
        self._routes: set[Route] = set()
        self._first_addresses: set[str] = set()

    async def begin(self) -> None:
        """Record the established sessions and the learned routes."""
        sessions, self._routes = await self._read()
        self._established = {key for key, session in sessions.items() if session["up"]}
        self._first_addresses = self._node_addresses()

    def _node_addresses(self) -> set[str]:
        return {
            address.partition("/")[0]
            for node in self._machines.initial_status["nodes"]
            for address in node.get("addresses", ())
        }

    async def wait(self, within_s: float) -> None:
        """Return when the sessions are back, and the routes are back or have stopped changing.

        Raises TimeoutError if a session is still missing after ``within_s``.
        """
        loop = asyncio.get_running_loop()
        began_at = changed_at = loop.time()
        previous_routes: set[Route] = set()
        while True:
            waited_s = loop.time() - began_at
            sessions, routes = await self._read()
            missing = self._missing_sessions(sessions, waited_s)
            if missing and waited_s > within_s:
                machine, protocol, peer = min(missing)
                raise TimeoutError(
                    f"chaos: all faults are healed, but the {protocol} session of {machine} with "
                    f"{peer} was not restored within {within_s:g} s; see cluster.diagnose()"
                )
            if missing or routes != previous_routes:
                changed_at = loop.time()
                previous_routes = routes
            is_settled = loop.time() - changed_at >= SETTLE_S or waited_s > within_s
            if not missing and (routes >= self._routes or is_settled):
                return
            await asyncio.sleep(POLL_S)

    def _missing_sessions(
        self, sessions: dict[SessionKey, Session], waited_s: float
    ) -> list[SessionKey]:
        """Return the formerly established sessions that are down, or may be about to go down."""
        routers = {router["name"] for router in self._machines.initial_status["routers"]}
        removed = self._first_addresses - self._node_addresses()
        missing = []
        for key in self._established & sessions.keys():
            machine, _, peer = key
            if peer in removed:
                continue
            session = sessions[key]
            # A router's short hold time can still expire until the peer's next message arrives.
            if not session["up"] or (machine in routers and session["silent_for_s"] > waited_s):
                missing.append(key)
        return missing

    async def _read(self) -> tuple[dict[SessionKey, Session], set[Route]]:
        """Return the sessions and BIRD's routes of all machines that are running."""
        sessions: dict[SessionKey, Session] = {}
        routes: set[Route] = set()

        async def read(name: str) -> None:
            async with self._machines.connect(name) as client:
                for session in await client.sessions():
                    sessions[name, session["protocol"], session["address"]] = session
                table = await run_on_node(client, ("ip", "route"))
            for route in _ROUTE.findall(table.stdout):
                routes.add((name, route))

        # The test may have stopped a machine itself.
        machines = machines_of(await self._machines.status())
        running = [machine["name"] for machine in machines if not machine["fault"]]
        await asyncio.gather(*map(read, running))
        return sessions, routes
