"""Detects programs such as tcpdump that capture the host's loopback device."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

PACKET_SOCKETS: Final = "/proc/net/packet"
# A check takes about 30 µs, a fifth of the time for a GSO packet.
POLL_INTERVAL_S: Final = 0.01
# ETH_P_ALL and ETH_P_IP; any device and lo.
_PROTOCOLS: Final = (b"0003", b"0800")
_DEVICES: Final = (b"0", b"1")


def sees_loopback(table: bytes) -> bool:
    """Whether a packet socket of this table of Linux gets IPv4 of the loopback."""
    rows = (line.split() for line in table.splitlines()[1:])
    return any(len(row) > 4 and row[3] in _PROTOCOLS and row[4] in _DEVICES for row in rows)


class Sniffers:
    """Looks when it is asked, but not each time."""

    def __init__(self, clock: Callable[[], float], path: str = PACKET_SOCKETS) -> None:
        self._clock = clock
        self._path = path
        self._good_until = float("-inf")
        self._are_there = False

    def are_there(self) -> bool:
        """Return False if the system does not report captures."""
        if (now := self._clock()) >= self._good_until:
            self._good_until = now + POLL_INTERVAL_S
            try:
                with open(self._path, "rb", buffering=0) as file:
                    self._are_there = sees_loopback(file.read())
            except OSError:
                self._are_there = False
        return self._are_there
