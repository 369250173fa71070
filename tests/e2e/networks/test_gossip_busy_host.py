"""A healthy gossip cluster keeps its routes while other processes compete for the host's CPUs.

``PODWIRE_TEST_BUSY_SECONDS`` sets the duration, and ``PODWIRE_TEST_BUSY_LOOPS`` the number of busy
loops per CPU.  With ``-s``, pytest shows how much they delayed the TCP requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire import Cluster
from tests.support import builders
from tests.support.cluster.convergence import SPIN
from tests.support.networks.request_stream import PAUSE_S, running_requests
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from pathlib import Path

BUSY_S: Final = float(os.environ.get("PODWIRE_TEST_BUSY_SECONDS", "15"))
LOOPS_PER_CPU: Final = int(os.environ.get("PODWIRE_TEST_BUSY_LOOPS", "3"))
NODES: Final = [f"node-{number}" for number in range(5)]
# The streams share no link, because one's responses would hide the other's silence from gossip.
# On the ring, each passes one relay.
PODS: Final = {
    "tcp-client": "node-0",
    "tcp-server": "node-2",
    "udp-client": "node-2",
    "udp-server": "node-4",
}
ECHO_PORT: Final = 7007
# These outlast gossip's grace period after its start, and accustom it to short round trips.
WARM_UP_RESPONSES: Final = 200
# Gossip logs even a detour that is too short for the node's log of changed routes.
ROUTE_CHANGE: Final = re.compile(r"^.*: (?:path changed|route \w+): .*$", re.MULTILINE)

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.slow,
    pytest.mark.serial,
    pytest.mark.timeout(BUSY_S + 300),
]


class EchoServer(asyncio.DatagramProtocol):
    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        self._transport.sendto(data, addr)


class EchoClient(asyncio.DatagramProtocol):
    """Never repeats an echo, and accepts a reply however late it is."""

    def __init__(self) -> None:
        self.sent = 0
        self.unanswered: set[int] = set()

    def datagram_received(self, data: bytes, addr: tuple[str | Any, int]) -> None:
        self.unanswered.discard(int(data))

    async def send(self, transport: Any, address: tuple[str, int]) -> None:
        """Send numbered echoes until cancelled."""
        while True:
            self.sent += 1
            self.unanswered.add(self.sent)
            transport.sendto(b"%d" % self.sent, address)
            await asyncio.sleep(PAUSE_S)

    async def count_lost(self) -> int:
        """Wait for a reply to a later echo, and count the earlier ones that still have none."""
        last = self.sent

        def has_later_reply() -> bool:
            return not self.unanswered.issuperset(range(last + 1, self.sent + 1))

        await until(has_later_reply, "another echo is answered", every_s=PAUSE_S)
        return sum(number <= last for number in self.unanswered)


@contextlib.asynccontextmanager
async def running_echoes(cluster: Cluster, client: str, server: str) -> AsyncIterator[EchoClient]:
    """Send UDP echoes from one pod to another during the block."""

    async def listen(pod: str, protocol: asyncio.DatagramProtocol) -> tuple[Any, tuple[str, int]]:
        address = (await cluster.get(f"pod/{pod}"))["status"]["podIP"], ECHO_PORT
        network = cluster.network(pod)
        transport, _ = await network.create_datagram_endpoint(lambda: protocol, address)
        stack.callback(transport.close)
        return transport, address

    async with contextlib.AsyncExitStack() as stack:
        echoes = EchoClient()
        _, server_address = await listen(server, EchoServer())
        transport, _ = await listen(client, echoes)
        group = await stack.enter_async_context(asyncio.TaskGroup())
        stack.callback(group.create_task(echoes.send(transport, server_address)).cancel)
        yield echoes


@contextlib.contextmanager
def busy_cpus() -> Iterator[None]:
    """Run the busy loops during the block."""
    argv = [sys.executable, "-S", "-c", SPIN, str(os.getpid())]
    with contextlib.ExitStack() as stack:
        loops = []
        for _ in range(LOOPS_PER_CPU * len(os.sched_getaffinity(0))):
            # With Linux's autogroups, the loops of one session would share one process's CPU time.
            loops.append(stack.enter_context(subprocess.Popen(argv, start_new_session=True)))
            stack.callback(loops[-1].kill)
        yield
        assert all(loop.poll() is None for loop in loops), "a busy loop has exited"


async def has_all_routes(cluster: Cluster, node: str, neighbors: int) -> bool:
    """Return whether a node has a route to every other, and each neighbor is a gateway."""
    routes = (await cluster.exec(node, "ip", "route")).stdout
    gateways = re.findall(r"via (\S+) dev tunl0 proto gossip", routes)
    pod_routes = re.findall(r"/24 via \S+ dev tunl0 proto gossip", routes)
    return len(pod_routes) == len(NODES) - 1 and len(set(gateways)) == neighbors


def route_changes(logs: Path) -> set[str]:
    """Return the lines about paths and routes in the nodes' logs; each has a timestamp."""
    texts = ((logs / f"{node}.log").read_text() for node in NODES)
    return {line for text in texts for line in ROUTE_CHANGE.findall(text)}


@pytest.mark.parametrize(("topology", "neighbors"), [(None, 4), ("ring", 2)], ids=["mesh", "ring"])
async def test_a_healthy_cluster_keeps_its_routes_and_loses_no_packet(
    topology: str | None, neighbors: int, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    name = f"busy-{topology or 'mesh'}-{os.getpid()}"
    logs = home / name / "logs"
    cluster = Cluster(name=name, nodes=len(NODES), network="gossip", topology=topology, dns=False)
    async with cluster:
        for pod, node in PODS.items():
            await cluster.apply(builders.pod(pod, node, image="busybox", command=["sleep", "inf"]))
            await cluster.wait(f"pod/{pod}")
        for node in NODES:
            is_ready = functools.partial(has_all_routes, cluster, node, neighbors)
            await until(is_ready, f"{node} has its routes", every_s=PAUSE_S)

        async with (
            running_requests(cluster, "tcp-client", "tcp-server") as requests,
            running_echoes(cluster, "udp-client", "udp-server") as echoes,
        ):
            await requests.wait_for_responses(WARM_UP_RESPONSES)
            at_start, first = route_changes(logs), len(requests.latencies_s)
            with busy_cpus():
                await asyncio.sleep(BUSY_S)
            # A link test that began on the busy host may still fail.
            await requests.wait_for_responses(50)
            lost = await echoes.count_lost()
            changes = sorted(route_changes(logs) - at_start)

            latencies_s = requests.latencies_s[first:]
            print(f"{len(latencies_s)} requests, the slowest in {max(latencies_s):.3f} s")
            print(f"{lost} of {echoes.sent} echoes lost", *changes, sep="\n")
            assert (changes, lost) == ([], 0)

            # Both checks must detect a real fault.
            async with cluster.cut("node-3" if topology else "node-2", "node-4"):
                await until(echoes.count_lost, "the cut loses an echo")
                await until(
                    lambda: any("path changed" in line for line in route_changes(logs) - at_start),
                    "a node logs the detour",
                    every_s=PAUSE_S,
                )
