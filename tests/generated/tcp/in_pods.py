"""Runs a row in virtual time, between pods on two nodes."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Final

import podwire
from tests.generated.tcp import workloads
from tests.generated.tcp.workloads import PORT, Run, Stream
from tests.support import builders

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.generated.tcp.rows import Row

TOOLS: Final = ("impair", "tc")
PODS: Final = {"client": "node-0", "server": "node-1"}
# The range of the pause before a run, which is long enough to empty the queues.
PAUSE_S: Final = (1, 3)
# A run that takes longer, or whose connection fails, has this goodput.
DEADLINE_S: Final = 1000
FAILED: Final = Run(goodput_kbit=0.1, median_ms=DEADLINE_S * 1000, p95_ms=DEADLINE_S * 1000)


@contextlib.asynccontextmanager
async def _impaired(cluster: podwire.Cluster, row: Row, tool: str) -> AsyncIterator[None]:
    if tool == "tc":
        for node in PODS.values():
            command = f"tc qdisc add dev flannel.1 root netem {row.netem}"
            await cluster.exec(node, *command.split(), check=True)
        yield
        for node in PODS.values():
            await cluster.exec(node, "tc", "qdisc", "del", "dev", "flannel.1", "root", check=True)
        return
    async with cluster.impair(
        "node-0",
        "node-1",
        rate=int(row.rate * 1000),
        delay=row.delay / 1000,
        jitter=row.jitter / 1000,
        reorder=row.reorder,
        loss=row.loss,
    ):
        yield


async def _retransmissions(cluster: podwire.Cluster) -> int:
    outputs = [await cluster.exec(pod, "cat", "/proc/net/snmp", check=True) for pod in PODS]
    return sum(workloads.retransmissions(each.stdout) for each in outputs)


async def _run_once(cluster: podwire.Cluster, row: Row, address: str) -> Run:
    accepted: asyncio.Future[Stream] = asyncio.get_running_loop().create_future()

    def accept() -> Stream:
        accepted.set_result(end := Stream())
        return end

    before = await _retransmissions(cluster)
    server = await cluster.network("server").create_server(accept, address, PORT)
    with contextlib.closing(server):
        _, client = await cluster.network("client").create_connection(Stream, address, PORT)
        try:
            async with asyncio.timeout(DEADLINE_S):
                run = await workloads.measure(row, client, accepted)
        except TimeoutError:
            run = FAILED
        run = run._replace(retransmissions=await _retransmissions(cluster) - before)
    for end in (client, accepted.result()):
        end.transport.abort()
    return run


async def _run(row: Row, tool: str, count: int, rng: random.Random) -> list[Run]:
    async with podwire.Cluster(nodes=2, network="flannel", time="virtual", dns=False) as cluster:
        image, command = "nicolaka/netshoot", ["sleep", "infinity"]
        await cluster.apply([builders.pod(*p, image=image, command=command) for p in PODS.items()])
        await cluster.wait("pod/client")
        address = (await cluster.wait("pod/server"))["status"]["podIP"]
        # Resolves the neighbors.
        await cluster.exec("client", "ping", "-c", "1", "-w", "60", address, check=True)
        runs = []
        async with _impaired(cluster, row, tool):
            for _ in range(count):
                await asyncio.sleep(rng.uniform(*PAUSE_S))
                runs.append(await _run_once(cluster, row, address))
        return runs


def run(row: Row, tool: str, count: int, seed: int) -> list[Run]:
    """Return several runs, each on a new connection and with another starting time."""
    rng = random.Random(f"{row} {tool} {seed}")
    return podwire.run(
        lambda: _run(row, tool, count, rng), time="virtual", seed=rng.getrandbits(32)
    )
