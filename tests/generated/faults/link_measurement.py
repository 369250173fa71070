"""Sends one case's traffic before, during and after its link faults, and checks each phase."""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final

from tests.generated.faults import traffic
from tests.generated.faults.link_scene import POD_PORT, until
from tests.generated.faults.placements import DEVICES, PLACEMENTS
from tests.generated.faults.promises import SLACK_S, Bounds, Effect, Promise, Wire
from tests.generated.faults.traffic import Exchange, Flow, now

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence
    from contextlib import AbstractAsyncContextManager

    from tests.generated.faults.link_scene import LinkScene
    from tests.generated.faults.rows import Case

    # A fault, and what it promises.
    Injection = tuple[AbstractAsyncContextManager[object], Effect]

# Messages through a fault.  In real time, all of them must fit into a socket's buffer.
MESSAGES: Final = {"virtual": 200, "real": 60}
# Messages before and after it, and of bystanders.
FEW: Final = 10
INTERVAL_S: Final = 0.001
BURST: Final = 10
SMALL_BYTES: Final = 200
# At most; it fits into one packet with every pod network.
BYSTANDER_BYTES: Final = 1300
# Three fragments with every MTU of a pod network.
FRAGMENTED_BYTES: Final = 3500
# The segments of one large TCP message, which the stack passes on as one GSO packet.
GSO_SEGMENTS: Final = 8
# Round trips with the nodes, after which a packet that has not arrived is lost.
ROUND_TRIPS: Final = 4
ETHERNET_BYTES: Final = 14
NODE_MTU: Final = 1500
# The cluster's own traffic during a measurement, at a node's interface and at a pod's.
CONTROL_BYTES: Final = 12_000
NEIGHBOR_BYTES: Final = 500
# The headers that a pod network adds to IPv4 and to IPv6.  Weave's are approximate.
TUNNEL_BYTES: Final = {
    "flannel": (Bounds(50, 50), Bounds(70, 70)),
    "calico": (Bounds(20, 20), Bounds(0, 0)),
    "gossip": (Bounds(20, 20), Bounds(50, 50)),
    "weave": (Bounds(40, 100),),
}


class Measurement:
    """One case in a running cluster."""

    def __init__(self, scene: LinkScene, case: Case) -> None:
        self.scene = scene
        self.values = case.values
        self.placement = PLACEMENTS[case.values["sides"]]
        self._protocol, self._packets = case.values["protocol"], case.values["packets"]
        self._is_virtual = case.setup.time == "virtual"
        self._is_ipv6 = case.setup.family != "ipv4"
        self._ends = self.placement.client, self.placement.server
        self._headers = (40 if self._is_ipv6 else 20) + (20 if self._protocol == "tcp" else 8)
        self._tunnel = TUNNEL_BYTES[case.setup.network][self._is_ipv6]
        self._mtu = min(scene.mtus[pod] for pod in self._ends)
        if self.placement.server not in ("host-1", "local"):
            # With IPv6, flannel's pods have a larger MTU than its tunnel.
            self._mtu = min(self._mtu, NODE_MTU - int(self._tunnel.low))
        self._count = MESSAGES[case.setup.time]
        full = self._mtu - self._headers
        self._size = {"small": SMALL_BYTES, "fragments": FRAGMENTED_BYTES}.get(self._packets, full)
        if self._packets == "gso":
            self._size, self._count = full * GSO_SEGMENTS, self._count // GSO_SEGMENTS
        elif self._packets == "fragments":
            self._count //= 2
        self.wire = self._wire()

    def _wire(self) -> Wire:
        added = Bounds(0, 0)
        if self.placement.is_at_machines and self.placement.client == "client":
            added = self._tunnel
        frame = ETHERNET_BYTES if self.values["sides"] in DEVICES else 0
        packets = math.ceil(self._size / (self._mtu - self._headers))
        largest = min(self._size + self._headers, self._mtu)
        # A fragment has a multiple of eight bytes, and other headers than a whole packet.
        play = 8 if self._packets == "fragments" else 0
        low, high = self._headers + frame + added.low - play, self._headers + frame + added.high
        total = Bounds(self._size + packets * low, self._size + packets * (high + play))
        most = largest
        if self._protocol == "tcp":  # It joins messages, which then share their headers.
            total, most = total._replace(low=self._size * (1 + low / self._mtu)), self._mtu
        other_bytes = CONTROL_BYTES if self.placement.is_at_machines else NEIGHBOR_BYTES
        return Wire(
            packets, total, Bounds(largest + added.low - play, most + added.high), other_bytes
        )

    def _promises(self, effects: Sequence[Effect]) -> tuple[Promise, Promise, Promise]:
        """Return the promises for requests, for responses and for round trips."""
        ports = (0,) if self._protocol == "ping" else (0, POD_PORT)
        effects = [each for each in effects if each.port in ports]
        direction = "both" if self.placement.is_symmetric else self.values["direction"]
        there, back = (effects if direction != other else [] for other in ("responses", "requests"))
        there_promise, back_promise, both_promise = (
            Promise(each, self.wire, self._is_virtual) for each in (there, back, there + back)
        )
        return there_promise, back_promise, both_promise

    async def run(self, injections: Sequence[Injection]) -> list[str]:
        """Return the broken promises."""
        scene, effects = self.scene, [effect for _, effect in injections]
        scene.ledger.errors.clear()
        for ends in self.placement.bystanders:
            await scene.until_reachable(*ends)
        size = self._size if self._packets in ("small", "fragments") else self._mtu
        await scene.until_reachable(*self._ends, self.values["via"], size)
        self._problems: list[str] = []
        async with contextlib.AsyncExitStack() as faults:

            async def inject() -> None:
                for fault, _ in injections:
                    await faults.enter_async_context(fault)

            if self._protocol == "ping":
                await inject()
                await asyncio.gather(self._ping("during", effects), self._check_bystanders())
                await self._heal(faults)
                await self._ping("after", [])
            else:
                await self._exchange(inject, faults, effects)
        if any(pod.startswith("host") for pod in self._ends):
            await scene.forget_path_mtus()
        errors = dict.fromkeys(scene.ledger.errors)
        if self._packets == "fragments" and any(each.corrupt for each in effects):
            # Bit errors in two fragments can cancel out in the datagram's checksum.
            errors.pop(f"a changed message of {self._size} bytes arrived", None)
        return [*self._problems, *errors]

    async def _heal(self, faults: contextlib.AsyncExitStack) -> None:
        await faults.aclose()
        await self.scene.until_reachable(*self._ends, self.values["via"])

    def _report(self, what: str, problems: Iterable[str]) -> None:
        self._problems += (f"{what}: {each}" for each in problems)

    async def _ping(self, phase: str, effects: Sequence[Effect]) -> None:
        promise = self._promises(effects)[2]
        count = self._count if effects else FEW
        # Without losses, ping exits at the last reply.
        wait_s = (
            promise.longest_delay_s + (0.05 if self._is_virtual else 1) if promise.loses else 60
        )
        address, _ = self.scene.address(self.placement.server)
        cluster, client = self.scene.cluster, self.placement.client
        leg, errors = await traffic.ping(cluster, client, address, count, self._size, wait_s)
        self._report(f"ping {phase} the fault", [*promise.broken_by_datagrams(leg), *errors])

    async def _check_bystanders(self) -> None:
        promise = Promise([], self.wire._replace(packets=1), self._is_virtual)
        for ends in self.placement.bystanders:
            with await self.scene.connect(*ends) as flow:
                exchange = Exchange()
                for _ in range(FEW):
                    flow.send(exchange, min(self._size, BYSTANDER_BYTES))
                await until(lambda: exchange.is_complete)  # noqa: B023 - it is called here
                await self.scene.catch_up()
            for leg in (exchange.requests, exchange.responses):
                self._report(f"bystanders {' and '.join(ends)}", promise.broken_by_datagrams(leg))

    async def _exchange(
        self,
        inject: Callable[[], Awaitable[None]],
        faults: contextlib.AsyncExitStack,
        effects: Sequence[Effect],
    ) -> None:
        """Measure UDP or TCP, with one socket for all phases."""
        is_old = self.values["flow"] == "old"
        if not is_old:
            await inject()
        connecting = asyncio.ensure_future(
            self.scene.connect(*self._ends, self._protocol, self.values["via"])
        )
        if is_old:
            await self._check_healthy("before", await connecting)
            await inject()
        exchange, round_trip = Exchange(), self._promises(effects)[2]
        try:
            await asyncio.gather(
                self._send_through(connecting, exchange, round_trip), self._check_bystanders()
            )
            healed_at = now()
            await self._heal(faults)
            flow = await connecting
        except BaseException:
            connecting.cancel()
            raise
        with flow:
            if self._protocol == "tcp":
                await until(lambda: exchange.is_complete)
            await self._check_healthy("after", flow)
        self._check("during", exchange, effects, healed_at)

    async def _send_through(
        self, connecting: asyncio.Future[Flow], exchange: Exchange, round_trip: Promise
    ) -> None:
        is_connecting = self._protocol == "tcp" and not connecting.done()
        if is_connecting and not await self._check_handshake(connecting, round_trip):
            return
        await self._send(await connecting, exchange, self._count)
        if not round_trip.loses:
            await until(lambda: exchange.is_complete)
        # Wait until nothing more arrives.  With a full queue, its time has passed then too.
        arrived = -1
        while arrived < (arrived := len(exchange.requests.arrivals + exchange.responses.arrivals)):
            await self._wait_for_packets(round_trip if round_trip.loses else None)

    async def _wait_for_packets(self, promise: Promise | None) -> None:
        await asyncio.sleep(promise.longest_delay_s if promise else 0)
        for _ in range(ROUND_TRIPS):
            await self.scene.catch_up()

    async def _check_handshake(self, connecting: asyncio.Future[Flow], round_trip: Promise) -> bool:
        """Return whether TCP connects, which it need not if the fault drops packets."""
        effects, began = round_trip.effects, now()
        if any(each.loss or each.corrupt for each in effects):
            await self._wait_for_packets(round_trip)
        else:
            await asyncio.wait([connecting])
        least_s = sum(max(each.delay - each.jitter, 0) for each in effects if not each.reorder)
        if connecting.done() and any(each.loss == 100 for each in effects):
            self._problems.append(f"TCP's handshake ended during the cut: {connecting}")
        elif connecting.done() and now() - began < least_s - SLACK_S:
            self._problems.append(f"TCP connected in {now() - began:.4f} s, not {least_s:g} s")
        return connecting.done()

    async def _send(self, flow: Flow, exchange: Exchange, count: int) -> None:
        # In real time, each pause costs a round trip, so that no buffer overflows.
        burst = BURST if self._packets == "burst" else 1
        for number in range(1, count + 1):
            flow.send(exchange, self._size)
            if number % burst == 0:
                await asyncio.sleep(INTERVAL_S * burst)
            if number % BURST == 0 and not self._is_virtual:
                await self.scene.catch_up()

    async def _check_healthy(self, phase: str, flow: Flow) -> None:
        await self._send(flow, exchange := Exchange(), FEW)
        await until(lambda: exchange.is_complete)
        await self.scene.catch_up()
        self._check(phase, exchange, [], math.inf)

    def _check(
        self, phase: str, exchange: Exchange, effects: Sequence[Effect], healed_at: float
    ) -> None:
        legs = {"requests": exchange.requests, "responses": exchange.responses}
        for (name, leg), promise in zip(legs.items(), self._promises(effects), strict=False):
            if self._protocol == "tcp":
                problems = promise.broken_by_stream(leg, healed_at)
            else:
                problems = promise.broken_by_datagrams(leg)
            self._report(f"{name} {phase} the fault", problems)
