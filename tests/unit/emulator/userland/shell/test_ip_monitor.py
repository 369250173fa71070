"""``ip monitor`` prints each change, also one that is undone immediately."""

from __future__ import annotations

import asyncio
import re

from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import memory, place


async def test_a_route_flap_is_printed_with_timestamps() -> None:
    ctx = place(memory())
    monitor = asyncio.create_task(run_command(ctx, ["ip", "-t", "monitor", "route"]))
    async with asyncio.timeout(30):
        while not ctx.kernel.watchers:
            await asyncio.sleep(0)
        route = Route(Prefix.parse("10.9.0.0/16"), type=RouteType.BLACKHOLE, table="7")
        ctx.ns.route_add(route)
        ctx.ns.link_add("d0", "dummy")
        ctx.ns.route_del(route)
        ctx.interrupt.set()
        assert await monitor == 130
    stamp, text = r"Timestamp: .* \d+ usec\n", "blackhole 10.9.0.0/16 table 7 \n"
    assert re.fullmatch(f"{stamp}{text}{stamp}Deleted {text}", ctx.stdout.text)
    assert not ctx.kernel.watchers
