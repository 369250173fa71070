"""An HTTP/1.1 client over the emulated TCP, for curl, wget and probes (RFC 9112).

It keeps the header lines unchanged, since commands can print them.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlsplit

from podwire.emulator.base.http_head import Head, head_lines, join_head, to_bytes, to_text
from podwire.emulator.base.http_urls import split_url
from podwire.emulator.net.addr import bracketed
from podwire.emulator.net.aio.happy_eyeballs import connect_first
from podwire.emulator.userland.shell.context import whole_number

if TYPE_CHECKING:
    import asyncio
    import ssl
    from collections.abc import AsyncIterator, Callable, Sequence

    from podwire.emulator.net.aio.stack import StackNetwork

# Limits of one header line and of all of them.  Real servers send headers of this size; larger ones
# are an attack or an error.
MAX_LINE_BYTES = 16 * 1024
MAX_HEAD_BYTES = 256 * 1024
CHUNK_BYTES = 64 * 1024
# How long curl waits for the first family before it also tries the second.
FALLBACK_S = 0.2


class EmptyReplyError(Exception):
    """The server closed the connection without an answer."""


class BadReplyError(Exception):
    """The answer is not valid HTTP."""


class ShortBodyError(Exception):
    """The server closed the connection before the end of the body; ``missing`` bytes are lost."""

    def __init__(self, missing: int) -> None:
        super().__init__(missing)
        self.missing = missing


def _escaped_path(rest: str) -> str:
    path, mark, query = rest.partition("#")[0].partition("?")
    return quote(to_bytes(path), safe="/%:@!$&'()*+,;=-._~") + mark + query


class Url(NamedTuple):
    """A parsed URL; ``target`` is path and query, as in the request line.

    ``userinfo`` is the text before ``@``, still percent-encoded; None if there is no ``@``.
    """

    scheme: str
    host: str
    port: int
    target: str
    userinfo: str | None = None
    # Whether ``authority`` includes the port even if it is the scheme's default.
    keeps_port: bool = False

    @classmethod
    def parse(cls, text: str, to_target: Callable[[str], str] = _escaped_path) -> Url:
        """Parse ``[http://]host[:port][/path]``; raises ValueError for a bad host or port.

        ``to_target`` converts everything from the path on, which each client does differently.
        """
        scheme, authority, rest = split_url(text)
        parts = urlsplit(f"//{authority}")
        if not parts.hostname:
            raise ValueError(text)
        port = parts.port or {"https": 443, "telnet": 23}.get(scheme, 80)
        target = to_target("/" + rest.removeprefix("/"))
        userinfo = authority.rpartition("@")[0] if "@" in authority else None
        return cls(scheme, parts.hostname.replace("%25", "%", 1), port, target, userinfo)

    @property
    def origin(self) -> tuple[str, str, int]:
        """The scheme, host and port (RFC 6454)."""
        return self.scheme, self.host, self.port

    @property
    def authority(self) -> str:
        """The value of the Host header: the port is omitted if it is the scheme's default."""
        usual = 443 if self.scheme == "https" else 80
        host = bracketed(self.host.partition("%")[0] if ":" in self.host else self.host)
        return host if self.port == usual and not self.keeps_port else f"{host}:{self.port}"


class Exchange:
    """A connection with one request; use it with ``async with``."""

    def __init__(
        self,
        network: StackNetwork,
        address: str | Sequence[str],
        port: int,
        *,
        sources: Sequence[str] = (),
        tls: ssl.SSLContext | None = None,
        server_name: str = "",
    ) -> None:
        """For https, ``tls`` is the context, and ``server_name`` the name in the certificate.

        Of several addresses the first that connects is used, from the source of its family.
        """
        self._tls = tls
        self._server_name = server_name
        self._network = network
        self._addresses = [address] if isinstance(address, str) else address
        self._port = port
        self._sources = sources
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None
        self.local: tuple[str, int] = ("", 0)
        self.address = self._addresses[0]
        # Called before each attempt to connect, and again with the error if it fails.
        self.on_attempt: Callable[[str, OSError | None], None] = lambda address, error: None

    async def __aenter__(self) -> Exchange:
        return self

    async def __aexit__(self, *exc: object) -> None:
        if self._writer is not None:
            self._writer.close()

    async def connect(self) -> None:
        """Connect; raises the errors of connect(2), and ssl.SSLError if the handshake fails."""
        self._reader, self._writer = await connect_first(self._addresses, self._dial, FALLBACK_S)
        self.local = (self._writer.get_extra_info("sockname") or ("", 0))[:2]
        if self._tls is not None:
            name = self._server_name or self.address
            try:
                await self._writer.start_tls(self._tls, server_hostname=name)
            except BaseException:
                self._writer.transport.abort()
                raise

    @property
    def has_connected(self) -> bool:
        """True once TCP has connected, even if the TLS handshake failed afterwards."""
        return self._writer is not None

    @property
    def streams(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """The open connection, for a protocol other than HTTP."""
        assert self._reader is not None, "connect first"
        assert self._writer is not None
        return self._reader, self._writer

    async def _dial(self, address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        sources = [each for each in self._sources if (":" in each) == (":" in address)]
        local = next(((each, 0) for each in sources or self._sources), None)
        self.on_attempt(address, None)
        try:
            streams = await self._network.open_connection(
                address, self._port, limit=MAX_LINE_BYTES, local_addr=local
            )
        except OSError as error:
            self.on_attempt(address, error)
            raise
        self.address = address
        return streams

    async def send(
        self,
        method: str,
        target: str,
        headers: Sequence[tuple[str, str]],
        body: bytes = b"",
        *,
        version: str = "1.1",
    ) -> None:
        """Send the request."""
        await self.send_lines(head_lines(f"{method} {target} HTTP/{version}", headers), body)

    async def send_lines(self, lines: Sequence[str], body: bytes) -> None:
        """Send a request whose request line and header lines are exactly these."""
        assert self._writer is not None, "connect first"
        self._writer.write(join_head(lines) + body)
        await self._writer.drain()

    async def head(self) -> Head:
        """Read status line and headers, skipping 1xx responses.

        Raises EmptyReplyError, BadReplyError or OSError.
        """
        while True:
            found = await self._one_head()
            if found.status >= 200 or found.status == 101:
                return found

    async def _one_head(self) -> Head:
        assert self._reader is not None, "connect first"
        first = await self._line()
        if not first:
            raise EmptyReplyError
        if not Head.parse([first]).version:
            raise BadReplyError(first[:80])
        lines, size = [first], len(first)
        while line := await self._line():
            lines.append(line)
            size += len(line)
            if size > MAX_HEAD_BYTES:
                raise BadReplyError("head too large")
        return Head.parse(lines)

    async def _line(self) -> str:
        assert self._reader is not None
        try:
            line = await self._reader.readline()
        except ValueError:
            raise BadReplyError("line too long") from None
        return to_text(line).rstrip("\r\n")

    async def body(self, method: str, head: Head) -> AsyncIterator[bytes]:
        """Yield the body in pieces; raises ShortBodyError if the connection closes too early."""
        assert self._reader is not None
        if method == "HEAD" or head.status in (204, 304):
            return
        if head.get("Transfer-Encoding").lower() == "chunked":
            async for data in self._chunks():
                yield data
            return
        left = whole_number(head.get("Content-Length"))
        if left is None:
            while data := await self._reader.read(CHUNK_BYTES):
                yield data
            return
        while left:
            data = await self._reader.read(min(left, CHUNK_BYTES))
            if not data:
                raise ShortBodyError(left)
            left -= len(data)
            yield data

    async def _chunks(self) -> AsyncIterator[bytes]:
        assert self._reader is not None
        while True:
            size_text = (await self._line()).partition(";")[0].strip()
            if not re.fullmatch(r"[0-9A-Fa-f]{1,15}", size_text):
                raise BadReplyError("bad chunk size")
            size = int(size_text, 16)
            if not size:
                while await self._line():
                    pass
                return
            while size:
                data = await self._reader.read(min(size, CHUNK_BYTES))
                if not data:
                    raise ShortBodyError(size)
                size -= len(data)
                yield data
            await self._line()
