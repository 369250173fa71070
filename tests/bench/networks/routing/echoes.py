"""UDP echoes between all pairs of nodes, and the time from which all of them are answered."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import struct
import time
from typing import TYPE_CHECKING, Any, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

PORT: Final = 7007
# Each pair exchanges one echo in this time, which is also the resolution of the result.
PERIOD_S: Final = 0.25
# A network has recovered when it has answered every echo for this long.
STABLE_S: Final = 5.0
# An echo counts as lost if it has no reply after this time.
TIMEOUT_S: Final = 1.0
_STABLE_ROUNDS: Final = round(STABLE_S / PERIOD_S)
# Whether the message is a reply, and the number of its round.
_MESSAGE: Final = struct.Struct("!?I")


class Endpoints(Protocol):
    """A network with an address on each node."""

    addresses: Sequence[str]

    async def listen(
        self, node: int, port: int, factory: Callable[[], asyncio.DatagramProtocol]
    ) -> Any:
        """Open a UDP socket at a node's address, and return its transport."""


class _Round:
    """One echo for each pair."""

    def __init__(self) -> None:
        self.sent_at = time.monotonic()
        self.answered: set[tuple[int, str]] = set()


class _Responder(asyncio.DatagramProtocol):
    """Replies to requests, and records the replies that one node receives."""

    def __init__(self, node: int, rounds: list[_Round]) -> None:
        self._node = node
        self._rounds = rounds

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        is_reply, number = _MESSAGE.unpack(data)
        if not is_reply:
            self._transport.sendto(_MESSAGE.pack(True, number), addr)
        elif time.monotonic() - self._rounds[number].sent_at <= TIMEOUT_S:
            self._rounds[number].answered.add((self._node, addr[0]))


class Echoes:
    """The rounds of echoes so far.  A reply proves that both directions of a pair deliver."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self._pairs = list(itertools.combinations(range(len(addresses)), 2))
        self.rounds: list[_Round] = []

    async def send(self, transports: Sequence[Any]) -> None:
        """Send rounds until cancelled."""
        while True:
            request = _MESSAGE.pack(False, len(self.rounds))
            self.rounds.append(_Round())
            for source, target in self._pairs:
                transports[source].sendto(request, (self._addresses[target], PORT))
            await asyncio.sleep(PERIOD_S)

    async def until_stable(self, since: float, limit_s: float) -> float | None:
        """Return the seconds from ``since`` to the first round of a stable period, or None."""
        while time.monotonic() < since + limit_s + STABLE_S:
            await asyncio.sleep(PERIOD_S)
            complete: list[_Round] = []
            for each in self.rounds:
                if each.sent_at < since:
                    continue
                complete = [*complete, each] if len(each.answered) == len(self._pairs) else []
                if len(complete) > _STABLE_ROUNDS:
                    return complete[0].sent_at - since
        return None


@contextlib.asynccontextmanager
async def running_echoes(network: Endpoints) -> AsyncIterator[Echoes]:
    """Exchange echoes between all pairs during the block."""
    echoes = Echoes(network.addresses)
    async with contextlib.AsyncExitStack() as stack:
        transports = []
        for node in range(len(network.addresses)):
            transport = await network.listen(
                node, PORT, lambda node=node: _Responder(node, echoes.rounds)
            )
            stack.callback(transport.close)
            transports.append(transport)
        group = await stack.enter_async_context(asyncio.TaskGroup())
        stack.callback(group.create_task(echoes.send(transports)).cancel)
        yield echoes
