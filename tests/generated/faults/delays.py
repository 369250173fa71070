"""Measures the delays of a slow target, and compares them with the manual's two distributions."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.faults.peer import PATIENCE_S, now, request

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from tests.generated.faults.peer import Peer

    Probe = Callable[[], Awaitable[object]]

# The probes of one kind are spread over more than two pauses, ten for each.
PROBES: Final = 24
PROBES_PER_DELAY: Final = 10
# The round trip without a fault in virtual time, at most.
ROUND_TRIP_S: Final = 0.02


class Delay(NamedTuple):
    """The delay of every response, or with ``pauses`` the maximum of evenly spread delays."""

    seconds: float
    pauses: bool

    def problems(self, what: str, times: Sequence[float], is_virtual: bool) -> list[str]:
        """Check round-trip times; only virtual time has a limit for each of them."""
        least, most = min(times) / self.seconds, max(times) / self.seconds
        # On a busy host, a process may need several of its short runs for each response.
        is_right = most - least > 0.5 if self.pauses else 0.98 <= least < 1.5
        if is_virtual:
            mean = sum(times) / len(times) / self.seconds
            is_right &= max(times) <= self.seconds + ROUND_TRIP_S
            is_right &= not self.pauses or (most > 0.85 and 0.3 < mean < 0.7)
        if is_right and len(times) == PROBES:
            return []
        promise = f"{'up to' if self.pauses else 'always'} {self.seconds} s"
        return [f"{what}: expected {promise}, got {' '.join(f'{each:.3f}' for each in times)}"]

    @property
    def interval_s(self) -> float:
        return self.seconds / PROBES_PER_DELAY

    async def times(self, probes: Sequence[Probe]) -> list[float]:
        """Start one probe in each interval, and return how long each has taken."""

        async def timed(number: int, probe: Probe) -> float:
            await asyncio.sleep(number * self.interval_s)
            began = now()
            await probe()
            return now() - began

        async with asyncio.timeout(PATIENCE_S):
            return await asyncio.gather(*map(timed, range(PROBES), probes, strict=False))


async def socket_probes(peer: Peer) -> dict[str, list[Probe]]:
    """Return probes by protocol.  Each has its own socket, so that none waits for another."""
    connections = await asyncio.gather(*(peer.connect() for _ in range(PROBES)))
    sockets = await asyncio.gather(*(peer.open_udp() for _ in range(PROBES)))
    return {
        "tcp": [functools.partial(request, each) for each in connections],
        "udp": [each.request for each in sockets],
    }
