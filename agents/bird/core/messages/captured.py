"""Decodes the BGP messages of a captured TCP segment.

A capture can start after the OPEN messages, so what the session has negotiated (ADD-PATH, and the
size of AS numbers) is inferred from each UPDATE.
"""

from __future__ import annotations

import contextlib
import re
import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.bird.core.messages import attributes, message
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext, decode
from podwire.agents.bird.core.messages.attribute_types import LOCAL_PREF
from podwire.agents.bird.core.messages.summary import unicast_blocks
from podwire.agents.bird.core.messages.update import split_update
from podwire.agents.bird.core.net import (
    Afi,
    Net,
    NlriError,
    format_address,
    split_nlri,
    split_path_nlri,
)
from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.wire.messages import ProtocolMessage

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.agents.bird.core.messages.attribute_decoder import Decoded, MpReach, MpUnreach

# The marker, a length and a type.  The previous message can end with the marker's byte.
_HEADER: Final = re.compile(rb"\xff{16}[^\xff].[\x01-\x05]", re.DOTALL)
_ORIGINS: Final = ("IGP", "EGP", "Incomplete")
_FAMILIES: Final[dict[int, str]] = {Afi.IPV4: "IPv4", Afi.IPV6: "IPv6"}


def parse_segment(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the complete messages of a segment that starts with one."""
    framer = message.Framer()
    framer.limit = message.MAX_EXTENDED_MESSAGE
    framer.feed(payload)
    while messages := framer.take():
        for kind, body in messages:
            name, read_fields = _KINDS[kind]
            yield ProtocolMessage("BGP", name, read_fields(body))


def parse_continuation(payload: bytes) -> Iterator[ProtocolMessage]:
    """Yield the complete messages of a segment that starts inside a message."""
    if header := _HEADER.search(payload):
        yield from parse_segment(payload[header.start() :])


def _open(body: bytes) -> dict[str, Any]:
    parsed = message.Open.parse(body)
    return {
        "asn": parsed.true_as,
        "hold_time": parsed.hold_s,
        "router_id": format_ip(parsed.router_id),
        "families": tuple(map(_family, parsed.capabilities.families)),
    }


def _notification(body: bytes) -> dict[str, Any]:
    parsed = message.Notification.parse(body)
    return {"code": parsed.code, "subcode": parsed.subcode, "error": parsed.text}


def _route_refresh(body: bytes) -> dict[str, Any]:
    parsed = message.RouteRefresh.parse(body)
    return {"family": _family(parsed.afi), "subtype": parsed.subtype}


def _family(afi: int) -> str:
    return _FAMILIES.get(afi, f"AFI {afi}")


def _update(body: bytes) -> dict[str, Any]:
    parts = split_update(body)
    decoded = _decode_attributes(parts.attributes)
    attrs = decoded.attrs
    next_hop = decoded.reach.next_hop if decoded.reach else attrs.next_hop
    communities = (
        *attributes.community_pairs(attrs.communities),
        *attributes.large_triples(attrs.large_communities),
    )
    clusters = struct.iter_unpack(">I", attrs.cluster_list)
    return {
        "announced": _prefixes(parts.nlri, decoded.reach),
        "withdrawn": _prefixes(parts.withdrawn, decoded.unreach),
        "next_hop": format_address(next_hop) if len(next_hop) in (4, 16, 32) else None,
        "as_path": tuple(asn for _, asns in attributes.segments(attrs.as_path) for asn in asns),
        "origin": None if attrs.origin is None else _ORIGINS[attrs.origin],
        # The decoder supplies a default, which is not on the wire.
        "local_pref": attrs.local_pref if LOCAL_PREF in decoded.seen else None,
        "med": attrs.med,
        "communities": tuple(":".join(map(str, each)) for each in communities),
        "originator_id": None if attrs.originator_id is None else format_ip(attrs.originator_id),
        "cluster_list": tuple(format_ip(cluster) for (cluster,) in clusters),
        "end_of_rib": None if parts.withdrawn or parts.nlri else _end_of_rib(decoded),
    }


def _decode_attributes(block: bytes) -> Decoded:
    for as4 in (True, False):
        decoded = decode(block, DecodeContext(as4=as4, internal=True, loopback=True))
        if not decoded.malformed:
            return decoded
    raise WireError(decoded.bad)


def _end_of_rib(decoded: Decoded) -> str | None:
    """Return the family of an End-of-RIB marker (RFC 4724), given that no IPv4 route changes."""
    if decoded.seen or decoded.reach or (decoded.unreach and decoded.unreach.nlri):
        return None
    return _family(decoded.unreach.afi if decoded.unreach else Afi.IPV4)


def _prefixes(ipv4_block: bytes, other: MpReach | MpUnreach | None) -> tuple[str, ...]:
    return tuple(
        str(Net.from_key(afi, key))
        for afi, block in unicast_blocks(ipv4_block, other)
        for key in _keys(afi, block)
    )


def _keys(afi: Afi, block: bytes) -> Sequence[bytes]:
    """Split a block of prefixes that may have path identifiers.

    Read as prefixes, the leading zeros of an identifier are repeated default routes, and its other
    bytes tend to be invalid or to have host bits.
    """
    with contextlib.suppress(NlriError):
        keys = split_nlri(afi, block)
        if len(set(keys)) == len(keys) and b"".join(keys) == block:
            return keys
    try:
        return [key for _, key in split_path_nlri(afi, block)]
    except NlriError:
        return split_nlri(afi, block)


_KINDS: Final[dict[int, tuple[str, Callable[[bytes], dict[str, Any]]]]] = {
    message.OPEN: ("OPEN", _open),
    message.UPDATE: ("UPDATE", _update),
    message.NOTIFICATION: ("NOTIFICATION", _notification),
    message.KEEPALIVE: ("KEEPALIVE", lambda body: {}),
    message.ROUTE_REFRESH: ("ROUTE-REFRESH", _route_refresh),
}
