"""SYN cookies: a listener's first sequence number holds what it would store (RFC 4987 section 3.6).

The low seven bits are the peer's options, the others a keyed hash.  Linux keeps the window scale
and SACK in the timestamp option, which this stack does not have.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.wire.tcp import SYN, Options
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment

PERIOD_S: Final = 60.0  # a cookie is valid in its period and the next
# By IP version: msstab of Linux's syncookies.c.
_MSS_TABLES: Final = {4: (536, 1300, 1440, 1460), 6: (1220, 1420, 1440, 8940)}
_NO_SCALE: Final = 15
_OPTION_BITS: Final = 0x7F


def keyed_hash(secret: int, parts: tuple[int, ...]) -> int:
    """Mix numbers into 64 bits."""
    mixed = secret
    for part in parts:
        mixed = ((mixed ^ part ^ part >> 64) * 0x9E3779B97F4A7C15) & 0xFFFFFFFFFFFFFFFF
        mixed ^= mixed >> 29
    return mixed


def _cookie(secret: int, seq: int, bits: int, now: float) -> int:
    return keyed_hash(secret, (seq, bits, int(now // PERIOD_S))) & (SEQ_MASK ^ _OPTION_BITS) | bits


def make_cookie(secret: int, syn: Segment, now: float, version: int = 4) -> int:
    """The first sequence number for a SYN; ``secret`` depends on the addresses and ports."""
    options = syn.options
    index = len([mss for mss in _MSS_TABLES[version][1:] if mss <= (options.mss or 0)])
    scale = _NO_SCALE if options.wscale is None else min(options.wscale, _NO_SCALE - 1)
    return _cookie(secret, syn.seq, scale << 3 | int(options.sack_ok) << 2 | index, now)


def recover_syn(secret: int, ack: Segment, now: float, version: int = 4) -> Segment | None:
    """The SYN whose cookie a segment acknowledges; None if it acknowledges no valid one."""
    cookie, seq = (ack.ack - 1) & SEQ_MASK, (ack.seq - 1) & SEQ_MASK
    bits = cookie & _OPTION_BITS
    if cookie not in (_cookie(secret, seq, bits, now), _cookie(secret, seq, bits, now - PERIOD_S)):
        return None
    scale = None if bits >> 3 == _NO_SCALE else bits >> 3
    options = Options(mss=_MSS_TABLES[version][bits & 3], wscale=scale, sack_ok=bool(bits & 4))
    return Segment(seq, 0, SYN, ack.window, b"", options)
