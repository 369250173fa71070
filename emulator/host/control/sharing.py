"""The typed client of the methods that supervisors serve in a cluster on many machines."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING, Any, Final, TypedDict, cast

from podwire.emulator.base import linux
from podwire.emulator.base.control_methods import SharingMethod
from podwire.emulator.host.control.client import TypedClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import FaultMessage, PodReport

# A supervisor discards a change that it reads later than this.  Callers wait longer.
CHANGE_TIMEOUT_S: Final = 7.0


class StoredFaults(TypedDict):
    """The faults of links and programs; the first machine counts their revisions."""

    revision: int
    faults: list[dict[str, Any]]


class Edited(TypedDict):
    """The result of ``edit_faults``."""

    is_changed: bool
    stored: StoredFaults


class Update(TypedDict):
    """What is new for a member: the ``Report`` of some machines, and the faults if they changed."""

    reports: dict[str, Any]
    faults: StoredFaults | None


class SharingClient(TypedClient):
    """A connection to a supervisor, with one method for each ``SharingMethod``."""

    # The end of the error message if the supervisor stops responding.
    outcome = ""

    async def deadline(self) -> float:
        """Return the time by which a change must arrive, on the supervisor's monotonic clock.

        Raises TimeoutError.
        """
        started_at = time.monotonic()
        self.outcome = "; nothing was changed"
        try:
            async with asyncio.timeout(CHANGE_TIMEOUT_S):
                clock = await self._call(SharingMethod.CLOCK)
        except TimeoutError:
            raise linux.error(linux.ETIMEDOUT, f"no response{self.outcome}") from None
        return float(clock) + CHANGE_TIMEOUT_S - (time.monotonic() - started_at)

    async def forward(self, method: str, params: Mapping[str, Any]) -> object:
        """Request a change, which a suspended supervisor does not apply when it resumes."""
        deadline = await self.deadline()
        self.outcome = "; the change may have been applied (see 'podwire status')"
        return await self._call(method, **{**params, "deadline": deadline})

    def share(self, machine: str, reports: AsyncIterator[Any]) -> AsyncGenerator[Update]:
        """Send a member's reports to the first machine, and yield its updates."""
        return self._stream(SharingMethod.SHARE, feed=reports, machine=machine)

    async def report(self) -> Any:
        """Return the machine's whole ``Report``."""
        return await self._call(SharingMethod.REPORT)

    async def edit_faults(self, old: list[dict[str, Any]], new: list[dict[str, Any]]) -> Edited:
        """Have the first machine store new faults, unless its list is no longer ``old``."""
        return cast(
            "Edited", await self.forward(SharingMethod.EDIT_FAULTS, {"old": old, "new": new})
        )

    async def spread_faults(self, message: FaultMessage, skip: str = "") -> list[PodReport]:
        """Send a message to the nodes of all machines, except ``skip``; return their reports."""
        reports = await self._call(SharingMethod.SPREAD_FAULTS, message=message, skip=skip)
        return cast("list[PodReport]", reports)

    async def apply_faults(self, message: FaultMessage, skip: str = "") -> list[PodReport]:
        """Like ``spread_faults``, for the nodes of this supervisor only."""
        reports = await self._call(SharingMethod.APPLY_FAULTS, message=message, skip=skip)
        return cast("list[PodReport]", reports)

    def logs(self, component: str | None, *, follow: bool) -> AsyncGenerator[list[Any]]:
        """Yield batches of (day, time, line); an empty batch follows the existing lines."""
        return self._stream(SharingMethod.LOGS, component=component, follow=follow)

    async def probe_nodes(
        self, nodes: Sequence[str], fields: Sequence[str], timeout_s: float
    ) -> dict[str, dict[str, Any]]:
        """Return some fields of the status of each of the machine's nodes that responds in time."""
        found = await self._call(
            SharingMethod.PROBE_NODES, nodes=[*nodes], fields=[*fields], timeout_s=float(timeout_s)
        )
        return cast("dict[str, dict[str, Any]]", found)
