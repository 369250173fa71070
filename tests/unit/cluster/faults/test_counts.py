"""Reading the counts of faults from nodes that cannot report them."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING, Any

from podwire.cluster.faults.counts import FaultCount, Ledger, read_tallies
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.host.sockets.control import ControlServer
from podwire.emulator.net.faults import LinkFault, machines

if TYPE_CHECKING:
    from pathlib import Path

CUT = LinkFault(machines("node-0"))


async def count_with(methods: dict[str, Any], folder: Path, timeout_s: float) -> FaultCount:
    address = str(folder / "n")
    status: Any = {"nodes": [{"name": "node-0", "control": address}], "clients": [], "routers": []}
    server = ControlServer(methods, logging.getLogger("node"))
    await server.listen(address, UNIX_SOCKETS)
    ledger = Ledger()
    try:
        ledger.add(await read_tallies(status, UNIX_SOCKETS, timeout_s))
    finally:
        await server.close()
    return ledger.count(CUT)


async def test_a_node_that_hangs_is_named(tmp_path: Path) -> None:
    methods = {"fault_tallies": lambda _: asyncio.Event().wait()}
    assert await count_with(methods, tmp_path, 0.01) == FaultCount(0, 0, ("node-0",))
