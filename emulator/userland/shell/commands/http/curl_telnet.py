"""curl's telnet:// (RFC 854), which is mostly used to test a TCP port."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.http import CHUNK_BYTES

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.userland.shell.commands.http.curl_write_out import Transfer
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.http import Exchange

_IAC: Final = b"\xff"
_COMMAND: Final = re.compile(rb"\xff(?:([\xfb-\xfe])(.)|[^\xfb-\xfe]|(?P<cut>.?\Z))", re.DOTALL)
# Every option is refused: WILL with DONT, and DO with WONT.
_REFUSALS: Final = {b"\xfb": b"\xfe", b"\xfd": b"\xfc"}


def decode(received: bytes) -> tuple[bytes, bytes, bytes]:
    """Return the data without commands, the replies to them, and an incomplete last command."""
    data, replies, rest, at = b"", b"", b"", 0
    for command in _COMMAND.finditer(received):
        data += received[at : command.start()] + (_IAC if command[0] == _IAC * 2 else b"")
        if command[1] in _REFUSALS:
            replies += _IAC + _REFUSALS[command[1]] + command[2]
        at, rest = command.end(), b"" if command["cut"] is None else command[0]
    return data + received[at:], replies, rest


async def session(
    ctx: ShellContext, exchange: Exchange, transfer: Transfer
) -> AsyncGenerator[bytes]:
    """Send standard input and yield the server's data, until the server closes the connection."""
    reader, writer = exchange.streams

    async def send() -> None:
        # The receiving side reports a broken connection.
        with contextlib.suppress(OSError):
            while data := await ctx.read():
                transfer.sent += len(data)
                writer.write(data.replace(_IAC, _IAC * 2))
                await writer.drain()

    sender, rest = asyncio.create_task(send(), name="curl.telnet"), b""
    try:
        while received := await reader.read(CHUNK_BYTES):
            transfer.size += len(received)
            data, replies, rest = decode(rest + received)
            if replies:
                writer.write(replies)
                await writer.drain()
            yield data
    finally:
        sender.cancel()
