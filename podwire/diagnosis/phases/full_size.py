"""Sends a full-size segment in each direction of real TCP connections.

Probes neither use nor teach path MTUs, because a learned one can hide a black hole for ten minutes.
Only a real program, which uses the host's kernel, can learn one from its response.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.flows.walked_paths import MAX_MTU_STEPS
from podwire.diagnosis.core.packets.exchanges import Probed, arrival, interrupted, probed
from podwire.diagnosis.phases.shared import Phase

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.emulator.host.control.node_messages import PlannedProbe, Step


# On a slow path, a full-size probe gets the time of this many round trips in addition.
FULL_SIZE_ROUND_TRIPS: Final = 3


class FullSize(Phase):
    """The probes that show a path on which only small packets pass."""

    async def transfer(self, connects: Sequence[Exchange]) -> None:
        """Probe connections like ``connects``, to each endpoint and over each path."""
        self.log.probes += await self._cover(connects, self._both_ways)

    async def _both_ways(self, connect: Exchange) -> list[Probed]:
        """Open a connection, and send a full-size segment from the client and from the server."""
        sender = self.sender
        timeout_s = self._timeout_s + FULL_SIZE_ROUND_TRIPS * (connect.round_trip_s or 0.0)
        address, port = connect.address, connect.port
        # Through a Service with several endpoints, the connection could go to any of them.
        endpoints = [endpoint for origin, endpoint in self.log.links if origin == address]
        if sender.client.pod and len(endpoints) > 1:
            address, port = connect.endpoint, connect.endpoint_port
        opening = await sender.plan(address, port)
        # The server ignores its learned path MTU only for a SYN that it knows as a probe.
        hold = partial(sender.source.probe_hold, opening, timeout_s)
        plans, _ = await sender.record([opening], timeout_s, hold)
        try:
            probes = await self._in_turn(plans, timeout_s)
        finally:
            await sender.source.probe_release(opening)
        # Both directions belong to the address that was dialed, and to the endpoint behind it.
        relabeled = []
        for probe in probes:
            exchange = replace(
                probe.exchange,
                address=connect.address,
                port=connect.port,
                endpoint=probes[0].exchange.endpoint,
                endpoint_port=probes[0].exchange.endpoint_port,
            )
            relabeled.append(probe._replace(exchange=exchange))
        return relabeled

    async def _in_turn(self, plans: Sequence[PlannedProbe], timeout_s: float) -> list[Probed]:
        """Send each full-size probe from the machine at which the previous one has arrived."""
        probes = []
        node = self.sender.client.node
        for plan in plans:
            probe = await self._one_way(node, plan, timeout_s)
            if probe is None:
                break
            probes.append(probe)
            delivery = arrival(probe.exchange.steps)
            if probe.exchange.failed or delivery is None:
                break
            node = delivery["node"]
        return probes

    async def _one_way(self, node: str, plan: PlannedProbe, timeout_s: float) -> Probed | None:
        """Send a full-size segment, and smaller ones as path MTU discovery would."""
        mtu = 0  # no limit
        all_too_big: list[Step] = []
        for _ in range(MAX_MTU_STEPS):
            send = partial(self.sender.nodes[node].probe_full_size, plan, mtu, timeout_s)
            outcome, (steps,) = await self.sender.record([plan], timeout_s, send)
            if outcome is None:
                return interrupted(plan, steps)
            too_big = [step for step in steps if step["mtu"]]
            all_too_big += too_big
            if outcome["ok"] and too_big and arrival(steps) is None:
                mtu = min(step["mtu"] for step in too_big)
            elif not outcome["ok"] and not too_big and timeout_s < self._patience_s / 2:
                # A busy host or a random loss must not pass for a black hole.
                timeout_s = self._patience_s / 2
            else:
                break
        assert outcome is not None
        for step in all_too_big:
            if outcome["ok"] and step["node"] in self.sender.routers:
                self.log.notes.append(
                    f"{step['node']} forwards at most {step['mtu']} bytes; "
                    "its ICMP error makes TCP send less"
                )
        return probed("full-size", plan, outcome, steps)
