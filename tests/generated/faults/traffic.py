"""Sends numbered messages between pods, and records when each one leaves and arrives.

The server sends a new message for each one that arrives.  Both ends run in this process and have
one clock, so the requests and the responses are measured separately.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
import struct
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    import podwire

# A message begins with its number and its size.
_HEADER: Final = struct.Struct("!II")
_PING_REPLY: Final = re.compile(r"bytes from .*icmp_seq=(\d+) .*time=([\d.]+) ms")
# The shortest that ping allows.
PING_INTERVAL_S: Final = 0.002


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class Leg:
    """What happened to the messages of one direction."""

    # When each message left, by its number.
    sent: dict[int, float] = field(default_factory=dict)
    # The numbers and times of all arrivals, in their order.
    arrivals: list[tuple[int, float]] = field(default_factory=list)

    @property
    def is_complete(self) -> bool:
        return len({number for number, _ in self.arrivals}) == len(self.sent)


@dataclass
class Exchange:
    """Some requests and their responses."""

    requests: Leg = field(default_factory=Leg)
    responses: Leg = field(default_factory=Leg)

    @property
    def is_complete(self) -> bool:
        return self.requests.is_complete and self.responses.is_complete


class Ledger:
    """Creates the messages of one cluster, and recognizes them when they arrive."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        # The leg of each message, and that of its responses.
        self._legs: dict[int, tuple[Leg, Leg | None]] = {}
        # Changed messages, and errors of sockets.
        self.errors: list[str] = []

    def create(self, size: int, leg: Leg, responses: Leg | None = None) -> bytes:
        """Return a message that leaves now."""
        number = next(self._numbers)
        self._legs[number] = leg, responses
        leg.sent[number] = now()
        return _content(number, size)

    def receive(self, data: bytes) -> bytes:
        """Record an arrival, and return the response, if there is one."""
        number, size = _HEADER.unpack_from(data.ljust(_HEADER.size))
        if number not in self._legs or size != len(data) or data != _content(number, size):
            self.errors.append(f"a changed message of {len(data)} bytes arrived")
            return b""
        leg, responses = self._legs[number]
        leg.arrivals.append((number, now()))
        return b"" if responses is None else self.create(size, responses)


def _content(number: int, size: int) -> bytes:
    return (_HEADER.pack(number, size) * (size // _HEADER.size + 1))[:size]


class Datagrams(asyncio.DatagramProtocol):
    """Either end of a UDP flow."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if response := self._ledger.receive(data):
            self._transport.sendto(response, addr)

    def error_received(self, exc: Exception) -> None:
        self._ledger.errors.append(f"a UDP socket reported {exc!r}")


class Stream(asyncio.Protocol):
    """Either end of a TCP connection."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._buffer = b""

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) >= _HEADER.size:
            size = max(_HEADER.unpack_from(self._buffer)[1], _HEADER.size)
            if len(self._buffer) < size:
                return
            message, self._buffer = self._buffer[:size], self._buffer[size:]
            if response := self._ledger.receive(message):
                self._transport.write(response)

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is not None:
            self._ledger.errors.append(f"a TCP socket reported {exc!r}")


class Flow(contextlib.AbstractContextManager["Flow"]):
    """A client's socket."""

    def __init__(self, ledger: Ledger, transport: Any, write: Callable[[bytes], None]) -> None:
        self._ledger = ledger
        self._transport = transport
        self._write = write

    def send(self, exchange: Exchange, size: int) -> None:
        """Send one request."""
        self._write(self._ledger.create(size, exchange.requests, exchange.responses))

    def __exit__(self, *_: object) -> None:
        self._transport.close()


async def connect(ledger: Ledger, network: Any, protocol: str, address: tuple[str, int]) -> Flow:
    """Open a socket in a pod's network."""
    if protocol == "tcp":
        transport, _ = await network.create_connection(lambda: Stream(ledger), *address)
        return Flow(ledger, transport, transport.write)
    transport, _ = await network.create_datagram_endpoint(
        lambda: Datagrams(ledger), remote_addr=address
    )
    return Flow(ledger, transport, transport.sendto)


async def ping(
    cluster: podwire.Cluster, pod: str, address: str, count: int, size: int, wait_s: float
) -> tuple[Leg, list[str]]:
    """Return the round trips, as if ping had sent them on time, and the errors that it printed."""
    namespace, _, name = pod.rpartition("/")
    # The last request only keeps ping running for the copies of the one before it.
    options = f"-c {count + 1} -i {PING_INTERVAL_S} -s {size} -W {wait_s:.3f}".split()
    done = await cluster.exec(name, "ping", *options, address, namespace=namespace or "default")
    leg = Leg({number: number * PING_INTERVAL_S for number in range(1, count + 1)})
    for number, time_ms in _PING_REPLY.findall(done.stdout):
        if int(number) in leg.sent:
            leg.arrivals.append((int(number), leg.sent[int(number)] + float(time_ms) / 1000))
    return leg, [*re.findall("^From .*", done.stdout, re.MULTILINE), *done.stderr.splitlines()][:1]
