"""The control plane's CPU time for many idle machines.

``python -m tests.bench.machines.bench_hubs [--machines 100] [--nodes 100] [--seconds 45] [--rbac]``

The control plane and etcd are real.  Each simulated machine has a hub's real connection, over which
its nodes send what idle nodes send: heartbeats, status reports, and the renewals of their watches.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.rbac.component_tokens import component_token
from podwire.agents.kubelet.own_node import STATUS_REPORT_S
from podwire.cluster.multihost.hub.api.upstream import Upstream
from podwire.cluster.state.credentials import NODE, Credentials
from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.hub_frames import Feed
from podwire.emulator.kube.client.meta import format_micro_time, format_time
from podwire.emulator.kube.client.reflector import MIN_WATCH_S
from podwire.emulator.kube.client.resource import (
    ENDPOINTSLICES,
    EVENTS,
    LEASES,
    NODES,
    PODS,
    SERVICES,
)
from podwire.emulator.kube.client.rest import RestClient
from tests.bench.cluster.bench_cluster import mb, pss_kib, running
from tests.bench.cluster.bench_growth import processor_s
from tests.support.apiserver.hubs import registry

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.kube.client.resource import Resource

HEARTBEAT_S: Final = 10.0
# A reflector's watch lasts this long on average.
WATCH_S: Final = 1.5 * MIN_WATCH_S
LEASE_NAMESPACE: Final = "kube-node-lease"
# Machines that register their nodes at the same time.
JOINING: Final = 2
SERVERS: Final = ("controlplane", "etcd")
_CAPACITY: Final = {"cpu": "2", "memory": "4Gi", "pods": "110"}


class SimulatedNode:
    """The API requests of an idle node's kubelet and kube-proxy."""

    def __init__(self, hub: Upstream, number: int, token_of: Callable[[str], str]) -> None:
        self._hub = hub
        self._name = f"simulated-{number}"
        self._ip = f"172.20.{number // 250}.{1 + number % 250}"
        self._kubelet = f"Bearer {token_of(f'system:node:{self._name}')}"
        self._proxy = f"Bearer {token_of('system:kube-proxy')}"
        self._has_lease = False

    async def register(self) -> None:
        labels = {"kubernetes.io/hostname": self._name, "kubernetes.io/os": "linux"}
        node = {"metadata": {"name": self._name, "labels": labels}, "status": self._status()}
        await self._send("POST", NODES.path(""), node)
        lease = {"metadata": {"name": self._name}, **self._renewal()}
        await self._send("POST", LEASES.path(LEASE_NAMESPACE), lease)
        self._has_lease = True
        await self.watch()

    async def watch(self) -> None:
        await self._read(self._kubelet, PODS, "spec.nodeName")
        await self._read(self._kubelet, NODES, "metadata.name")
        await self._read(self._kubelet, SERVICES)
        await self._read(self._proxy, NODES, "metadata.name")
        await self._read(self._proxy, SERVICES)
        await self._read(self._proxy, ENDPOINTSLICES)

    async def heartbeat(self) -> None:
        if self._has_lease:
            assert await self._hub.renew(self._name, self._kubelet, dump_json(self._renewal()))

    async def report_status(self) -> None:
        await self._send("GET", NODES.path("", self._name), None)
        await self._send("PATCH", NODES.path("", self._name, "status"), {"status": self._status()})

    def _renewal(self) -> dict[str, Any]:
        spec = {"holderIdentity": self._name, "leaseDurationSeconds": 40}
        return {"spec": {**spec, "renewTime": format_micro_time(time.time())}}

    def _status(self) -> dict[str, Any]:
        states = dict.fromkeys(("MemoryPressure", "DiskPressure", "PIDPressure"), "False")
        now = format_time(time.time())
        return {
            "addresses": [{"type": "InternalIP", "address": self._ip}],
            "capacity": _CAPACITY,
            "allocatable": _CAPACITY,
            "conditions": [
                {"type": kind, "status": status, "reason": "Kubelet", "lastHeartbeatTime": now}
                for kind, status in {**states, "Ready": "True"}.items()
            ],
        }

    async def _send(self, method: str, path: str, obj: object) -> None:
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = [("Authorization", self._kubelet), ("Content-Type", media)]
        response = await self._hub.request(method, path, headers, dump_json(obj) if obj else b"")
        assert response.status < 300, response

    async def _read(self, token: str, resource: Resource, field: str = "") -> None:
        kind = (resource.group, resource.version, resource.plural)
        feed = Feed(registry().get(*kind).directory, field, field and self._name)
        target = f"{resource.path('')}?watch=true&fieldSelector={field and f'{field}={self._name}'}"
        if feed not in self._hub.replica.buckets:
            self._hub.replica.reading(feed).__enter__()  # for the whole run
        failure = await self._hub.read(target, [("Authorization", token)], kind, feed)
        assert failure is None, failure


async def repeat(period_s: float, phase: float, *actions: Callable[[], Awaitable[None]]) -> None:
    """Run the actions together in each period, at the fraction ``phase`` of it."""
    while True:
        await asyncio.sleep((phase * period_s - time.monotonic()) % period_s)
        await asyncio.gather(*(action() for action in actions))


async def measure(status: dict[str, Any], options: argparse.Namespace) -> None:
    admin = KubeConfig.from_file(status["kubeconfig"])
    key = Credentials.read(Path(status["kubeconfig"]).parent / "pki").token(NODE)
    server = KubeConfig(admin.server, ca_pem=admin.ca_pem, token=key)
    total, joining = options.machines * options.nodes, asyncio.Semaphore(JOINING)
    tasks: list[asyncio.Task[None]] = []

    def token_of(user: str) -> str:
        return component_token(key, user) if options.rbac else key

    def used_s() -> dict[str, float]:
        return {name: processor_s(status[name]["pid"]) for name in SERVERS}

    async def join(machine: int) -> None:
        async with joining:
            hub = await Upstream.connect(server)
            numbers = range(machine * options.nodes, (machine + 1) * options.nodes)
            nodes = {number: SimulatedNode(hub, number, token_of) for number in numbers}
            heartbeats = (node.heartbeat for node in nodes.values())
            work = [hub.run(), repeat(HEARTBEAT_S, machine / options.machines, *heartbeats)]
            tasks.extend(map(group.create_task, work))
            await asyncio.gather(*(node.register() for node in nodes.values()))
            for number, node in nodes.items():
                phase = number / total
                tasks.append(group.create_task(repeat(STATUS_REPORT_S, phase, node.report_status)))
                tasks.append(group.create_task(repeat(WATCH_S, phase, node.watch)))

    async with asyncio.TaskGroup() as group, RestClient(admin) as api:
        began_at, before = time.monotonic(), used_s()
        await asyncio.gather(*map(join, range(options.machines)))
        took = ", ".join(f"{name} {s - before[name]:.1f} s" for name, s in used_s().items())
        print(f"{total} nodes registered in {time.monotonic() - began_at:.1f} s; CPU time: {took}")
        began_at, before = time.monotonic(), used_s()
        await asyncio.sleep(options.seconds)
        elapsed_s = time.monotonic() - began_at
        for name, seconds in used_s().items():
            cores, memory = (seconds - before[name]) / elapsed_s, mb(pss_kib(status[name]["pid"]))
            print(f"{name}: {cores:.3f} cores over {elapsed_s:.0f} s, {memory}")
        ready = sum(
            {"type": "Ready", "status": "True"}.items() <= condition.items()
            for node in (await api.list(NODES)).items
            if node["metadata"]["name"].startswith("simulated-")
            for condition in node["status"]["conditions"]
        )
        lapses = (await api.list(EVENTS, field_selector="reason=NodeNotReady")).items
        print(f"{ready} of {total} nodes are Ready; {len(lapses)} NodeNotReady events")
        for task in tasks:
            task.cancel()


def main(argv: list[str] | None = None) -> None:
    """Print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=100)
    parser.add_argument("--nodes", type=int, default=100, help="nodes per machine")
    parser.add_argument("--seconds", type=float, default=45.0, help="longer than the grace period")
    parser.add_argument("--rbac", action="store_true")
    options = parser.parse_args(argv or [])
    bytecode = Path(tempfile.mkdtemp(prefix="pw-bench-pyc-"))
    try:
        with running(1, bytecode, json.dumps({"nodes": 1, "rbac": options.rbac})) as podwire:
            asyncio.run(measure(podwire.status(), options))
    finally:
        shutil.rmtree(bytecode, ignore_errors=True)


if __name__ == "__main__":
    main(sys.argv[1:])
