"""Serves the sockets of emulated namespaces to host programs: the node's side.

One connection to the node's control socket represents one emulated socket: after the request
``use_socket`` it carries the frames of ``socket_frames.py``.  ``remote_network.py`` is the other
side.  The request's parameters are one of:

- ``{"connect": [host, port], "local": [host, port] or None}``
- ``{"listen": [host, port], "backlog": n}``; for each connection an ACCEPTED frame comes, and
  another connection with ``{"accept": number}`` takes it
- ``{"bind": [host, port] or None, "remote": [host, port] or None}`` for UDP
- ``{"resolve": name}``

Each may have ``family``, which is ``socket.AF_INET`` or ``AF_INET6``.

The response is a map with the addresses, or with ``errno`` or ``gai`` and ``text``.  When the
program closes its connection, or exits, its socket is closed; when the socket's namespace loses its
programs, the serving task is cancelled and the program sees a reset.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.emulator.base import linux
from podwire.emulator.base.errors import PeerError, PodwireError
from podwire.emulator.net.aio.socket_frames import (
    END,
    HEAD_BYTES,
    Frame,
    Kind,
    data_frames,
    frame,
    frame_head,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping

    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_transport import StackTransport

READ_BYTES: Final = 64 * 1024
# Datagrams that wait for the program; a Linux socket's buffer holds some 250 small ones.
MAX_DATAGRAMS: Final = 256
# A program takes a new connection immediately; one that hangs must not keep it for ever.
ACCEPT_TIMEOUT_S: Final = 10.0


async def read_frame(reader: asyncio.StreamReader) -> Frame | None:
    """The next frame; None if the other end has closed."""
    try:
        kind, length = frame_head(await reader.readexactly(HEAD_BYTES))
        return Frame(kind, await reader.readexactly(length))
    except (asyncio.IncompleteReadError, ConnectionError):
        return None


class SocketServer:
    """Serves the requests of programs; ``accepted`` connections wait here to be taken."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._accepted: dict[int, tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}

    async def serve(
        self,
        request: Mapping[str, Any],
        network: StackNetwork,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        """Serve one request until one of both ends has closed."""
        family = request.get("family", 0)
        try:
            match request:
                case {"connect": [str(host), int(port)]}:
                    local = _address(request.get("local"))
                    await self._connect(network, (host, port), local, family, reader, writer)
                case {"accept": int(number)}:
                    await self._take(number, reader, writer)
                case {"listen": [str(host), int(port)], "backlog": int(backlog)}:
                    await self._listen(network, host, port, family, backlog, reader, writer)
                case {"bind": bound, "remote": remote}:
                    await _datagrams(
                        network, _address(bound), _address(remote), family, reader, writer
                    )
                case {"resolve": str(name)}:
                    _respond(writer, addresses=await network.getaddrinfo(name, family=family))
                case _:
                    raise PeerError(f"invalid socket request: {request!r:.200}")
        except socket.gaierror as error:
            _respond(writer, gai=linux.errno_of(error), text=error.strerror or "")
        except OSError as error:
            _respond(writer, errno=linux.errno_of(error), text=error.strerror or str(error))
        except PodwireError as error:
            _respond(writer, errno=0, text=str(error))

    async def _connect(
        self,
        network: StackNetwork,
        remote: tuple[str, int],
        local: tuple[str, int] | None,
        family: int,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        dialled = await _unless_closed(
            reader, network.open_connection(*remote, family=family, local_addr=local)
        )
        if dialled is not None:
            await _join(reader, writer, *dialled)

    async def _take(
        self, number: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        connection = self._accepted.pop(number, None)
        if connection is None:
            raise linux.error(linux.ECONNABORTED)
        await _join(reader, writer, *connection)

    async def _listen(
        self,
        network: StackNetwork,
        host: str,
        port: int,
        family: int,
        backlog: int,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        own: set[int] = set()

        def drop(number: int) -> None:
            own.discard(number)
            if connection := self._accepted.pop(number, None):
                connection[1].transport.abort()

        def accepted(pod_reader: asyncio.StreamReader, pod_writer: asyncio.StreamWriter) -> None:
            own.intersection_update(self._accepted)  # others were taken
            if len(own) >= max(1, backlog):
                pod_writer.transport.abort()
                return
            number = next(self._numbers)
            self._accepted[number] = pod_reader, pod_writer
            own.add(number)
            writer.write(frame(Kind.ACCEPTED, [number, *_ends(pod_writer)]))
            network.loop.call_later(ACCEPT_TIMEOUT_S, drop, number)

        server = await network.start_server(accepted, host, port, family=family, backlog=backlog)
        try:
            _respond(writer, local=server.address)
            await read_frame(reader)
        finally:
            server.close()
            for number in tuple(own):
                drop(number)


def _address(value: object) -> tuple[str, int] | None:
    match value:
        case None:
            return None
        case [str(host), int(port)]:
            return host, port
        case [str(host), int(port), int(), int(scope_id)]:
            return f"{host}%{scope_id}" if scope_id and "%" not in host else host, port
    raise PeerError(f"invalid address and port: {value!r:.100}")


def _respond(writer: asyncio.StreamWriter, **fields: Any) -> None:
    writer.write(frame(Kind.HEAD, fields))


def _ends(writer: asyncio.StreamWriter) -> tuple[Any, Any]:
    return writer.get_extra_info("peername"), writer.get_extra_info("sockname")


async def _unless_closed(
    reader: asyncio.StreamReader,
    dialling: Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]],
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter] | None:
    """The result, or None if the program gives up before; it sends nothing until it is answered."""
    dial = asyncio.ensure_future(dialling)
    closed = asyncio.create_task(reader.read(1), name="sockets.closed")
    try:
        await asyncio.wait({dial, closed}, return_when=asyncio.FIRST_COMPLETED)
        return dial.result() if dial.done() else None
    finally:
        for task in (closed, dial):
            task.cancel()
        await asyncio.wait({closed, dial})


async def _join(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    pod_reader: asyncio.StreamReader,
    pod_writer: asyncio.StreamWriter,
) -> None:
    """Carry the bytes of an emulated connection until the program closes it or it fails."""
    peer, local = _ends(pod_writer)
    _respond(writer, peer=peer, local=local)
    back = asyncio.create_task(_carry_back(pod_reader, writer), name="sockets.back")
    try:
        await _carry_out(reader, pod_writer)
        pod_writer.close()
    except asyncio.CancelledError:
        pod_writer.transport.abort()
        writer.write(frame(Kind.RESET, [104, "Connection reset by peer"]))
        raise
    finally:
        back.cancel()
        await asyncio.wait({back})


async def _carry_out(reader: asyncio.StreamReader, pod_writer: asyncio.StreamWriter) -> None:
    """Write what the program sends; returns when it has closed."""
    while (received := await read_frame(reader)) is not None:
        # A lost connection is reported by the other direction.
        with contextlib.suppress(OSError):
            if received.kind is Kind.DATA:
                pod_writer.write(received.data)
                await pod_writer.drain()
            elif received.kind is Kind.END:
                pod_writer.write_eof()
            elif received.kind is Kind.RESET:
                await asyncio.sleep(0)  # the kernel sends what was written before
                pod_writer.transport.abort()
            elif received.kind is Kind.KEEPALIVE:
                cast("StackTransport", pod_writer.transport).keep_alive(*received.value())


async def _carry_back(pod_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Send the program what arrives, its end, or why the connection failed."""
    with contextlib.suppress(ConnectionError):
        try:
            while data := await pod_reader.read(READ_BYTES):
                writer.writelines(data_frames(data))
                await writer.drain()
            writer.write(END)
        except OSError as error:
            writer.write(frame(Kind.RESET, [linux.errno_of(error), error.strerror or str(error)]))


class _Datagrams(asyncio.DatagramProtocol):
    """Sends a program the datagrams that arrive; too many that it does not read are lost."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._writer = writer

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        if self._writer.transport.get_write_buffer_size() < MAX_DATAGRAMS * 1024:
            self._writer.write(frame(Kind.DATAGRAM, [*addr, data]))

    def error_received(self, exc: Exception) -> None:
        if isinstance(exc, OSError):
            self._writer.write(frame(Kind.RESET, [linux.errno_of(exc), exc.strerror or str(exc)]))


async def _datagrams(
    network: StackNetwork,
    bound: tuple[str, int] | None,
    remote: tuple[str, int] | None,
    family: int,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    transport, _ = await network.create_datagram_endpoint(
        lambda: _Datagrams(writer), bound, remote, family=family
    )
    try:
        _respond(
            writer,
            peer=transport.get_extra_info("peername"),
            local=transport.get_extra_info("sockname"),
        )
        while (received := await read_frame(reader)) is not None:
            *address, data = received.value()
            transport.sendto(data, None if address[0] is None else tuple(address))
    finally:
        transport.close()
