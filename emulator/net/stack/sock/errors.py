"""Socket errors that carry more than an errno."""

from __future__ import annotations

import errno


class PacketTooLongError(OSError):
    """EMSGSIZE for a request that may not be fragmented; ``mtu`` is the route's."""

    def __init__(self, mtu: int) -> None:
        super().__init__(errno.EMSGSIZE, "Message too long")
        self.mtu = mtu
