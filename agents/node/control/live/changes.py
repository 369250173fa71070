"""Reports that a node's state has changed while a map is open: ``NodeClient.changes``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.notices import API_SERVER, ETCD

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.agents.node.services import Services
    from podwire.emulator.net.stack.kernel import Kernel

MIN_INTERVAL_S: Final = 0.1
# Changes that follow each other this closely are reported together.
SETTLE_S: Final = 0.05


async def changes(kernel: Kernel, services: Services, interval_s: float) -> AsyncGenerator[bool]:
    """Yield True after a change, and False after each interval without one."""
    loop, woken, is_relinked = asyncio.get_running_loop(), asyncio.Event(), False

    def relinked() -> None:
        nonlocal is_relinked
        is_relinked = True
        woken.set()

    known = _fingerprint(kernel, services)
    kernel.watchers.append(woken.set)
    services.uplink.links.on_change.append(relinked)
    try:
        while True:
            timer = loop.call_later(max(interval_s, MIN_INTERVAL_S), woken.set)
            try:
                await woken.wait()
            finally:
                timer.cancel()
            if is_changed := is_relinked or _fingerprint(kernel, services) != known:
                await asyncio.sleep(SETTLE_S)
                known, is_relinked = _fingerprint(kernel, services), False
            woken.clear()
            yield is_changed
    finally:
        kernel.watchers.remove(woken.set)
        services.uplink.links.on_change.remove(relinked)


def _fingerprint(kernel: Kernel, services: Services) -> object:
    """Return a value that changes with the state, without reading the kernel's tables.

    A session with a peer is noticed through the routes that come and go with it.
    """
    return (
        kernel.generation - kernel.routine_changes,
        [(each.state, each.gate.is_healthy) for each in services.units.values()],
        [services.notices.outage(each) is None for each in (API_SERVER, ETCD)],
    )
