"""The protocol between a machine's hub and the API server: one upgraded connection for everything.

A frame is a length and a msgpack list.  The hub sends ``[Call, number, *arguments]``.  The server
sends ``[revision, [[Message, *arguments], …]]``: with that frame, the hub has every change of its
feeds up to the revision.  Replies and changes share one order, so a hub that reads from memory
after the reply to ``READ`` returns what the server would have returned.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgpack

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Sequence

    Headers = Sequence[tuple[str, str]]

PROTOCOL: Final = "podwire-hub"
UPGRADED: Final = (
    f"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n\r\n"
).encode()
# A request of the maximum size, or MAX_RENEWALS patches with their tokens.
MAX_CALL_BYTES: Final = 16 * 1024 * 1024
# All objects of a kind; etcd's whole database has 2 GiB by default.
MAX_UPDATE_BYTES: Final = 2**31
# Unanswered requests of one hub.  More would only wait in the server, which is one event loop.
MAX_CALLS: Final = 64
MAX_RENEWALS: Final = 1000


class Call(IntEnum):
    """What the hub sends."""

    # Method, target, headers, body.  Returns a ``Response``.
    REQUEST = 1
    # Target, headers, (group, version, plural), ``Feed``.  Authorizes a list or watch, and starts
    # the feed unless it runs.  Returns None, or the ``Response`` of a failure.
    READ = 2
    # A list of (node, Authorization header, patch of its Lease).  Returns a boolean for each.
    RENEW = 3
    # ``Feed``.  Stops it, without a reply.
    DROP = 4


class Message(IntEnum):
    """What the server sends."""

    # The call's number, and its result.
    REPLY = 1
    # ``Feed``, the revision since which it is unchanged, and a list of (key, value, revision).
    LOAD = 2
    # ``Feed``, key, value, revision.  The value is None if the object has left the feed.
    CHANGE = 3
    # ``Feed``.  It has ended because the server lost events.
    LOST = 4


class Feed(NamedTuple):
    """The objects of a directory; with ``field``, only those that have this value there."""

    directory: str
    field: str = ""
    value: str = ""


class Response(NamedTuple):
    """An HTTP response."""

    status: int
    headers: Headers
    body: bytes


def frame(*parts: object) -> bytes:
    data: bytes = msgpack.packb(parts, unicode_errors="surrogateescape")
    return len(data).to_bytes(4) + data


async def read_frame(reader: asyncio.StreamReader, limit: int) -> Any:
    """Return the next frame, with tuples for lists; raises EOFError, OSError or ValueError."""
    size = int.from_bytes(await reader.readexactly(4))
    if size > limit:
        raise ValueError(f"a frame of {size} bytes exceeds the limit of {limit}")
    data = await reader.readexactly(size)
    return msgpack.unpackb(data, use_list=False, unicode_errors="surrogateescape")
