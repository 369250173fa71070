"""A program that talks to an echo server, and reports what it sees when the server fails.

Silence can be observed only for a limited time, while a busy host can delay anything else.  Each
probe therefore gets the expected outcome, which determines how long it waits.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import re
import socket
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

    from podwire import Cluster

# The pod that the peer runs in, and the port of the echo servers for TCP and UDP.
CLIENT: Final = "client"
PORT: Final = 7
# How long silence is observed, and how long anything else may take.
QUIET_S: Final = 0.5
PATIENCE_S: Final = 30.0

RESPONSE: Final = "a response"
SILENCE: Final = "silence"
END_OF_FILE: Final = "end of file"
RESET: Final = "a reset"
REFUSED: Final = "a refusal"
ACCEPTED: Final = "an accepted connection"

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class View(NamedTuple):
    """An outcome for each kind of traffic; an empty one is not probed."""

    # Established connections: one only reads, and one sends a request.
    idle: str = ""
    busy: str = ""
    new: str = ""
    udp: str = ""
    ping: str = ""


HEALTHY: Final = View(SILENCE, RESPONSE, ACCEPTED, RESPONSE, RESPONSE)


def now() -> float:
    return asyncio.get_running_loop().time()


async def outcome(probe: Awaitable[object], expected: str) -> str:
    """Return how a probe ends; its own result counts only if it is an outcome or end of file."""
    try:
        async with asyncio.timeout(QUIET_S if expected == SILENCE else PATIENCE_S):
            result = await probe
    except TimeoutError:
        return SILENCE
    except ConnectionRefusedError:
        return REFUSED
    except ConnectionResetError:
        return RESET
    except OSError as error:
        # The pod network may have removed its route to a silent node already.
        if error.errno in (errno.EHOSTUNREACH, errno.ENETUNREACH):
            return SILENCE
        raise
    if result == b"":
        return END_OF_FILE
    return result if isinstance(result, str) else RESPONSE


async def check(what: str, probe: Awaitable[object], expected: str) -> list[str]:
    """Return a problem if a probe has another outcome."""
    seen = await outcome(probe, expected)
    return [] if seen == expected else [f"{what}: expected {expected}, got {seen}"]


async def check_all(checks: Mapping[str, Awaitable[list[str]]]) -> list[str]:
    """Run checks concurrently, and prefix their problems with their keys."""
    found = await asyncio.gather(*checks.values())
    return [f"{key}, {each}" for key, own in zip(checks, found, strict=True) for each in own]


async def until_response(probe: Callable[[], Awaitable[object]]) -> None:
    """Repeat a probe until it succeeds; the caller limits the time."""
    while True:
        with contextlib.suppress(OSError):
            async with asyncio.timeout(2 * QUIET_S):
                if await probe():
                    return
        await asyncio.sleep(QUIET_S / 5)


class Datagrams(asyncio.DatagramProtocol):
    """A connected UDP socket."""

    def __init__(self) -> None:
        self.received: asyncio.Queue[bytes | Exception] = asyncio.Queue()

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.received.put_nowait(data)

    def error_received(self, exc: Exception) -> None:
        self.received.put_nowait(exc)

    async def receive(self) -> bytes:
        if isinstance(item := await self.received.get(), Exception):
            raise item
        return item

    async def request(self) -> bytes:
        self.transport.sendto(b"?")
        return await self.receive()


async def request(connection: Connection) -> bytes:
    """Send a byte, and return the response."""
    connection[1].write(b"?")
    return await connection[0].read(1)


class Peer:
    """The sockets from ``CLIENT`` to one address."""

    idle: Connection
    busy: Connection
    datagrams: Datagrams

    def __init__(self, cluster: Cluster, address: str, sockets: contextlib.ExitStack) -> None:
        self.address = address
        self._cluster, self._sockets = cluster, sockets
        self._network = cluster.network(CLIENT)

    async def connect(self, port: int = PORT) -> Connection:
        connection = await self._network.open_connection(self.address, port)
        self._sockets.callback(connection[1].close)
        return connection

    async def open_udp(self, port: int = PORT) -> Datagrams:
        transport, datagrams = await self._network.create_datagram_endpoint(
            Datagrams, remote_addr=(self.address, port)
        )
        self._sockets.callback(transport.close)
        return datagrams

    async def establish(self) -> bool:
        """Open the sockets that a fault will find, and use each once."""
        self.idle, self.busy = await self.connect(), await self.connect()
        self.datagrams = await self.open_udp()
        requests = request(self.idle), request(self.busy), self.datagrams.request()
        return all(await asyncio.gather(*requests))

    async def check(self, expected: View) -> list[str]:
        """Probe all kinds of traffic concurrently, and return the differences."""
        probes: dict[str, Callable[[], Awaitable[object]]] = {
            "udp": self.datagrams.request,
            "idle": lambda: self.idle[0].read(1),
            "busy": lambda: request(self.busy),
            "new": self._try_connecting,
            "ping": self._try_pinging,
        }
        wanted = {name: each for name, each in expected._asdict().items() if each}
        checks = (check(name, probes[name](), wanted[name]) for name in probes if name in wanted)
        return [problem for found in await asyncio.gather(*checks) for problem in found]

    async def _try_connecting(self) -> str:
        await self.connect()
        return ACCEPTED

    async def _try_pinging(self) -> str:
        return RESPONSE if await self.ping_times(1, 1) else SILENCE

    async def ping_times(self, count: int, interval_s: float) -> list[float]:
        """Return the round-trip times of pings, in seconds."""
        options = f"-c {count} -i {interval_s:.3f} -W {PATIENCE_S:.0f}".split()
        done = await self._cluster.exec(CLIENT, "ping", *options, self.address)
        return [float(each) / 1000 for each in re.findall(r"time=([\d.]+)", done.stdout)]


@contextlib.asynccontextmanager
async def peers(cluster: Cluster, addresses: Mapping[str, str]) -> AsyncIterator[dict[str, Peer]]:
    """Connect to servers as soon as they respond, and yield a peer for each name."""
    with contextlib.ExitStack() as sockets:
        found = {name: Peer(cluster, address, sockets) for name, address in addresses.items()}
        async with asyncio.timeout(2 * PATIENCE_S):
            await asyncio.gather(*(until_response(each.establish) for each in found.values()))
        yield found


class _Echo(asyncio.Protocol, asyncio.DatagramProtocol):
    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._transport.write(data)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self._transport.sendto(data, addr)


async def echo_server() -> None:
    """Return all data to its sender, in both IP versions."""
    loop = asyncio.get_running_loop()
    await loop.create_datagram_endpoint(_Echo, ("::", PORT), family=socket.AF_INET6)
    await (await loop.create_server(_Echo, port=PORT)).serve_forever()
