"""The control protocol: length-prefixed msgpack frames over a ``ControlTransport``.

A frame is a 4-byte big-endian length followed by a msgpack map.  A request is ``{"id", "call",
"params"}``; a response is ``{"id", "result"}`` or ``{"id", "error"}`` (with ``"usage": True`` for
invalid input).  A stream sends any number of ``{"id", "item"}`` before ``{"id", "result": None}``,
and stops early when the caller sends ``{"id", "cancel": True}`` or disconnects.  ``{"id", "feed":
value}`` goes to the running handler's ``Call.feed`` queue (the stdin of an exec).  Some methods
take over the connection and continue in another protocol.  Both ends must have the same version:
see ``base/control_frames.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from typing import TYPE_CHECKING, Any

import msgpack

from podwire.emulator.base import task_order
from podwire.emulator.base.control_frames import (
    MAX_FRAME_BYTES,
    any_version_request,
    check_version,
    frame,
    method_of,
    request,
    too_long,
    version_rejection,
)
from podwire.emulator.base.errors import PeerError, PodwireError, UsageError
from podwire.emulator.host.control.transport import UNIX_SOCKETS

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping

    from podwire.emulator.host.control.transport import Connector, ControlTransport

    Handler = Callable[["Call"], Awaitable[object] | AsyncGenerator[object]]
    TakeOver = Callable[["Call", asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

# stdin chunks a handler has not read yet: more than a person types, few enough for the memory.
MAX_FEED_ITEMS = 1024


class ControlError(PeerError):
    """The other end answered with an error; the text is the error's."""


class DisconnectedError(ControlError):
    """The connection ended before the response."""


class Call:
    """One request being served: its parameters and what the caller feeds while it runs."""

    __slots__ = ("feed", "method", "params")

    def __init__(self, method: str, params: Mapping[str, Any]) -> None:
        self.method = method
        self.params = params
        self.feed: asyncio.Queue[Any] = asyncio.Queue(MAX_FEED_ITEMS)

    def param(self, name: str, kind: type, default: Any = ...) -> Any:
        """Return a parameter of a type; UsageError if it is missing or of another type."""
        value = self.params.get(name, default)
        if value is ...:
            raise UsageError(f"{self.method}: parameter {name!r} is missing")
        if value is not default and not isinstance(value, kind):
            raise UsageError(f"{self.method}: parameter {name!r} must be {kind.__name__}")
        return value


async def _read_frame(reader: asyncio.StreamReader) -> dict[str, Any] | None:
    """Return the next message, None at a clean end; PeerError for anything that is not one."""
    try:
        head = await reader.readexactly(4)
        size = int.from_bytes(head, "big")
        if size > MAX_FRAME_BYTES:
            raise PeerError(too_long(size))
        body = await reader.readexactly(size)
    except asyncio.IncompleteReadError, ConnectionError:
        return None
    try:
        message = msgpack.unpackb(body, raw=False, strict_map_key=False)
    except (ValueError, msgpack.UnpackException) as error:
        raise PeerError(f"control frame is not msgpack: {error}") from None
    if not isinstance(message, dict) or not isinstance(message.get("id"), int):
        raise PeerError("control frame is not a map with an integer id")
    return message


def _forget(
    running: dict[int, tuple[asyncio.Task[None], Call]], number: int, _: asyncio.Task[None]
) -> None:
    running.pop(number, None)


class ControlServer:
    """Serves a table of handlers, keyed by method."""

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        log: logging.Logger,
        *,
        taking_over: Mapping[str, TakeOver] | None = None,
    ) -> None:
        self._handlers = dict(handlers)
        self._taking_over = dict(taking_over or {})
        self._log = log
        self._connections: set[asyncio.Task[None]] = set()
        self._stop_listening: Callable[[], None] | None = None
        self._is_closed = False

    async def listen(self, address: str, transport: ControlTransport = UNIX_SOCKETS) -> None:
        """Accept connections; raise UsageError if the address is in use or invalid, or OSError."""
        self._stop_listening = await transport.listen(address, self.accept)

    async def close(self) -> None:
        """Stop listening and cancel the running calls."""
        self._is_closed = True
        if self._stop_listening is not None:
            self._stop_listening()
            self._stop_listening = None
        for task in list(self._connections):
            task.cancel()
        # In a browser, the map's calls run on a loop of their own.
        loop = asyncio.get_running_loop()
        own = [task for task in self._connections if task.get_loop() is loop]
        await task_order.join(*own)

    async def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a connection, also one that another listener has accepted."""
        task = asyncio.current_task()
        assert task is not None
        self._connections.add(task)
        try:
            # The listener may have accepted it just before ``close``.
            if not self._is_closed:
                await self._serve(reader, writer)
        except asyncio.CancelledError:
            if not self._is_closed:
                raise
        finally:
            self._connections.discard(task)
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        running: dict[int, tuple[asyncio.Task[None], Call]] = {}
        # A request that waited while the process was suspended still starts.
        cancel_soon = asyncio.get_running_loop().call_soon
        client_version = None
        try:
            async with asyncio.TaskGroup() as group:
                while (message := await _read_frame(reader)) is not None:
                    number = message["id"]
                    client_version = client_version or message.get("version")
                    if message.get("cancel"):
                        if number in running:
                            cancel_soon(running.pop(number)[0].cancel)
                    elif "feed" in message:
                        if number in running:
                            _feed_call(running[number][1], message["feed"])
                    elif (method := method_of(message, client_version)) is None:
                        writer.write(frame(version_rejection(number)))
                        await writer.drain()
                    else:
                        params = message.get("params") or {}
                        if not isinstance(params, dict):
                            raise PeerError("control frame's params are not a map")
                        call = Call(method, params)
                        if take_over := self._taking_over.get(call.method):
                            await take_over(call, reader, writer)
                            break
                        task = group.create_task(
                            self._respond(number, call, writer), name=f"control.{call.method}"
                        )
                        running[number] = (task, call)
                        task.add_done_callback(functools.partial(_forget, running, number))
                for task, _ in list(running.values()):
                    cancel_soon(task.cancel)
        except* ConnectionError:
            pass
        except* PeerError as group:
            self._log.warning("control connection closed: %s", group.exceptions[0])

    async def _respond(self, number: int, call: Call, writer: asyncio.StreamWriter) -> None:
        handler = self._handlers.get(call.method)
        try:
            if handler is None:
                known = ", ".join(sorted(self._handlers))
                raise UsageError(f"unknown method {call.method!r} (this process serves: {known})")
            outcome = handler(call)
            result: object = None
            if inspect.isasyncgen(outcome):
                async with contextlib.aclosing(outcome):
                    async for item in outcome:
                        writer.write(frame({"id": number, "item": item}))
                        await writer.drain()
            else:
                assert inspect.isawaitable(outcome)
                result = await outcome
            writer.write(frame({"id": number, "result": result}))
        except PodwireError as error:
            usage = isinstance(error, UsageError)
            writer.write(frame({"id": number, "error": str(error), "usage": usage}))
        except ConnectionError:
            raise
        except OSError as error:
            where = f"{error.filename}: " if error.filename else ""
            writer.write(frame({"id": number, "error": f"{where}{error.strerror or error}"}))
        except Exception as error:  # the boundary: a handler's bug fails its own call only
            self._log.exception("%s failed", call.method)
            what = f"{call.method}: {type(error).__name__}: {error} (see the process's log)"
            writer.write(frame({"id": number, "error": what}))
        await writer.drain()


class ControlClient:
    """One connection to a control server; calls may overlap.

    Use it through ``NodeClient`` or ``SupervisorClient``, which have a typed method for each call.
    Calls raise OtherVersionError if the server has another version.  With ``any_version`` they do
    not, but can be only those of ``ANY_VERSION_METHODS``.
    """

    def __init__(
        self, address: str, transport: Connector = UNIX_SOCKETS, *, any_version: bool = False
    ) -> None:
        self._request = any_version_request if any_version else request
        self._address = address
        self._transport = transport
        self._writer: asyncio.StreamWriter | None = None
        self._reader_task: asyncio.Task[None] | None = None
        self._waiting: dict[int, asyncio.Queue[dict[str, Any] | None]] = {}
        self._next = 0
        # What calls get once the connection has ended: an error, or None if the other end left.
        self._last: dict[str, Any] | None = None

    async def __aenter__(self) -> ControlClient:
        reader, self._writer = await self._transport.connect(self._address)
        self._reader_task = asyncio.create_task(self._read(reader), name="control.client")
        return self

    async def __aexit__(self, *exc: object) -> None:
        # It is closed before the first wait, in which the caller may be cancelled.
        if self._writer is not None:
            self._writer.close()
        if self._reader_task is not None:
            self._reader_task.cancel()
            await task_order.join(self._reader_task)
        if self._writer is not None:
            with contextlib.suppress(ConnectionError):
                await self._writer.wait_closed()

    async def _read(self, reader: asyncio.StreamReader) -> None:
        try:
            while (message := await _read_frame(reader)) is not None:
                queue = self._waiting.get(message["id"])
                if queue is not None:
                    queue.put_nowait(message)
        except PeerError as error:
            self._last = {"error": str(error)}
        finally:
            for queue in self._waiting.values():
                queue.put_nowait(self._last)

    def _send(self, message: Mapping[str, Any]) -> None:
        assert self._writer is not None, "use 'async with ControlClient(address)'"
        self._writer.write(frame(message))

    def _open(
        self, method: str, params: Mapping[str, Any]
    ) -> tuple[int, asyncio.Queue[dict[str, Any] | None]]:
        queue: asyncio.Queue[dict[str, Any] | None] = asyncio.Queue()
        if self._reader_task is not None and self._reader_task.done():
            queue.put_nowait(self._last)
        # None selects the server's default.
        given = {name: value for name, value in params.items() if value is not None}
        self._send(self._request(self._next + 1, method, given))
        # Only now: after a first request that was too long to send, the next one has the version.
        self._next += 1
        self._waiting[self._next] = queue
        return self._next, queue

    async def call(self, method: str, **params: Any) -> Any:
        """Return the result; if the call failed, raise with the error's text.

        UsageError if it was raised as one, else ControlError.
        """
        number, queue = self._open(method, params)
        try:
            return _result_of(await queue.get(), method)
        finally:
            del self._waiting[number]

    async def stream(
        self, method: str, *, feed: AsyncIterator[Any] | None = None, **params: Any
    ) -> AsyncGenerator[Any]:
        """Yield the items of a streaming method; closing the generator cancels the call."""
        number, queue = self._open(method, params)
        feeder: asyncio.Task[None] | None = None
        if feed is not None:
            feeder = asyncio.create_task(self._feed(number, feed), name="control.feed")
        finished = False
        try:
            while True:
                message = await queue.get()
                if message is not None and "item" in message:
                    yield message["item"]
                    continue
                finished = True
                _result_of(message, method)
                return
        finally:
            if feeder is not None:
                feeder.cancel()
                await task_order.join(feeder)
            del self._waiting[number]
            if not finished:
                self._send({"id": number, "cancel": True})

    async def _feed(self, number: int, feed: AsyncIterator[Any]) -> None:
        async for value in feed:
            self._send({"id": number, "feed": value})
            if self._writer is not None:
                await self._writer.drain()


def _feed_call(call: Call, value: Any) -> None:
    """Pass a value to a handler; PeerError if too many are unread, rather than lose one."""
    try:
        call.feed.put_nowait(value)
    except asyncio.QueueFull:
        raise PeerError(
            f"{call.method}: more than {MAX_FEED_ITEMS} input chunks are waiting to be read"
        ) from None


def _result_of(message: dict[str, Any] | None, method: str) -> Any:
    if message is None:
        raise DisconnectedError(f"{method}: the process disconnected before it responded")
    if "error" in message:
        check_version(message)
        if message.get("usage"):
            raise UsageError(str(message["error"]))
        raise ControlError(str(message["error"]))
    return message.get("result")
