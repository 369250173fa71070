"""The faults of links and programs, which the first machine stores and all machines apply.

Between machines, the list's version is a revision that the first machine counts.  Each supervisor
writes the list to its ``cuts.json``, and its nodes see only versions from their own machine.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from typing import TYPE_CHECKING, Final

from podwire.agents.node_base.core.fault_state import faults_message
from podwire.agents.node_base.fault_store import RESPONSE_TIMEOUT_S, distribute, send_to
from podwire.cluster.faults.stores import FileStore
from podwire.cluster.multihost.sharing.peers import UnreachableError, check_deadline
from podwire.cluster.spec.names import LAPTOP
from podwire.cluster.state.contents import SHARED_FAULTS
from podwire.emulator.base.control_methods import SharingMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.net.faults import from_json, pod_links, to_json

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable

    from podwire.agents.node_base.fault_store import Faults
    from podwire.cluster.multihost.sharing.peers import Peers
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport
    from podwire.emulator.host.control.sharing import Edited, StoredFaults
    from podwire.emulator.host.sockets.control import Call, Handler

# Each level waits longer than the one below it: for a machine, and for the first machine.
MACHINE_TIMEOUT_S: Final = RESPONSE_TIMEOUT_S + 5
FIRST_TIMEOUT_S: Final = MACHINE_TIMEOUT_S + 3
# A stored change is applied after this time if its author has not distributed it.
CATCH_UP_AFTER_S: Final = 1.0


class SharedFaults:
    """One supervisor's copy of the faults, and its part in changing them."""

    def __init__(self, supervisor: Supervisor, peers: Peers, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._peers = peers
        self._log = log
        # Called on the first machine when it has stored a change.
        self.on_stored: Callable[[], None] = lambda: None
        self._local = FileStore(supervisor.plan.directory, peers.address(peers.own))
        self._path = supervisor.plan.directory / SHARED_FAULTS
        self.stored: StoredFaults = {"revision": -1, "faults": []}
        self._faults: Faults = ()
        # The last revision that was sent to this machine's nodes; -1 if none, or if in doubt.
        self._applied = -1
        # False while ``cuts.json`` is outdated because writing it has failed.
        self._is_written = True
        self._adopted = asyncio.Event()
        self.handlers: dict[str, Handler] = {
            SharingMethod.EDIT_FAULTS: self._serve_edit,
            SharingMethod.SPREAD_FAULTS: self._serve_spread,
            SharingMethod.APPLY_FAULTS: self._serve_apply,
        }
        if peers.is_first:
            self.adopt(self._read())
            supervisor.faults.observe(faults_message(*self._local.read()))

    def _read(self) -> StoredFaults:
        try:
            stored = json.loads(self._path.read_bytes())
            faults = [*map(to_json, from_json(stored["faults"]))]
            return {"revision": int(stored["revision"]), "faults": faults}
        except FileNotFoundError:
            return {"revision": 0, "faults": []}
        except (OSError, ValueError, KeyError, TypeError, UsageError) as error:
            raise UsageError(
                f"{self._path}: cannot read the cluster's faults ({error}); delete the file to "
                "heal them"
            ) from None

    def adopt(self, stored: StoredFaults, *, force: bool = False) -> None:
        """Make a newer list the one that starting nodes read; raises PodwireError."""
        if force or stored["revision"] > self.stored["revision"]:
            self._faults = from_json(stored["faults"])
            self.stored = stored
            self._write()
            self._adopted.set()

    def _write(self) -> None:
        """Write the list for starting nodes.  Running ones get it even if the disk is full."""
        try:
            self._local.change(lambda _: self._faults)
        except PodwireError as error:
            if self._is_written:
                self._log.warning("%s; retrying", error)
            self._is_written = False
        else:
            if not self._is_written:
                self._applied = -1  # nodes may have read the old list meanwhile
            self._is_written = True

    async def keep_applied(self) -> None:
        """Apply the changes that were not distributed to this machine, until cancelled."""
        while await self._adopted.wait():
            self._adopted.clear()
            await asyncio.sleep(CATCH_UP_AFTER_S)
            if not self._is_written:
                self._write()
            if self._applied != self.stored["revision"] and not self._adopted.is_set():
                await self.catch_up()
            if not self._is_written:
                self._adopted.set()

    async def catch_up(self) -> None:
        """Have this machine's nodes apply the list, and learn which pods it affects."""
        try:
            if pod_links(self._faults):
                await distribute(self._local)
            else:
                await self._apply(self._current({}), "")
        except PodwireError as error:
            self._log.warning("cannot apply the cluster's faults: %s", error)

    def _current(self, message: FaultMessage) -> FaultMessage:
        return {**message, "version": self.stored["revision"], "faults": self.stored["faults"]}

    async def _serve_edit(self, call: Call) -> Edited:
        """Replace the list if it is still ``old``."""
        old, new = call.param("old", list), call.param("new", list)
        if not self._peers.is_first:
            try:
                async with self._peers.reach(self._peers.first, MACHINE_TIMEOUT_S) as first:
                    edited = await first.edit_faults(old, new)
            except UnreachableError as error:
                raise PodwireError(
                    f"the first machine stores the faults of links, pods and daemons, and {error}"
                ) from None
            self.adopt(edited["stored"])
            return edited
        await asyncio.gather(*map(self._peers.check_responsive, self._peers.live))
        check_deadline(call)
        is_current = from_json(old) == from_json(self.stored["faults"])
        if is_current:
            faults = [*map(to_json, from_json(new))]
            stored: StoredFaults = {"revision": self.stored["revision"] + 1, "faults": faults}
            try:
                replace_file(self._path, json.dumps(stored).encode())
            except OSError as error:
                raise PodwireError(f"cannot write {self._path}: {error.strerror}") from None
            self.adopt(stored)
            self.on_stored()
        return {"is_changed": is_current, "stored": self.stored}

    async def _serve_spread(self, call: Call) -> list[PodReport]:
        """Send a message to the nodes of all live machines, with one call for each machine.

        The first machine makes these calls if it responds, as it has a link to each machine.
        """
        message, skip = call.param("message", dict), call.param("skip", str, "")
        if "faults" in message:
            message = self._current(message)
        if not self._peers.is_first:
            with contextlib.suppress(UnreachableError):
                async with self._peers.reach(self._peers.first, FIRST_TIMEOUT_S) as first:
                    return await first.spread_faults(message, skip)
        silent: list[str] = []

        async def send(machine: str) -> list[PodReport]:
            try:
                async with self._peers.reach(machine, MACHINE_TIMEOUT_S) as client:
                    return await client.apply_faults(message, skip)
            except UnreachableError as error:
                if machine in self._peers.live:
                    silent.append(str(error))
                return []

        found = await asyncio.gather(self._apply(message, skip), *map(send, self._peers.live))
        if silent and "faults" in message:
            raise PodwireError(
                f"{'; '.join(silent)}: the faults were changed, but apply there only when it does"
            )
        return [report for reports in found for report in reports]

    async def _serve_apply(self, call: Call) -> list[PodReport]:
        return await self._apply(call.param("message", dict), call.param("skip", str, ""))

    async def _apply(self, message: FaultMessage, skip: str) -> list[PodReport]:
        """Send a message to this machine's nodes, except ``skip``, and return their reports."""
        if "faults" in message:
            self.adopt({"revision": int(message["version"]), "faults": message["faults"]})
            message = message | faults_message(time.monotonic(), self._faults)
            if not message.get("preliminary"):
                self._applied = self.stored["revision"]
        supervisor = self._supervisor
        supervisor.faults.observe(message)
        supervisor.topology.update()
        names = {LAPTOP, *(node.spec.name for node in supervisor.plan.nodes)} - {skip}
        states = [each for name, each in supervisor.components.items() if name in names]
        addresses = {str(supervisor.plan.socket(each.component)): each for each in states}
        silent = {address for address, each in addresses.items() if each.fault}
        return await send_to(addresses, self._local.connector, message, silent)
