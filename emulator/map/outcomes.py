"""Follows the flows of a small cluster between the map's polls, as ``podwire diagnose`` does."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.diagnosis.core import causes
from podwire.emulator.diagnosis.lasting_findings import findings_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# The share of the time in which the nodes follow flows.
TIME_SHARE: Final = 0.1
# A machine that hangs prolongs a round without using the CPU.
MAX_PAUSE_S: Final = 10.0
HEALTHY_PAUSE_S: Final = 2.0


class WatchedOutcomes:
    """``findings`` are those that only the nodes can derive, and that two rounds have had."""

    def __init__(self, transport: Connector) -> None:
        self._transport = transport
        self._next: asyncio.Queue[tuple[Evidence, ClusterStatus]] = asyncio.Queue(1)
        self.findings: list[Finding] = []
        # The last round had a finding for the first time.
        self.is_unconfirmed = False

    def offer(self, evidence: Evidence, status: ClusterStatus) -> None:
        """Make this the evidence of the next round."""
        if self._next.full():
            self._next.get_nowait()
        self._next.put_nowait((evidence, status))

    async def run(self) -> None:
        """Take rounds until cancelled."""
        clock = asyncio.get_running_loop().time
        earlier: set[object] = set()
        while True:
            evidence, status = await self._next.get()
            started = clock()
            with suggesting_for(status["name"]):
                checked = {(each.kind, each.subject) for each in causes.diagnose(evidence)}
                found = await findings_of(evidence, status, self._transport)
            new = {(each.kind, each.subject): each for each in found if not each.is_note}
            # The nodes can have changed since the evidence was read.
            self.findings = [new[key] for key in new if key in earlier and key not in checked]
            earlier = {*new.keys() - checked}
            self.is_unconfirmed = len(earlier) > len(self.findings)
            pause_s = min(MAX_PAUSE_S, (clock() - started) / TIME_SHARE)
            await asyncio.sleep(pause_s if earlier else max(pause_s, HEALTHY_PAUSE_S))
