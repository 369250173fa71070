"""Summarizes the contents of a BGP message in a few words."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.errors import BgpPeerError
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext, decode
from podwire.agents.bird.core.messages.message import NOTIFICATION, OPEN, UPDATE, Notification, Open
from podwire.agents.bird.core.messages.update import split_update
from podwire.agents.bird.core.net import (
    SAFI_UNICAST,
    Afi,
    Net,
    NlriError,
    split_nlri,
    split_path_nlri,
)

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.agents.bird.core.messages.attribute_decoder import MpReach, MpUnreach

# An UPDATE can have a thousand prefixes; the others are counted.
MAX_NAMED_PREFIXES: Final = 3


def summarize(kind: int, body: bytes, with_path_ids: Collection[Afi] = ()) -> str:
    """Return a text such as "announces 10.0.0.0/26"; "" for a message without contents.

    The framer has checked the length.  ``with_path_ids`` are the families that use ADD-PATH.
    """
    try:
        if kind == OPEN:
            message = Open.parse(body)
            return f"AS {message.true_as}, hold time {message.hold_s} s"
        if kind == UPDATE:
            return _summarize_update(body, with_path_ids)
        if kind == NOTIFICATION:
            return Notification.parse(body).text
    except BgpPeerError, NlriError:
        return "malformed"
    return ""


def _summarize_update(body: bytes, with_path_ids: Collection[Afi]) -> str:
    parts = split_update(body)
    attributes = decode(parts.attributes, DecodeContext())
    changes = {
        "withdraws": _prefixes(parts.withdrawn, attributes.unreach, with_path_ids),
        "announces": _prefixes(parts.nlri, attributes.reach, with_path_ids),
    }
    return "; ".join(f"{verb} {_named(found)}" for verb, found in changes.items() if found)


def unicast_blocks(ipv4_block: bytes, other: MpReach | MpUnreach | None) -> list[tuple[Afi, bytes]]:
    """Return the blocks of unicast prefixes that an UPDATE announces or withdraws, by family."""
    blocks = [(Afi.IPV4, ipv4_block)]
    if other is not None and other.afi in tuple(Afi) and other.safi == SAFI_UNICAST:
        blocks.append((Afi(other.afi), other.nlri))
    return blocks


def _prefixes(
    ipv4_block: bytes, other: MpReach | MpUnreach | None, with_path_ids: Collection[Afi]
) -> list[tuple[Afi, bytes]]:
    """Return the family and the key of each unicast prefix."""
    found: list[tuple[Afi, bytes]] = []
    for afi, block in unicast_blocks(ipv4_block, other):
        if afi in with_path_ids:
            found += ((afi, key) for _, key in split_path_nlri(afi, block))
        else:
            found += ((afi, key) for key in split_nlri(afi, block))
    return found


def _named(prefixes: list[tuple[Afi, bytes]]) -> str:
    named = ", ".join(str(Net.from_key(*each)) for each in prefixes[:MAX_NAMED_PREFIXES])
    more = len(prefixes) - MAX_NAMED_PREFIXES
    return f"{named} and {more} more" if more > 0 else named
