"""What a socket loses after a silent reset, as if a NAT or a firewall had forgotten its connection.

Segments are dropped on arrival, so captures and conntrack see the retransmissions, and each end
needs its state only for as long as it has its socket.  The SYN of a new connection with the same
ports ends the blackhole, and TCP then discards the old socket (RFC 9293 section 3.5.1).
"""

from __future__ import annotations

import enum
from typing import Final

from podwire.emulator.net.stack.packet import Drop, DropReason

SILENT_RESET: Final = Drop(DropReason.LINK_BROKEN, "the connection was reset silently")


class Blackhole(enum.Enum):
    """The segments of a socket that are dropped."""

    # The peer's socket is blackholed too, and drops the other direction.
    INPUT = enum.auto()
    BOTH = enum.auto()


# For the path of every segment: a constant is faster to read than an enum's attribute.
BOTH: Final = Blackhole.BOTH
