"""DockerCoins' worker: random bytes from rng, their hash from hasher, the count into Redis.

It never exits: after any error it waits ten seconds and starts again.
"""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
)
from podwire.emulator.userland.workloads.dockercoins import (
    FAST_TAGS,
    TAGS,
    WORK_S,
    names_of,
    until_stopped,
    wants_debug,
)
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import ETC_FILES, Image
from podwire.emulator.userland.workloads.redis_client import PORT, RedisClient, RedisError

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.redis_client import Reply

REPORT_S: Final = 1.0
RESTART_S: Final = 10.0
FAST_WORK_S: Final = 0.01
_HEADERS: Final = (
    ("User-Agent", "python-requests/2.24.0"),
    ("Accept-Encoding", "gzip, deflate"),
    ("Accept", "*/*"),
    ("Connection", "keep-alive"),
)
# The most bytes of an answer that are read; the programs send 32 and 64.
MAX_BODY_BYTES: Final = 1024 * 1024


class WorkError(Exception):
    """What went wrong in a unit of work: the cause, and the error of the library that met it."""

    def __init__(self, cause: str, error: str) -> None:
        super().__init__(error)
        self.cause = cause
        self.error = error


def _described(error: OSError) -> tuple[int | str, str]:
    """The number and the text that Python shows for an error of the system."""
    if isinstance(error, socket.gaierror) or not linux.errno_of(error):
        return linux.errno_of(error) or "-", error.strerror or str(error)
    return linux.errno_of(error), linux.reason(error)


class Worker:
    """One run of the program."""

    def __init__(self, ctx: ContainerContext, work_s: float) -> None:
        self._ctx = ctx
        self._work_s = work_s
        self._debugging = wants_debug(ctx)
        self._redis: RedisClient | None = None

    def _log(self, level: str, text: str) -> None:
        self._ctx.print_error(f"{level}:__main__:{text}")

    def _debug(self, text: str) -> None:
        if self._debugging:
            self._log("DEBUG", text)

    async def run(self) -> None:
        """Work for ever."""
        try:
            while True:
                try:
                    await self._work()
                except WorkError as error:
                    self._log("ERROR", f"In work loop:\n{_traceback(error)}")
                self._log("ERROR", "Waiting 10s and restarting.")
                await asyncio.sleep(RESTART_S)
        finally:
            if self._redis is not None:
                self._redis.close()

    async def _work(self) -> None:
        done, report_at = 0, self._ctx.clock.monotonic()
        while True:
            if self._ctx.clock.monotonic() >= report_at:
                self._log("INFO", f"{done} units of work done, updating hash counter")
                await self._call_redis("INCRBY", "hashes", done)
                done, report_at = 0, self._ctx.clock.monotonic() + REPORT_S
            await self._unit()
            done += 1

    async def _unit(self) -> None:
        self._debug("Doing one unit of work")
        await asyncio.sleep(self._work_s)
        data = await self._fetch("GET", "rng", "/32")
        found = (await self._fetch("POST", "hasher", "/", data)).decode("utf-8", "replace")
        self._debug(f"Hash is {found[:8]}...")
        if not found.startswith("0"):
            return
        self._log("INFO", f"Coin found: {found[:8]}...")
        if not await self._call_redis("HSET", "wallet", found, data):
            self._log("INFO", "We already had that coin")

    async def _call_redis(self, *words: str | bytes | int) -> Reply:
        """Send a command; like the library, reconnect once if the connection has closed."""
        try:
            if self._redis is not None and not self._redis.lost.is_set():
                try:
                    return await self._redis.call(*words)
                except OSError:
                    self._debug("The connection to redis was closed")
            self._redis = None
            self._redis = await RedisClient.connect(self._ctx.network, "redis")
            return await self._redis.call(*words)
        except RedisError as error:
            text = str(error).removeprefix("ERR ")
            raise WorkError("", f"redis.exceptions.ResponseError: {text}") from None
        except OSError as error:
            kind = "redis.exceptions.ConnectionError"
            if self._redis is not None:
                raise WorkError("", f"{kind}: Connection closed by server.") from None
            number, text = _described(error)
            raise WorkError(
                _cause(error, number, text),
                f"{kind}: Error {number} connecting to redis:{PORT}. {text}.",
            ) from None

    async def _fetch(self, method: str, host: str, target: str, body: bytes = b"") -> bytes:
        """Ask over a new connection, so that kube-proxy chooses a pod for each request."""
        kind = (("Content-Type", "application/octet-stream"),) if body else ()
        size = (("Content-Length", str(len(body))),) if method == "POST" else ()
        received = bytearray()
        async with Exchange(self._ctx.network, host, 80) as exchange:
            try:
                await exchange.connect()
            except OSError as error:
                number, text = _described(error)
                raise WorkError(
                    _cause(error, number, text),
                    f"requests.exceptions.ConnectionError: HTTPConnectionPool(host='{host}', "
                    f"port=80): Max retries exceeded with url: {target} (Caused by "
                    "NewConnectionError('<urllib3.connection.HTTPConnection object>: Failed to "
                    f"establish a new connection: [Errno {number}] {text}'))",
                ) from None
            try:
                await exchange.send(method, target, (("Host", host), *_HEADERS, *kind, *size), body)
                head = await exchange.head()
                async for part in exchange.body(method, head):
                    received += part
                    if len(received) > MAX_BODY_BYTES:
                        raise BadReplyError(f"more than {MAX_BODY_BYTES} bytes")
            except (OSError, EmptyReplyError, BadReplyError, ShortBodyError) as error:
                cause = "RemoteDisconnected('Remote end closed connection without response')"
                if isinstance(error, OSError):
                    cause = "ConnectionError({!r}, {!r})".format(*_described(error))
                elif isinstance(error, BadReplyError):
                    cause = f"BadStatusLine({str(error)!r})"
                raise WorkError(
                    "", f"requests.exceptions.ConnectionError: ('Connection aborted.', {cause})"
                ) from None
        return bytes(received)


def _cause(error: OSError, number: int | str, text: str) -> str:
    name = "socket.gaierror" if isinstance(error, socket.gaierror) else type(error).__name__
    return f"{name}: [Errno {number}] {text}"


def _traceback(error: WorkError) -> str:
    """Python's form, without the lines of the libraries."""
    begin = 'Traceback (most recent call last):\n  File "worker.py", in work_loop\n'
    between = "\n\nDuring handling of the above exception, another exception occurred:\n\n"
    first = f"{begin}{error.cause}{between}" if error.cause else ""
    return f"{first}{begin}{error.error}"


async def worker(ctx: ContainerContext) -> int:
    """Work until SIGTERM."""
    await until_stopped(ctx, Worker(ctx, WORK_S).run())
    return 0


async def fast_worker(ctx: ContainerContext) -> int:
    """The next version, which waits less for itself."""
    await until_stopped(ctx, Worker(ctx, FAST_WORK_S).run())
    return 0


def _at_tag(image: Image, tag: str) -> Image:
    return (
        replace(image, programs={"python": checked(fast_worker, script="worker.py")})
        if tag in FAST_TAGS
        else image
    )


IMAGE: Final = Image(
    names=names_of("worker"),
    tags=TAGS,
    size_bytes=57_316_112,
    cmd=("python", "worker.py"),
    style="busybox",
    libc="musl",
    programs={"python": checked(worker, script="worker.py")},
    files=ETC_FILES,
    at_tag=_at_tag,
    summary="DockerCoins: calls rng and hasher, and counts hashes in redis",
)
