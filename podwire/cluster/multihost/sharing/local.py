"""What a supervisor reads on its machine for commands that run on another: logs and health."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.state.log_lines import LogLines
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.state.log_lines import Entry

# A line has at most 64 KiB, so a batch fits into a control frame.
MAX_BATCH_LINES: Final = 200
FOLLOW_POLL_S: Final = 0.1


async def stream_logs(
    plan: ClusterPlan, component: str | None, *, follow: bool
) -> AsyncGenerator[list[Entry]]:
    """Yield batches of lines, and an empty one when all earlier lines have been sent."""
    logs = LogLines(plan.directory / "logs", component=component)
    for turn in itertools.count():
        entries = logs.entries()
        while batch := [*itertools.islice(entries, MAX_BATCH_LINES)]:
            yield batch
            await asyncio.sleep(0)
        if not turn:
            yield []
        if not follow:
            return
        await asyncio.sleep(FOLLOW_POLL_S)


async def probe_nodes(
    plan: ClusterPlan, names: Sequence[str], fields: Sequence[str], timeout_s: float
) -> dict[str, dict[str, Any]]:
    """Return some fields of the status of each node that responds in time."""
    found: dict[str, dict[str, Any]] = {}

    async def probe(name: str) -> None:
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(timeout_s), NodeClient(plan.socket(name)) as client:
                status: Mapping[str, Any] = await client.status()
            found[name] = {field: status[field] for field in fields if field in status}

    await asyncio.gather(*map(probe, names))
    return found
