"""Formats replies as redis-cli does: human-readable or raw."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.redis.core.names import quoted
from podwire.emulator.userland.redis.core.resp import (
    Failure,
    Members,
    NullList,
    Pairs,
    Simple,
    Verbatim,
    score_text,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.resp import Reply


def shown(reply: Reply, prefix: str = "") -> str:
    """A reply for people, with a line end; ``prefix`` indents the further lines of a list."""
    match reply:
        case Failure():
            return f"(error) {reply}\n"
        case Simple():
            return f"{reply}\n"
        case Verbatim():
            return f"{reply.decode('utf-8', 'surrogateescape')}\n"
        case bytes():
            return f"{quoted(reply)}\n"
        case float():
            return f"(double) {score_text(reply, shortest=True).decode()}\n"
        case int():
            return f"(integer) {reply}\n"
        case None | NullList():
            return "(nil)\n"
        case Pairs():
            return _shown_map(reply, prefix)
    if not reply:
        return "(empty set)\n" if isinstance(reply, Members) else "(empty array)\n"
    width = len(str(len(reply)))
    mark = "~" if isinstance(reply, Members) else ")"
    text = ""
    for number, each in enumerate(reply, 1):
        head = f"{number:>{width}}{mark} "
        text += (prefix if text else "") + head + shown(each, prefix + " " * len(head))
    return text


def _shown_map(reply: Pairs, prefix: str) -> str:
    if not reply:
        return "(empty hash)\n"
    width = len(str(len(reply) // 2))
    text = ""
    for at in range(0, len(reply), 2):
        head = f"{at // 2 + 1:>{width}}# "
        inner = prefix + " " * len(head)
        name = shown(reply[at], inner).rstrip("\n")
        text += (prefix if text else "") + f"{head}{name} => {shown(reply[at + 1], inner)}"
    return text


def bare(reply: Reply, delimiter: bytes = b"\n") -> bytes:
    """A reply for programs, without a line end: only the values, one after the other."""
    match reply:
        case Failure():
            return f"{reply}\n".encode("utf-8", "surrogateescape")
        case Simple():
            return reply.encode("utf-8", "surrogateescape")
        case bytes():
            return reply
        case float():
            return score_text(reply, shortest=True)
        case int():
            return b"%d" % reply
        case None | NullList():
            return b""
        case Pairs():
            pairs = zip(reply[::2], reply[1::2], strict=True)
            return delimiter.join(bare(name) + b" " + bare(value) for name, value in pairs)
    assert not isinstance(reply, str)
    return delimiter.join(bare(each, delimiter) for each in reply)


def csv(reply: Reply) -> str:
    """A reply as ``--csv`` prints it: lists within lists are one line."""
    match reply:
        case Failure():
            return f"ERROR,{quoted(str(reply).encode('utf-8', 'surrogateescape'))}"
        case None | NullList():
            return "NULL"
        case list():
            return ",".join(map(csv, reply))
    return _scalar(reply)


def json(reply: Reply) -> str:
    """A reply as ``--json`` prints it."""
    match reply:
        case Failure():
            return f"error:{quoted(str(reply).encode('utf-8', 'surrogateescape'))}"
        case None | NullList():
            return "null"
        case Pairs():
            pairs = zip(reply[::2], reply[1::2], strict=True)
            return "{" + ",".join(f"{json(name)}:{json(value)}" for name, value in pairs) + "}"
        case list():
            return "[" + ",".join(map(json, reply)) + "]"
    return _scalar(reply)


def _scalar(reply: Reply) -> str:
    if isinstance(reply, int | float) or reply is None:
        return bare(reply).decode()
    return quoted(bare(reply))
