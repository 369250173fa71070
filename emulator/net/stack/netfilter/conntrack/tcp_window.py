"""TCP window tracking: whether a segment fits what both ends have sent and offered.

The bounds are those of tcp_in_window in net/netfilter/nf_conntrack_proto_tcp.c since Linux 6.1.  A
segment far beyond the receiver's window, or one that acknowledges unseen data, is INVALID.  An old
one passes and changes nothing.  SACK blocks are not read.

The flow cache forwards segments without showing them to this module.  Its connections get a wider
bound that needs only their byte counters: no end can have acknowledged more bytes than have passed,
nor have offered more than the largest window of its scale.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.wire import tcp

# The verdicts.
IN_WINDOW: Final = 0
IGNORED: Final = 1
OUTSIDE: Final = 2

_MASK: Final = 0xFFFFFFFF
_HALF: Final = 0x80000000
_MAX_FIELD: Final = 0xFFFF
_MAX_SCALE: Final = 14
# An ACK may be this far behind, however small the window is (MAXACKWINCONST).
_MIN_ACK_WINDOW: Final = 66000


class Side:
    """One end of a connection; positions count from ``first``, the number of its SYN."""

    __slots__ = ("end", "first", "max_end", "max_window", "scale")

    def __init__(self, data: bytes, at: int) -> None:
        """Start with the SYN at ``data[at]``."""
        seq, _, _, window, length = tcp.window_fields(data, at)
        self.first = seq
        # After the last byte that it has sent, and that the other end has allowed it to send.
        self.end = self.max_end = length + 1
        # The largest window that it has offered, and its scale; -1 without that option.
        self.max_window = window or 1
        self.scale = min(tcp.window_scale(data, at), _MAX_SCALE)


def agree_on_scale(one: Side, other: Side) -> None:
    """Windows are scaled only if both SYNs have the option (RFC 7323)."""
    if one.scale < 0 or other.scale < 0:
        one.scale = other.scale = 0


def check(sender: Side, receiver: Side, data: bytes, at: int) -> int:
    """Return the verdict on the segment at ``data[at]``, and learn from it."""
    seq, ack, flags, window, length = tcp.window_fields(data, at)
    sent, received = sender.end, receiver.end
    seq = sent + ((seq - sender.first - sent + _HALF) & _MASK) - _HALF
    end = seq + length + (1 if flags & (tcp.SYN | tcp.FIN) else 0)
    if flags & tcp.ACK and (ack or not flags & tcp.RST):
        ack = received + ((ack - receiver.first - received + _HALF) & _MASK) - _HALF
    else:
        ack = received
    if ack > received:
        return OUTSIDE
    is_old_ack = received - ack > _MIN_ACK_WINDOW and received - ack > sender.max_window
    if seq > sender.max_end:
        if is_old_ack or end - sender.max_end >= receiver.max_window:
            return OUTSIDE
        # Some stacks send a little more than they may, and the receiver may acknowledge it.
        sender.end = end
        return IGNORED
    if is_old_ack or end < sent - receiver.max_window:
        return IGNORED
    if not flags & tcp.SYN:
        window <<= sender.scale
    if window > sender.max_window:
        sender.max_window = window
    if end > sent:
        sender.end = end
    if end > sender.max_end:
        receiver.max_window += end - sender.max_end
    if ack + window >= receiver.max_end:
        receiver.max_end = ack + (window or 1)
    return IN_WINDOW


def check_offloaded(sender: Side, receiver: Side, data: bytes, at: int, passed: int) -> int:
    """Return the verdict on a segment of a sender from which ``passed`` bytes have come so far."""
    ahead = (tcp.seq_of(data, at) - sender.first) & _MASK
    return OUTSIDE if passed + (_MAX_FIELD << receiver.scale) < ahead < _HALF else IN_WINDOW
