"""The messages of control protocols in TCP and UDP payloads, and the parsers that find them.

The parsers belong to the pod networks; ``agents/message_parsers.py`` collects those of a cluster.
"""

from __future__ import annotations

import contextlib
import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NoReturn

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

# Of one packet.  The largest TCP segment holds 3,447 of BGP's shortest messages.
MAX_MESSAGES: Final = 4096


class _ReadOnlyDict(dict[str, Any]):
    """Unlike a ``MappingProxyType``, this works with ``json``, ``pickle`` and ``asdict``."""

    def _reject(self, *_: object, **__: object) -> NoReturn:
        raise TypeError("a message's fields are read-only; copy them with dict()")

    __setitem__ = __delitem__ = __ior__ = _reject
    clear = pop = popitem = setdefault = update = _reject

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (dict(self),)


@dataclass(frozen=True, repr=False)
class ProtocolMessage:
    """A decoded message: ``ProtocolMessage("BGP", "UPDATE", {"announced": ("10.0.0.0/26",)})``.

    ``fields`` is read-only.  Its values are strings, numbers, booleans, None, and tuples of these.
    ``str()`` gives one line without control characters, which omits the empty fields.
    """

    protocol: str
    kind: str
    fields: Mapping[str, Any] = field(default_factory=dict, hash=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "fields", _ReadOnlyDict(self.fields))

    def __repr__(self) -> str:
        return f"ProtocolMessage({self.protocol!r}, {self.kind!r}, {dict(self.fields)!r})"

    def __str__(self) -> str:
        title = field_text(f"{self.protocol} {self.kind}")
        texts = {field_text(name): field_text(value) for name, value in self.fields.items()}
        details = ", ".join(f"{name} {text}" for name, text in texts.items() if text)
        return f"{title}: {details}" if details else title


def field_text(value: object) -> str:
    """Format a field's value, with escapes for what a sender could use to control a terminal."""
    if value is None:
        return ""
    if isinstance(value, tuple):
        return " ".join(
            f"({field_text(item)})" if isinstance(item, tuple) else field_text(item)
            for item in value
        )
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in str(value))


@dataclass(frozen=True)
class MessageParser:
    """Decodes the packets from or to a port: ``MessageParser("udp", 520, parse_rip)``.

    ``parse`` receives the payload of one UDP datagram or TCP segment, and returns or yields its
    messages.  It may raise any exception for bytes that it cannot read.  A ``port`` of None
    matches all ports, for a format that cannot be mistaken for another.
    """

    transport: str
    port: int | None
    parse: Callable[[bytes], Iterable[ProtocolMessage]]

    def __post_init__(self) -> None:
        if self.transport not in ("tcp", "udp"):
            raise ValueError(f'MessageParser: expected "tcp" or "udp", got {self.transport!r}')


def parse_messages(
    parsers: Iterable[MessageParser], transport: str, ports: tuple[int, int], payload: bytes
) -> tuple[ProtocolMessage, ...]:
    """Return the messages of a payload, up to the first invalid one; never raises an exception.

    ``transport`` is "tcp" or "udp".  The first parser of either port that finds a message is used.
    """
    found: list[ProtocolMessage] = []
    for parser in parsers:
        applies = parser.transport == transport and parser.port in (None, *ports)
        if applies and payload and not found:
            # Any pod can send any bytes, and a plug-in's parser must not end a capture over them.
            with contextlib.suppress(Exception):
                found.extend(itertools.islice(parser.parse(payload), MAX_MESSAGES))
    return tuple(found)
