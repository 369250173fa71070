"""Decodes the message of a user's routing protocol in a captured datagram."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.routed.core.messages import decode
from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire.messages import ProtocolMessage

if TYPE_CHECKING:
    from collections.abc import Iterator

# Of a body.  Printing or comparing a much deeper one would exceed Python's recursion limit.
MAX_DEPTH: Final = 32


def parse_datagram(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the message.  Its fields are those of a dict; any other body is the field ``body``."""
    kind, body = decode(payload)
    fields = body if isinstance(body, dict) else {"body": body}
    yield ProtocolMessage("routed", kind, {name: _frozen(each) for name, each in fields.items()})


def _frozen(value: object, depth: int = 0) -> object:
    """Convert lists to tuples, and dicts to tuples of pairs."""
    if depth > MAX_DEPTH:
        raise WireError(f"the body has more than {MAX_DEPTH} levels")
    if isinstance(value, dict):
        return tuple((name, _frozen(each, depth + 1)) for name, each in value.items())
    if isinstance(value, list):
        return tuple(_frozen(each, depth + 1) for each in value)
    return value
