"""The story on a cluster of real processes, for what does not take minutes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import random
import signal
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.faults import injector_of
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.compare import counters
from podwire.emulator.compare.cluster import Pod, loss_everywhere
from podwire.emulator.compare.story import PAUSE_S, play
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.faults import (
    CRASH,
    POWEROFF,
    LinkFault,
    ProcessFault,
    machines,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from podwire.emulator.compare.cluster import Traffic
    from podwire.emulator.compare.contestants import Contestant
    from podwire.emulator.compare.story import Pace, Values

UP_TIMEOUT_S: Final = 120.0
POD_TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.02
# Requests to nodes at a time: each is work for the processors that are measured.
MAX_REQUESTS: Final = 8
# Starved nodes run this long after each pause.
RUN_S: Final = (0.01, 0.5)
STOP_S: Final = (0.5, 7.0)
LOOK_S: Final = 0.25


def play_with_processes(
    contestant: Contestant,
    pace: Pace,
    *,
    nodes: int,
    loss_percent: int,
    seed: int,
    tell: Callable[[str], None],
) -> Values:
    """Play the story on a cluster of its own, which is gone afterwards."""

    async def story() -> Values:
        tell("starting nodes")
        async with _running(contestant, nodes) as status:
            cluster = _ProcessCluster(status, contestant)
            async with cluster:
                await cluster.prepare(loss_percent, random.Random(seed))
                found = await play(cluster, pace, tell)
                if pace.starve_s:
                    tell("starving some nodes of CPU time")
                    alarms = await cluster.false_alarms(pace.starve_s, random.Random(seed))
                    found = {**found, "alarms": [alarms]}
                return found

    return asyncio.run(story())


@contextlib.asynccontextmanager
async def _running(contestant: Contestant, nodes: int) -> AsyncIterator[dict[str, Any]]:
    """A cluster that ends with this process; yields its status."""
    name = f"compare-{os.getpid()}"
    spec = {
        "apiVersion": "podwire.dev/v1alpha1",
        "kind": "Cluster",
        "name": name,
        "nodes": nodes,
        "network": contestant.settings,
        "controlTraffic": "emulated",
    }
    try:
        await _podwire("up", "-", "--detach", "--with-parent", text=json.dumps(spec))
        async with SupervisorClient(ClusterDirectory(name).supervisor_socket) as supervisor:
            status = await supervisor.status()
        yield status
    finally:
        await _podwire("down", "--name", name)


async def _podwire(*words: str, text: str = "") -> None:
    """Run the command line with ``text`` as its input; raises PodwireError with what it says."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "podwire.emulator.cli.main",
        *words,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    async with asyncio.timeout(UP_TIMEOUT_S):
        _, errors = await process.communicate(text.encode())
    if process.returncode:
        raise PodwireError(errors.decode(errors="replace").strip().removeprefix("podwire: "))


class _ProcessCluster:
    """See ``Cluster``."""

    def __init__(self, status: dict[str, Any], contestant: Contestant) -> None:
        self.nodes: Sequence[str] = [node["name"] for node in status["nodes"]]
        self._status = status
        self._contestant = contestant
        self._injector = injector_of(status)
        self._by_name = {node["name"]: node for node in status["nodes"]}
        self._clients: dict[str, NodeClient] = {}
        self._stack = contextlib.AsyncExitStack()
        self._requests = asyncio.Semaphore(MAX_REQUESTS)
        self._partitions: list[LinkFault] = []
        # The names of pods by their addresses.
        self._pods: dict[str, str] = {}
        self._numbers = itertools.count(1)
        self._rng = random.Random(status["name"])

    async def __aenter__(self) -> _ProcessCluster:
        name = self._status["name"]
        config = KubeConfig.from_file(self._status["kubeconfig"])
        self._api = await self._stack.enter_async_context(RestClient(config))
        self._supervisor = await self._stack.enter_async_context(
            SupervisorClient(ClusterDirectory(name).supervisor_socket)
        )
        for node in self.nodes[:-1]:
            await self._connect(node)
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self._stack.aclose()

    async def _connect(self, node: str) -> None:
        client = NodeClient(self._by_name[node]["control"])
        self._clients[node] = await self._stack.enter_async_context(client)

    async def prepare(self, loss_percent: int, rng: random.Random) -> None:
        """Stop the last node, count packets, and let links lose some of them."""
        status = self._status
        await self.power_off(self.nodes[-1])
        await self._contestant.network.prepare_comparison(
            status["etcd"]["endpoints"][0], self.nodes, real_clock(), rng
        )
        for node in self.nodes[:-1]:
            await self._count(node)
        if loss_percent:
            await self._injector.add(loss_everywhere(self.nodes, loss_percent))

    async def _count(self, node: str) -> None:
        """Begin to count what a node sends."""
        status = self._status
        api_port, etcd_port = (
            int(url.rstrip("/").rpartition(":")[2])
            for url in (status["controlplane"]["server"], status["etcd"]["endpoints"][0])
        )
        for rule in counters.rules(api_port, etcd_port):
            await self._run(node, *rule)

    async def _run(self, node: str, *argv: str) -> str:
        async with self._requests:
            chunks = [chunk async for chunk in self._clients[node].exec(argv)]
        return b"".join(
            chunk["data"] for chunk in chunks if "fd" in chunk and chunk["fd"] == 1
        ).decode()

    # -- what the story does -----------------------------------------------------------------------

    def now(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def start(self, node: str) -> None:
        await self._injector.heal([ProcessFault(CRASH, node)])
        await self._connect(node)
        await self._count(node)

    async def crash(self, node: str) -> None:
        await self._injector.add([ProcessFault(CRASH, node)])

    async def power_off(self, node: str) -> None:
        await self._injector.add([ProcessFault(POWEROFF, node)])

    async def cut(self, one: str, other: str) -> None:
        self._partitions.append(LinkFault(machines(one), machines(other)))
        await self._injector.add(self._partitions[-1:])

    async def heal(self) -> None:
        await self._injector.heal(self._partitions)
        self._partitions.clear()

    async def add_pod(self, node: str) -> Pod:
        name = f"pod-{next(self._numbers)}"
        meta = {"name": name, "namespace": "default"}
        container = {"name": "c", "image": "busybox", "command": ["sleep", "3600"]}
        spec = {"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}
        await self._api.create(PODS, pod)
        async with asyncio.timeout(POD_TIMEOUT_S):
            while True:
                found = await self._api.get(PODS, "default", name)
                if ip := (found.get("status") or {}).get("podIP"):
                    self._pods[ip] = name
                    return Pod(node, ip)
                await asyncio.sleep(POLL_S)

    async def remove_pod(self, pod: Pod) -> None:
        await self._api.delete(PODS, "default", self._pods.pop(pod.ip), grace_period_s=0)
        async with asyncio.timeout(POD_TIMEOUT_S):
            while True:
                # Its route goes with it, where pods have their own.
                if f"\n{pod.ip} dev " not in "\n" + await self._run(pod.node, "ip", "route"):
                    return
                await asyncio.sleep(POLL_S)

    async def announces(self, pod: Pod) -> bool:
        ip, routes = parse_ip(pod.ip), await self._run(pod.node, "ip", "route")
        words = (line.split() for line in routes.splitlines())
        return any(kind == "blackhole" and ip in Prefix.parse(dst) for kind, dst, *_ in words)

    async def withdraw(self, pod: Pod) -> bool:
        endpoint = self._status["etcd"]["endpoints"][0]
        network = self._contestant.network
        return await network.withdraw_subnet(endpoint, pod.ip, real_clock(), self._rng)

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        client = self._clients[source.node]
        sender = source.ip or self._by_name[source.node]["ip"]
        async with self._requests:
            probe = await client.probe_plan(sender, ip, 0)
            answer = await client.probe(probe, timeout_s)
        return bool(answer["ok"])

    async def has_way(self, node: str, pod: Pod) -> bool:
        reaches = await self._clients[node].reaches(pod.node)
        if reaches is not None:
            return bool(reaches)
        route = await self._run(node, "ip", "route", "get", pod.ip)
        # The default route leads out of the cluster.
        return " via " in route and " dev eth0 " not in route

    async def traffic(self) -> dict[str, Traffic]:
        texts = {node: await self._run(node, *counters.READ) for node in self.nodes}
        return counters.by_machine(texts, uses_etcd=self._contestant.uses_etcd)

    # -- starved nodes -----------------------------------------------------------------------------

    async def false_alarms(self, seconds: float, rng: random.Random) -> int:
        """Starve a third of the nodes; how often does another lose its way to a healthy one?"""
        running = self.nodes[:-1]
        starved = running[: max(1, len(running) // 3)]
        healthy = running[len(starved) :]
        pods = [await self.add_pod(node) for node in healthy]
        await asyncio.sleep(PAUSE_S)
        async with asyncio.TaskGroup() as group:
            starving = [
                group.create_task(self._starve(self._by_name[node]["pid"], seconds, rng))
                for node in starved
            ]
            return await self._count_alarms(healthy, pods, starving)

    async def _count_alarms(
        self, healthy: Sequence[str], pods: Sequence[Pod], starving: Sequence[asyncio.Task[None]]
    ) -> int:
        pairs = [(node, pod) for node in healthy for pod in pods if pod.node != node]
        lost: dict[tuple[str, Pod], bool] = dict.fromkeys(pairs, False)
        alarms = 0
        while not all(task.done() for task in starving):
            for pair in pairs:
                is_lost = not await self.has_way(*pair)
                alarms += is_lost and not lost[pair]
                lost[pair] = is_lost
            await asyncio.sleep(LOOK_S)
        return alarms

    async def _starve(self, pid: int, seconds: float, rng: random.Random) -> None:
        """Let a node run only for moments."""
        end = time.monotonic() + seconds
        try:
            while time.monotonic() < end:
                os.kill(pid, signal.SIGSTOP)
                await asyncio.sleep(rng.uniform(*STOP_S))
                os.kill(pid, signal.SIGCONT)
                await asyncio.sleep(rng.uniform(*RUN_S))
        finally:
            os.kill(pid, signal.SIGCONT)
