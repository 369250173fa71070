"""Local ports: how the ephemeral range is searched."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.net.stack.sock.settings import SocketSettings


def pick_port(
    rng: random.Random, settings: SocketSettings, taken: Callable[[int], bool]
) -> int | None:
    """Return a free ephemeral port, searching on from a random one; None if all are taken."""
    first, last = settings.port_range
    size = last - first + 1
    start = rng.randrange(size)
    for step in range(size):
        port = first + (start + step) % size
        if port not in settings.reserved_ports and not taken(port):
            return port
    return None
