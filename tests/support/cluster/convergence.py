"""Waits until every node of a cluster has a path to every other, also on busy CPUs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

# Queries take CPU time from the cluster, so only a few nodes are polled at a time.
POLLED_NODES: Final = 4
POLL_S: Final = 0.2
# Exits if its parent is killed.
SPIN: Final = "import os, sys\nwhile os.getppid() == int(sys.argv[1]): sum(range(100_000))"


@contextlib.contextmanager
def half_of_the_cpus_taken() -> Iterator[None]:
    """Keep half of the CPUs busy, and confine the processes started in the block to the others.

    Unpinned busy loops would get almost no CPU time against a hundred runnable processes.
    """
    cpus = sorted(os.sched_getaffinity(0))
    half = max(1, len(cpus) // 2)
    with contextlib.ExitStack() as stack:
        for cpu in cpus[-half:]:
            loop = stack.enter_context(
                subprocess.Popen([sys.executable, "-S", "-c", SPIN, str(os.getpid())])
            )
            stack.callback(loop.kill)
            os.sched_setaffinity(loop.pid, {cpu})
        stack.callback(os.sched_setaffinity, 0, cpus)
        os.sched_setaffinity(0, cpus[:half])
        yield


async def count_paths(node: NodeClient, network: str) -> int:
    """Count the nodes to which a node has a route; Weave bridges, so its connections count."""
    if network == "weave":
        return sum(each["up"] for each in await node.sessions() if each["protocol"] == "mesh")
    chunks: list[Any] = [chunk async for chunk in node.exec(["ip", "route"])]
    routes = b"".join(chunk["data"] for chunk in chunks if chunk.get("fd") == 1).splitlines()
    words = [route.split() for route in routes]
    return len({each[2] for each in words if each[1] == b"via" and each[0] != b"default"})


async def until_converged(nodes: Sequence[dict[str, Any]], network: str, within_s: float) -> float:
    """Wait until each node has a path to all others, and return the monotonic time of that.

    The time is that of the call if each node's first response is complete.  Otherwise it is the
    time of the last response that completed a node.
    """
    converged_at = time.monotonic()
    deadline, remaining = converged_at + within_s, iter(nodes)

    async def poll() -> None:
        nonlocal converged_at
        for node in remaining:
            async with asyncio.timeout(within_s), NodeClient(node["control"]) as client:
                paths = await count_paths(client, network)
                while paths < len(nodes) - 1:
                    assert time.monotonic() < deadline, (
                        f"{node['name']} has {paths} of {len(nodes) - 1} paths after {within_s} s"
                    )
                    await asyncio.sleep(POLL_S)
                    paths = await count_paths(client, network)
                    converged_at = time.monotonic()

    await asyncio.gather(*(poll() for _ in range(POLLED_NODES)))
    return converged_at
