"""Changes a setting of a node's kernel for the duration of a block."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

    from podwire.testing.cluster_objects import ClusterObjects


@contextlib.asynccontextmanager
async def sysctl(
    cluster: ClusterObjects, node: str, name: str, value: object
) -> AsyncGenerator[None]:
    """See ``Cluster.sysctl``."""
    read = ("sysctl", "-n", name)

    async def current() -> str:
        return (await _output(cluster, node, *read)).strip()

    restore = ("sysctl", "-w", f"{name}={await current()}")
    on_restored = cluster._machines.note_setting(node, read, str(value), restore)
    await _output(cluster, node, "sysctl", "-w", f"{name}={value}")
    async with _restoring(cluster, node, current, restore, on_restored):
        yield


@contextlib.asynccontextmanager
async def mtu(
    cluster: ClusterObjects, node: str, interface: str, size: int
) -> AsyncGenerator[None]:
    """See ``Cluster.mtu``."""
    read, write = ("ip", "link", "show", interface), ("ip", "link", "set", "dev", interface, "mtu")

    async def current() -> str:
        return (await _output(cluster, node, *read)).partition(" mtu ")[2].split()[0]

    restore = (*write, await current())
    on_restored = cluster._machines.note_setting(node, read, f"mtu {size}", restore)
    await _output(cluster, node, *write, str(size))
    async with _restoring(cluster, node, current, restore, on_restored):
        yield


@contextlib.asynccontextmanager
async def _restoring(
    cluster: ClusterObjects,
    node: str,
    current: Callable[[], Awaitable[str]],
    restore: Sequence[str],
    on_restored: Callable[[], None],
) -> AsyncGenerator[None]:
    """Restore a setting after the block, unless the node was removed in the meantime.

    In an attached cluster, a value that has changed again is the user's, and stays.
    """
    own = await current() if cluster._machines.run_id else None
    try:
        yield
    finally:
        exists = node not in cluster._removed_nodes or cluster._machines.find(node) is not None
        if exists and (own is None or await current() == own):
            await _output(cluster, node, *restore)
        on_restored()


async def _output(cluster: ClusterObjects, node: str, *argv: str) -> str:
    """Return the output of a command that must succeed."""
    done = await cluster.exec(node, *argv)
    if done.exit_code:
        raise PodwireError(f"{node}: {' '.join(argv)}: {done.stderr.strip()}")
    return done.stdout
