"""A large gossip cluster in virtual time, with a node's death and a partial partition.

``python -m tests.bench.networks.bench_large_gossip [NODES [GROUP]]``

The cluster has NODES complete nodes (default 1,000), with kubelets and emulated kernels.  One node
loses power, and every other node must list it, and no other member, as failed.  Then all links
between two groups of GROUP nodes (default 10) are cut, while the remaining nodes can relay.  Pods
on both sides must reach each other again, through a relay.

Each step prints its virtual time, its CPU time, and the peak memory so far.  The times to detect
and to recover are upper bounds, as exact as ``POLL_S``.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import resource
from typing import TYPE_CHECKING, Final

import podwire

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Sequence

IDLE_S: Final = 5.0
POLL_S: Final = 1.0
WITHIN_S: Final = 120.0
# The nodes of each group that get a pod.
MAX_PODS: Final = 5


@contextlib.contextmanager
def step(what: str) -> Iterator[None]:
    """Print the costs of a block."""
    loop = asyncio.get_running_loop()
    virtual_s, cpu_s = loop.time(), cpu_time()
    yield
    peak_mb = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1.024 / 1000
    costs = f"{cpu_time() - cpu_s:.1f} s of CPU, peak {peak_mb:,.0f} MB"
    print(f"{what}: {loop.time() - virtual_s:.1f} s of virtual time, {costs}", flush=True)


def cpu_time() -> float:
    return sum(resource.getrusage(resource.RUSAGE_SELF)[:2])


async def until_true_for_all(items: Sequence[str], check: Callable[[str], Awaitable[bool]]) -> None:
    """Poll the first item until its check passes, and then the next one."""
    async with asyncio.timeout(WITHIN_S):
        for item in items:
            while not await check(item):
                await asyncio.sleep(POLL_S)


async def create_pod(cluster: podwire.Cluster, node: str) -> str:
    """Create a pod with the name ``on-NODE``, and return its address."""
    container = {"name": "main", "image": "busybox", "command": ["sleep", "3600"]}
    spec = {"nodeName": node, "containers": [container]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"on-{node}"}, "spec": spec}
    )
    pod = await cluster.wait(f"pod/on-{node}")
    assert pod is not None
    return str(pod["status"]["podIP"])


async def failed_members(cluster: podwire.Cluster, node: str) -> list[str]:
    listed = await cluster.exec(node, "serf", "members", "-status", "failed")
    assert listed.exit_code == 0, listed.stderr
    return [line.split()[0] for line in listed.stdout.splitlines()]


async def until_death_is_known(cluster: podwire.Cluster, victim: str, others: list[str]) -> None:
    async def knows(node: str) -> bool:
        failed = await failed_members(cluster, node)
        assert failed in ([], [victim]), f"{node} lists running nodes as failed: {failed}"
        return bool(failed)

    await until_true_for_all(others, knows)


async def until_pods_reach(cluster: podwire.Cluster, targets: dict[str, str]) -> None:
    """Wait until the pod on each node gets a reply from its target address."""

    async def reaches(node: str) -> bool:
        ping = await cluster.exec(f"on-{node}", "ping", "-c", "1", "-W", "1", targets[node])
        return ping.exit_code == 0

    await until_true_for_all(list(targets), reaches)


async def next_hop(cluster: podwire.Cluster, node: str, address: str) -> str:
    route = (await cluster.exec(node, "ip", "route", "get", address)).stdout.split()
    return route[route.index("via") + 1]


async def scenario(size: int, group: int) -> None:
    *survivors, victim = (f"node-{number}" for number in range(size))
    near, far = survivors[:group], survivors[-group:]
    async with contextlib.AsyncExitStack() as stack:
        with step(f"start of {size} nodes"):
            cluster = podwire.Cluster(nodes=size, network="gossip", dns=False, time="virtual")
            await stack.enter_async_context(cluster)
        with step("pods"):
            targets = {}
            for one, other in zip(near[:MAX_PODS], far, strict=False):
                targets[other] = await create_pod(cluster, one)
                targets[one] = await create_pod(cluster, other)
            await until_pods_reach(cluster, targets)
            direct = {node: await next_hop(cluster, node, targets[node]) for node in targets}
        with step("idle"):
            await asyncio.sleep(IDLE_S)
        await stack.enter_async_context(cluster.poweroff(victim, may_miss=True))
        with step(f"death, until all {len(survivors)} other nodes know"):
            await until_death_is_known(cluster, victim, survivors)
        await stack.enter_async_context(cluster.cut(",".join(near), ",".join(far)))
        with step(f"cut of {group} × {group} links, until {len(targets)} pods reach across it"):
            await until_pods_reach(cluster, targets)
        for node, address in targets.items():
            assert await next_hop(cluster, node, address) != direct[node], f"{node} has no relay"
            assert await failed_members(cluster, node) == [victim]
        print(f"total: {cpu_time():.0f} s of CPU, without the teardown", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nodes", type=int, nargs="?", default=1000)
    parser.add_argument("group", type=int, nargs="?", default=10)
    options = parser.parse_args()
    if not 1 <= options.group <= options.nodes // 2 - 1:
        parser.error("the two groups must leave a node to die and one to relay")
    podwire.run(lambda: scenario(options.nodes, options.group), time="virtual")


if __name__ == "__main__":
    main()
