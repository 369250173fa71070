"""UDP echoes between pairs of nodes, and the time from which all of them are answered."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import math
import struct
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

PORT: Final = 7007
# The time between the echoes of a pair that delivers.  More traffic would overload a busy host.
PERIOD_S: Final = 1.0
# An unanswered echo may be followed by another one this soon.
RETRY_S: Final = 0.1
# The retries that may be outstanding among all pairs.  Without a limit, late replies multiply the
# load, which delays the replies further, and a busy host never recovers although all routes work.
RETRY_WINDOW: Final = 4
# An echo counts as lost if it has no reply after this time.
TIMEOUT_S: Final = 1.0
# A network has recovered when it has answered every echo for this long.
STABLE_S: Final = 5.0
# Whether the message is a reply, and the number of its echo.
_MESSAGE: Final = struct.Struct("!?I")
# With the headers of Ethernet, IP and UDP.
FRAME_BYTES: Final = 14 + 20 + 8 + _MESSAGE.size


class Endpoints(Protocol):
    """A network with an address on each node."""

    addresses: Sequence[str]

    async def listen(
        self, node: int, port: int, factory: Callable[[], asyncio.DatagramProtocol]
    ) -> Any:
        """Open a UDP socket at a node's address, and return its transport."""


def _now() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class _Echo:
    pair: tuple[int, int]
    sent_at: float
    reply: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def is_answered(self) -> bool:
        return self.reply.is_set()


class _Responder(asyncio.DatagramProtocol):
    """Replies to requests, and records the replies that one node receives."""

    def __init__(self, echoes: Sequence[_Echo], frames_sent: list[int], node: int) -> None:
        self._frames_sent = frames_sent
        self._node = node
        self._echoes = echoes

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        is_reply, number = _MESSAGE.unpack(data)
        if not is_reply:
            self._transport.sendto(_MESSAGE.pack(True, number), addr)
            self._frames_sent[self._node] += 1
        elif _now() - self._echoes[number].sent_at <= TIMEOUT_S:
            self._echoes[number].reply.set()


class Echoes:
    """The echoes so far.  A reply proves that both directions of a pair deliver."""

    def __init__(self, addresses: Sequence[str], pairs: Sequence[tuple[int, int]]) -> None:
        self._addresses = addresses
        self._echoes: list[_Echo] = []
        self._retry_window = asyncio.Semaphore(RETRY_WINDOW)
        self.pairs = pairs or list(itertools.combinations(range(len(addresses)), 2))
        # The requests and replies of each node.
        self.frames_sent = [0] * len(addresses)

    def responder(self, node: int) -> asyncio.DatagramProtocol:
        """Create the protocol of a node's socket."""
        return _Responder(self._echoes, self.frames_sent, node)

    async def send(self, pair: tuple[int, int], transport: Any) -> None:
        """Send a pair's echoes from the socket of its first node, until cancelled."""
        await asyncio.sleep(PERIOD_S * self.pairs.index(pair) / len(self.pairs))
        while True:
            next_at = _now() + PERIOD_S
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(next_at):
                    await self._until_answered(pair, transport)
            await asyncio.sleep(next_at - _now())

    async def _until_answered(self, pair: tuple[int, int], transport: Any) -> None:
        echo = await self._exchange(pair, transport)
        while not echo.is_answered:
            async with self._retry_window:
                if not echo.is_answered:
                    echo = await self._exchange(pair, transport)

    async def _exchange(self, pair: tuple[int, int], transport: Any) -> _Echo:
        """Send an echo, and return it with its reply, or when a retry is due."""
        echo = _Echo(pair, _now())
        transport.sendto(_MESSAGE.pack(False, len(self._echoes)), (self._addresses[pair[1]], PORT))
        self._echoes.append(echo)
        self.frames_sent[pair[0]] += 1
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RETRY_S):
                await echo.reply.wait()
        return echo

    async def until_stable(self, since: float, limit_s: float) -> float | None:
        """Return the seconds from ``since`` until all pairs deliver, or None after ``limit_s``."""
        while _now() < since + limit_s + STABLE_S + TIMEOUT_S:
            await asyncio.sleep(RETRY_S)
            decided_until = _now() - TIMEOUT_S
            recovered_at = self._recovered_at(since, decided_until)
            if recovered_at + STABLE_S <= decided_until:
                return recovered_at - since
        return None

    def last_loss_s(self, since: float) -> float:
        """Return the seconds from ``since`` until the last lost echo was sent, or 0 without one."""
        unanswered = (echo.sent_at for echo in self._echoes if not echo.is_answered)
        decided_until = _now() - TIMEOUT_S
        return max((at - since for at in unanswered if since <= at <= decided_until), default=0.0)

    def _recovered_at(self, since: float, until: float) -> float:
        """Return when the last pair that lost echoes sent the first one after its last loss."""
        delivers_from = dict.fromkeys(self.pairs, since)
        for echo in self._echoes:
            if since <= echo.sent_at <= until:
                earliest = min(delivers_from[echo.pair], echo.sent_at)
                delivers_from[echo.pair] = earliest if echo.is_answered else math.inf
        return max(delivers_from.values())


@contextlib.asynccontextmanager
async def running_echoes(
    network: Endpoints, pairs: Sequence[tuple[int, int]] = ()
) -> AsyncIterator[Echoes]:
    """Exchange echoes during the block, by default between all pairs."""
    echoes = Echoes(network.addresses, pairs)
    async with contextlib.AsyncExitStack() as stack:
        transports = {}
        for node in sorted(set().union(*echoes.pairs)):
            responder = functools.partial(echoes.responder, node)
            transports[node] = await network.listen(node, PORT, responder)
            stack.callback(transports[node].close)
        group = await stack.enter_async_context(asyncio.TaskGroup())
        for pair in echoes.pairs:
            stack.callback(group.create_task(echoes.send(pair, transports[pair[0]])).cancel)
        yield echoes
