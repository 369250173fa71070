"""The statistics of ping, and its descriptions of ICMP errors."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.wire import icmpv4, icmpv6

if TYPE_CHECKING:
    from podwire.emulator.net.stack.sock.ping import EchoResponse

# Text of an ICMP error by type and code (iputils pr_icmph).
_ERRORS = {
    (3, 0): "Destination Net Unreachable",
    (3, 1): "Destination Host Unreachable",
    (3, 2): "Destination Protocol Unreachable",
    (3, 3): "Destination Port Unreachable",
    (3, 9): "Destination Net Prohibited",
    (3, 10): "Destination Host Prohibited",
    (3, 13): "Packet filtered",
    (11, 0): "Time to live exceeded",
    (11, 1): "Frag reassembly time exceeded",
}
_ERRORS6: Final = {
    (1, 0): "Destination unreachable: No route",
    (1, 1): "Destination unreachable: Administratively prohibited",
    (1, 2): "Destination unreachable: Beyond scope of source address",
    (1, 3): "Destination unreachable: Address unreachable",
    (1, 4): "Destination unreachable: Port unreachable",
    (3, 0): "Time exceeded: Hop limit",
    (3, 1): "Time exceeded: Defragmentation failure",
}


@dataclass(slots=True)
class Statistics:
    """Counts and round-trip times in milliseconds."""

    sent: int = 0
    received: int = 0
    errors: int = 0
    duplicates: int = 0
    min_ms: float = math.inf
    max_ms: float = 0.0
    sum_ms: float = 0.0
    squares: float = 0.0
    is_timed: bool = True

    def add(self, rtt_ms: float) -> None:
        """Count one reply."""
        self.received += 1
        self.min_ms = min(self.min_ms, rtt_ms)
        self.max_ms = max(self.max_ms, rtt_ms)
        self.sum_ms += rtt_ms
        self.squares += rtt_ms * rtt_ms

    @property
    def loss(self) -> float:
        """Percent of the requests without a reply."""
        return (self.sent - self.received) * 100 / self.sent if self.sent else 0.0


def render_statistics(stats: Statistics, host: str, elapsed_s: float, *, busybox: bool) -> str:
    """The statistics at the end of the output."""
    lines = [f"\n--- {host} ping statistics ---\n"]
    if busybox:
        duplicates = f"{stats.duplicates} duplicates, " if stats.duplicates else ""
        lines.append(
            f"{stats.sent} packets transmitted, {stats.received} packets received, "
            f"{duplicates}{int(stats.loss)}% packet loss\n"
        )
        if stats.received and stats.is_timed:
            mean = stats.sum_ms / stats.received
            lines.append(
                f"round-trip min/avg/max = {stats.min_ms:.3f}/{mean:.3f}/{stats.max_ms:.3f} ms\n"
            )
        return "".join(lines)
    errors = f", +{stats.errors} errors" if stats.errors else ""
    duplicates = f", +{stats.duplicates} duplicates" if stats.duplicates else ""
    loss = f"{stats.loss:.6g}"
    lines.append(
        f"{stats.sent} packets transmitted, {stats.received} received{duplicates}{errors}, "
        f"{loss}% packet loss, time {round(elapsed_s * 1000)}ms\n"
    )
    if stats.received and stats.is_timed:
        mean = stats.sum_ms / stats.received
        deviation = math.sqrt(max(stats.squares / stats.received - mean * mean, 0.0))
        lines.append(
            f"rtt min/avg/max/mdev = {stats.min_ms:.3f}/{mean:.3f}/{stats.max_ms:.3f}/"
            f"{deviation:.3f} ms\n"
        )
    else:
        lines.append("\n")
    return "".join(lines)


def format_ms(value: float) -> str:
    """A time as iputils prints it, with three significant digits."""
    if value >= 99.95:
        return f"{value:.0f}"
    if value >= 9.995:
        return f"{value:.1f}"
    if value >= 0.9995:
        return f"{value:.2f}"
    return f"{value:.3f}"


def error_text(error: EchoResponse) -> str:
    """Describe an ICMP or ICMPv6 error as iputils does."""
    kind, code = error.icmp_type, error.code
    if error.source <= IP_MAX:
        if (kind, code) == (icmpv4.UNREACHABLE, icmpv4.FRAG_NEEDED):
            return f"Frag needed and DF set (mtu = {error.mtu})"
        return _ERRORS.get((kind, code), f"Bad ICMP type: {kind}")
    others = {
        icmpv6.UNREACHABLE: f"Destination unreachable: Unknown code {code}",
        icmpv6.PACKET_TOO_BIG: f"Packet too big: mtu={error.mtu}",
    }
    return _ERRORS6.get((kind, code)) or others.get(kind, f"unknown icmp type: {kind}")
