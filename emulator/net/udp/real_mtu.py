"""The MTU of the real device behind an address of this host."""

from __future__ import annotations

import socket
import struct
from typing import Final

# ioctl(2) requests and struct ifreq of linux/sockios.h and linux/if.h.
_SIOCGIFADDR: Final = 0x8915
_SIOCGIFMTU: Final = 0x8921
_IFREQ: Final = "16s24x"


def real_mtu(host: str) -> int | None:
    """Return the MTU of the device with this address, None if there is none."""
    import fcntl

    address = socket.inet_aton(host)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for _, name in socket.if_nameindex():
            request = struct.pack(_IFREQ, name.encode())
            try:
                found = fcntl.ioctl(sock, _SIOCGIFADDR, request)[20:24]
                if found == address:
                    return int(
                        struct.unpack_from("i", fcntl.ioctl(sock, _SIOCGIFMTU, request), 16)[0]
                    )
            except OSError:  # it has no address
                continue
    return None
