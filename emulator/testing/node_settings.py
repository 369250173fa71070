"""Changes a setting of a node's kernel for the duration of a block."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.testing.cluster_objects import ClusterObjects


@contextlib.asynccontextmanager
async def sysctl(
    cluster: ClusterObjects, node: str, name: str, value: object
) -> AsyncGenerator[None]:
    """See ``Cluster.sysctl``."""
    read = ("sysctl", "-n", name)
    before = await _output(cluster, node, *read)
    restore = ("sysctl", "-w", f"{name}={before.strip()}")
    on_restored = cluster._machines.note_setting(node, read, str(value), restore)
    await _output(cluster, node, "sysctl", "-w", f"{name}={value}")
    try:
        yield
    finally:
        await _restore(cluster, node, *restore)
        on_restored()


@contextlib.asynccontextmanager
async def mtu(
    cluster: ClusterObjects, node: str, interface: str, size: int
) -> AsyncGenerator[None]:
    """See ``Cluster.mtu``."""
    read, write = ("ip", "link", "show", interface), ("ip", "link", "set", "dev", interface, "mtu")
    before = (await _output(cluster, node, *read)).partition(" mtu ")[2].split()[0]
    on_restored = cluster._machines.note_setting(node, read, f"mtu {size}", (*write, before))
    await _output(cluster, node, *write, str(size))
    try:
        yield
    finally:
        await _restore(cluster, node, *write, before)
        on_restored()


async def _restore(cluster: ClusterObjects, node: str, *argv: str) -> None:
    """Run the command that restores a setting, unless the node was removed in the meantime."""
    if node not in cluster._removed_nodes or cluster._machines.find(node) is not None:
        await _output(cluster, node, *argv)


async def _output(cluster: ClusterObjects, node: str, *argv: str) -> str:
    """Return the output of a command that must succeed."""
    done = await cluster.exec(node, *argv)
    if done.exit_code:
        raise PodwireError(f"{node}: {' '.join(argv)}: {done.stderr.strip()}")
    return done.stdout
