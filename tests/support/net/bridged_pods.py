"""Pods behind the bridge of one node, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import loop_clock
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.net.kernel_timers import SingleKernelTimer
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.emulator.net.aio.stack import Resolver

EPOCH_S: Final = 1_525_874_322.0
LIMIT_S: Final = 1000.0


class BridgedPods:
    """A node's bridge; pods have addresses in 10.2.59.0/24."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.clock = loop_clock(loop, EPOCH_S)
        self._kernel = Kernel("w1", clock=loop.time, rng=random.Random(3))
        SingleKernelTimer(self._kernel)
        self._kernel.root.link_add("cni0", "bridge", mac=b"\x02\0\0\0\0\x02")
        self._kernel.root.link_set("cni0", up=True)

    def add_network(self, host: int, resolver: Resolver | None = None) -> StackNetwork:
        """The network of a pod with the address 10.2.59.``host``."""
        root, space = self._kernel.root, self._kernel.netns_add(f"pod{host}")
        mac = b"\x0a\0\0\0" + host.to_bytes(2, "big")
        space.link_set("lo", up=True)
        space.link_add("eth0", "veth", mac=mac, peer=f"veth{host}", peer_ns=root)
        root.link_set(f"veth{host}", master="cni0", up=True)
        space.link_set("eth0", up=True)
        space.addr_add("eth0", parse_ip(f"10.2.59.{host}"), 24)
        space.route_replace(Route(Prefix(0, 0), dev="eth0", gateway=parse_ip("10.2.59.1")))
        return StackNetwork(space, resolver=resolver)

    def unplug(self, host: int) -> None:
        """Take a pod's link down."""
        self._kernel.root.link_set(f"veth{host}", up=False)

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition."""
        await until(condition, within_s=LIMIT_S, every_s=0.01)

    async def close(self) -> None:
        """Stop what still runs."""


def run_scenario[P: BridgedPods](
    pods: Callable[[], P], scenario: Callable[[P], Coroutine[Any, Any, None]]
) -> None:
    """Run a scenario with pods in virtual time."""
    loop = SimLoop()

    async def run() -> None:
        made = pods()
        try:
            await scenario(made)
        finally:
            await made.close()

    with contextlib.closing(loop):
        asyncio.set_event_loop(loop)
        try:
            loop.run_until_complete(run())
        finally:
            asyncio.set_event_loop(None)
