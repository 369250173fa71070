"""The sockets of a DNS server: UDP and TCP on each port of its Corefile."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.base import linux
from podwire.emulator.net.addr import join_host_port, unmapped_host
from podwire.emulator.userland.dns.core.codec import Codec, Lasting
from podwire.emulator.userland.dns.core.message import (
    Client,
    NoReplyError,
    Reply,
    encode_query,
    encode_reply,
    parse_reply,
)
from podwire.emulator.userland.dns.exchange import send_queries

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.dns.core.message import Exchange, Handling, Request
    from podwire.emulator.userland.dns.core.server import DnsServer, Port

# The requests of each protocol that wait for other servers.  Further datagrams are dropped, and
# their clients retry; further requests over TCP get REFUSED.
MAX_WAITING: Final = 1000
# Idle TCP connections are closed after this time, as miekg/dns does.
IDLE_S: Final = 8.0


class DnsListener:
    """Serves all ports until closed."""

    def __init__(
        self,
        server: DnsServer,
        network: StackNetwork,
        clock: Clock,
        log: Callable[[str], None],
    ) -> None:
        self._server = server
        self._network = network
        self._clock = clock
        self._log = log
        self._codec = Codec()
        self._waiting: set[asyncio.Task[None]] = set()
        self._waiting_on_streams = 0
        self._sockets: dict[
            tuple[str, int], list[asyncio.BaseTransport | asyncio.AbstractServer]
        ] = {}
        # (protocol, type) of requests, and the rcode of replies.
        self.requests: Counter[tuple[str, int]] = Counter()
        self.replies: Counter[int] = Counter()

    async def start(self) -> None:
        """Bind every port; raises OSError, with CoreDNS's message, if one is not available."""
        for port in self._server.ports.values():
            try:
                await self._bind(port)
            except OSError as error:
                reason = linux.reason(error).lower()
                host = port.address if port.suffix else ""
                text = f"listen tcp {join_host_port(host, port.number)}: bind: {reason}"
                raise linux.error(linux.errno_of(error), text) from None

    async def _bind(self, port: Port) -> None:
        sockets = self._sockets[port.key] = []
        udp, _ = await self._network.create_datagram_endpoint(
            lambda: _Datagrams(self, port), local_addr=port.key
        )
        sockets.append(udp)
        sockets.append(
            await self._network.start_server(
                lambda reader, writer: self._serve(port, reader, writer), *port.key
            )
        )

    def _unbind(self, keys: Iterable[tuple[str, int]]) -> None:
        for key in keys:
            for each in self._sockets.pop(key):
                each.close()

    async def replace(self, server: DnsServer) -> None:
        """Answer as another server from now on; if a new port raises OSError, nothing changes."""
        ports = self._server.ports
        # First, because ``bind`` may move a port between one address and all of them.
        dropped = [key for key in ports if key not in server.ports]
        self._unbind(dropped)
        try:
            for key, port in server.ports.items():
                if key not in ports:
                    await self._bind(port)
        except OSError:
            self._unbind(self._sockets.keys() - ports.keys())
            for key in dropped:
                await self._bind(ports[key])
            raise
        self._server.ports = {key: ports.get(key, port) for key, port in server.ports.items()}
        for key, port in self._server.ports.items():
            port.zones = server.ports[key].zones
        self._server.unused = server.unused
        self._codec.forget()

    def close(self) -> None:
        """Close the sockets; requests that wait for other servers get no answer."""
        self._unbind([*self._sockets])
        for task in self._waiting:
            task.cancel()

    def receive(
        self, port: Port, data: bytes, peer: tuple[str, int], udp: asyncio.DatagramTransport
    ) -> None:
        """Respond to a datagram immediately, unless it must be forwarded."""
        client = Client(unmapped_host(peer[0]), peer[1], "udp")
        revision = self._server.names.revision
        if known := self._codec.known(port.key, data, revision):
            self._count(client, known.type, known.rcode)
            udp.sendto(data[:2] + known.answer[2:], peer)
            return
        try:
            request = self._codec.parse(data, client, self._clock.time())
        except NoReplyError:
            return
        if isinstance(request, bytes):
            udp.sendto(request, peer)
            return
        handling = port.answer(request)
        try:
            exchange = next(handling)
        except StopIteration as done:
            reply: Reply = done.value
            answer = self._encode(request, reply)
            if reply.lasting:
                lasting = Lasting(revision, answer, request.type, reply.rcode)
                self._codec.keep(port.key, data, lasting)
            udp.sendto(answer, peer)
            return
        except Exception as error:  # One question must not end the server.
            udp.sendto(self._failed(request, error), peer)
            return
        if len(self._waiting) >= MAX_WAITING:
            handling.close()
            return

        async def later() -> None:
            answer = await self._reply(request, handling, exchange)
            if not udp.is_closing():
                udp.sendto(answer, peer)

        task = asyncio.get_running_loop().create_task(later(), name="dns.request")
        self._waiting.add(task)
        task.add_done_callback(self._waiting.discard)

    def _count(self, client: Client, rdtype: int, rcode: int) -> None:
        self.requests[client.protocol, rdtype] += 1
        self.replies[rcode] += 1

    def _encode(self, request: Request, reply: Reply) -> bytes:
        """The reply's bytes, or SERVFAIL for records that a plugin made wrong."""
        self._count(request.client, request.type, reply.rcode)
        try:
            return self._codec.encode(request, reply)
        except Exception as error:  # One question must not end the server.
            return self._failed(request, error)

    def _failed(self, request: Request, error: Exception) -> bytes:
        self._log(f"[ERROR] {request.name}: {type(error).__name__}: {error}")
        return encode_reply(request, Reply(rcode=dns.rcode.SERVFAIL))

    async def _finish(self, handling: Handling, exchange: Exchange) -> Reply:
        """Ask the servers that the plugins want asked."""
        while True:
            reply = await self._query(exchange)
            try:
                exchange = handling.send(reply)
            except StopIteration as done:
                found: Reply = done.value
                return found

    async def _query(self, exchange: Exchange) -> Reply | None:
        server = (exchange.server, exchange.port)
        try:
            (data,) = await send_queries(
                self._network,
                server,
                [encode_query(exchange.request)],
                tcp=exchange.tcp,
                timeout_s=exchange.timeout_s,
            )
        except OSError:
            return None
        return parse_reply(data, exchange.request)

    async def _reply(self, request: Request, handling: Handling, exchange: Exchange) -> bytes:
        try:
            return self._encode(request, await self._finish(handling, exchange))
        except Exception as error:  # One question must not end the server.
            return self._failed(request, error)

    async def answer(self, port: Port, request: Request) -> bytes:
        """Answer a request that can wait: by TCP, or from inside the program."""
        handling = port.answer(request)
        try:
            exchange = next(handling)
        except StopIteration as done:
            return self._encode(request, done.value)
        except Exception as error:  # One question must not end the server.
            return self._failed(request, error)
        if self._waiting_on_streams >= MAX_WAITING:
            handling.close()
            return self._encode(request, Reply(rcode=dns.rcode.REFUSED))
        self._waiting_on_streams += 1
        try:
            return await self._reply(request, handling, exchange)
        finally:
            self._waiting_on_streams -= 1

    async def _serve(
        self, port: Port, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """One TCP connection: messages with their length before them."""
        peer = writer.get_extra_info("peername")
        client = Client(unmapped_host(peer[0]), peer[1], "tcp")
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                async with asyncio.timeout(IDLE_S):
                    length = int.from_bytes(await reader.readexactly(2))
                    data = await reader.readexactly(length)
                try:
                    request = self._codec.parse(data, client, self._clock.time())
                except NoReplyError:
                    break
                if isinstance(request, bytes):
                    answer = request
                else:
                    answer = await self.answer(port, request)
                writer.write(len(answer).to_bytes(2) + answer)
                await writer.drain()
        writer.close()


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, listener: DnsListener, port: Port) -> None:
        self._listener = listener
        self._port = port

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.DatagramTransport)
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._listener.receive(self._port, data, addr, self._transport)
