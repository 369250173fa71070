"""Streams the routing protocol's events while a page shows them: ``NodeClient.protocol``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.protocol import ProtocolReport

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import ProtocolEvent

INTERVAL_S: Final = 0.2


async def batches(
    services: Services, now: float, ignored: list[str]
) -> AsyncGenerator[list[ProtocolEvent], None]:
    """Yield a snapshot, and then the events of each interval; the hooks exist only meanwhile."""
    name, daemon = services.config.name, services.config.pod_network.units[0]
    report = ProtocolReport(name, now - asyncio.get_running_loop().time(), frozenset(ignored))
    gate, last = services.units[daemon].gate, ""
    with report.cleanup:
        assert services.pods is not None
        services.pods.watch_protocol(report)
        report.add("reset", routine=True)
        report.compare()
        while True:
            state = "up" if gate.is_open else "down" if gate.is_dead else "hung"
            if state != last:
                text = f"The {daemon} daemon of {name} is {state}"
                report.add("status", state=state, text=text, routine=not last and gate.is_open)
                last = state
            yield report.take()
            await asyncio.sleep(INTERVAL_S)
            if gate.is_open:
                report.compare()
