"""Replays months of a cluster's changes at full speed, and measures what its processes keep.

What time would remove is removed at the same pace: Events after an hour, and etcd's history after
five minutes, both counted in changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.config import DECODED_S, WATCH_RING_S
from podwire.emulator.kube.client import errors
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS, SERVICES
from podwire.emulator.kube.client.rest import RestClient
from podwire.etcd.client import Delete, EtcdClient, Put

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.support.harness import Podwire

# A busy development cluster: 30,000 pods and 1,000,000 revisions a month.
PODS_A_DAY: Final = 1000
REVISIONS_A_DAY: Final = 33_333
# Pods that are created and deleted concurrently.
WORKERS: Final = 32
# Every nth pod has a dedicated Service, and every nth pod is created by a Deployment.
PODS_PER_SERVICE: Final = 5
PODS_PER_DEPLOYMENT: Final = 10
# Keys that are written again and again, as heartbeats and controllers do.
BUSY_KEYS: Final = 200
# Events are removed after an hour.
PODS_AN_HOUR: Final = PODS_A_DAY // 24
MAX_TXN_OPS: Final = 128
WRITERS: Final = 16
USUAL_TEXT_BYTES: Final = 2000
# For one pod; a replay runs for an hour, possibly on a busy host.
WITHIN_S: Final = 300.0
EVENTS: Final = b"/registry/events/"
# Without a new Event for so long, there are none left.
QUIET_S: Final = 3.0
LOOK_EVERY_S: Final = 0.1


class Size(NamedTuple):
    """KiB of memory (PSS) of each process, of the cluster's folder, and of the logs in it."""

    memory: Mapping[str, int]
    disk: int
    logs: int


def start_apart(podwire: Podwire) -> None:
    """Start a cluster as a user does: it would share the memory of a process of the tests."""
    command = [sys.executable, "-m", "podwire", "up", "--name", podwire.name]
    podwire.run([*command, "--nodes", "2", "--no-dns", "--detach"])


def measure(status: Mapping[str, Any]) -> Size:
    """What a cluster uses now; ``status`` is that of ``podwire status -o json``."""
    roles = {role: status[role]["pid"] for role in ("supervisor", "etcd", "controlplane")}
    roles |= {node["name"]: node["pid"] for node in status["nodes"]}
    memory = {role: _pss_kib(pid) for role, pid in roles.items()}
    folder = Path(status["directory"])
    return Size(memory, _disk_kib(folder), _disk_kib(folder / "logs"))


def _pss_kib(pid: int) -> int:
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Pss:"):
            return int(line.split()[1])
    raise AssertionError("smaps_rollup has no Pss line")


def _disk_kib(directory: Path) -> int:
    blocks = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += os.lstat(os.path.join(folder, name)).st_blocks
    return blocks // 2


def _phase(pod: Mapping[str, Any]) -> str:
    return str(pod["status"].get("phase", ""))


class Months:
    """The history of one cluster; ``live`` continues it.

    Objects that are rewritten repeatedly contain strings of ``text_bytes``.
    """

    def __init__(self, podwire: Podwire, text_bytes: int = USUAL_TEXT_BYTES) -> None:
        self._text = "x" * text_bytes
        # The history between two compactions always has the same size.
        self._compact_every = REVISIONS_A_DAY // 24 * USUAL_TEXT_BYTES // text_bytes
        self.status = podwire.status()
        self._config = KubeConfig.from_file(self.status["kubeconfig"])
        self._etcd_at = tuple(self.status["etcd"]["endpoints"])
        self._numbers = itertools.count()
        self._pods_made = 0
        self._seen: dict[str, str] = {}
        self._news = asyncio.Condition()

    async def live(self, pods: int, revisions: int) -> None:
        """Create and delete that many pods, and write objects up to that many revisions."""
        self._news = asyncio.Condition()
        async with (
            RestClient(self._config, max_inflight=64) as api,
            EtcdClient(self._etcd_at) as etcd,
            asyncio.TaskGroup() as group,
        ):
            watch = group.create_task(self._watch(api))
            others = [self._keep_compacting(etcd), self._keep_expiring(etcd)]
            beside = [watch, *(group.create_task(each) for each in others)]
            last = (await etcd.status()).revision + revisions
            queue = iter(range(pods))
            async with asyncio.TaskGroup() as workers:
                for _ in range(WORKERS):
                    workers.create_task(self._make_pods(api, queue))
                for _ in range(WRITERS):
                    workers.create_task(self._write(etcd, last))
            for task in beside:
                task.cancel()
            await self._forget(etcd)
        # The API server frees the history of the last seconds.
        await asyncio.sleep(WATCH_RING_S + 2 * DECODED_S)

    async def _watch(self, api: RestClient) -> None:
        """Note each pod's phase."""
        while True:
            listed = await api.list(PODS)
            self._seen = {pod["metadata"]["name"]: _phase(pod) for pod in listed.items}
            async with self._news:
                self._news.notify_all()
            version = listed.resource_version
            with contextlib.suppress(errors.ApiError, errors.ApiUnreachableError):
                async with api.watch(PODS, resource_version=version) as batches:
                    async for batch in batches:
                        for event in batch:
                            if event.type == "BOOKMARK":
                                continue
                            name = event.object["metadata"]["name"]
                            if event.type == "DELETED":
                                self._seen.pop(name, None)
                            else:
                                self._seen[name] = _phase(event.object)
                        async with self._news:
                            self._news.notify_all()

    async def _until(self, name: str, phase: str | None) -> None:
        async with asyncio.timeout(WITHIN_S), self._news:
            await self._news.wait_for(lambda: self._seen.get(name) == phase)

    async def _make_pods(self, api: RestClient, queue: Any) -> None:
        for _ in queue:
            number = next(self._numbers)
            if number % PODS_PER_DEPLOYMENT == 1:
                await self._one_deployment(api, f"deployment-{number}")
            else:
                await self._one_pod(api, f"pod-{number}", served=number % PODS_PER_SERVICE == 0)
            self._pods_made += 1

    async def _one_pod(self, api: RestClient, name: str, *, served: bool) -> None:
        labels = {"app": name}
        container = {"name": "web", "image": "nginx"}
        meta = {"name": name, "namespace": "default"}
        pod = {"metadata": {**meta, "labels": labels}, "spec": {"containers": [container]}}
        if served:
            spec = {"selector": labels, "ports": [{"port": 80}]}
            await api.create(SERVICES, {"metadata": meta, "spec": spec})
        await api.create(PODS, pod)
        await self._until(name, "Running")
        await api.delete(PODS, "default", name)
        await self._until(name, None)
        if served:
            await api.delete(SERVICES, "default", name)

    async def _one_deployment(self, api: RestClient, name: str) -> None:
        labels = {"app": name}
        template = {
            "metadata": {"labels": labels},
            "spec": {"containers": [{"name": "web", "image": "nginx"}]},
        }
        spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
        meta = {"name": name, "namespace": "default"}
        await api.create(DEPLOYMENTS, {"metadata": meta, "spec": spec})

        def pods() -> list[str]:
            return [pod for pod in self._seen if pod.startswith(f"{name}-")]

        async with asyncio.timeout(WITHIN_S), self._news:
            await self._news.wait_for(lambda: any(self._seen[pod] == "Running" for pod in pods()))
        await api.delete(DEPLOYMENTS, "default", name, propagation_policy="Background")
        async with asyncio.timeout(WITHIN_S), self._news:
            await self._news.wait_for(lambda: not pods())

    async def _write(self, etcd: EtcdClient, last: int) -> None:
        """Change objects that exist for ever, until the given revision is reached."""
        while True:
            number = next(self._numbers)
            name = f"busy-{number % BUSY_KEYS}"
            value = {
                "kind": "ConfigMap",
                "apiVersion": "v1",
                "metadata": {"name": name, "namespace": "default", "uid": name},
                "data": {"number": str(number), "text": self._text},
            }
            key = f"/registry/configmaps/default/{name}".encode()
            done = await etcd.txn(success=[Put(key, json.dumps(value).encode())])
            if done.revision >= last:
                return

    async def _keep_compacting(self, etcd: EtcdClient) -> None:
        compacted = (await etcd.status()).revision
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            revision = (await etcd.status()).revision
            if revision >= compacted + self._compact_every:
                await etcd.compact(revision)
                compacted = revision

    async def _keep_expiring(self, etcd: EtcdClient) -> None:
        """Remove Events that are an hour old, measured in pods created since."""
        expiring: list[bytes] = []
        due = self._pods_made + PODS_AN_HOUR
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            if self._pods_made >= due:
                while expiring:
                    last = expiring[-MAX_TXN_OPS:]
                    del expiring[-MAX_TXN_OPS:]
                    await etcd.txn(success=[Delete(key) for key in last])
                found = await etcd.get(EVENTS, prefix=True, keys_only=True)
                expiring = [item.key for item in found.kvs]
                due += PODS_AN_HOUR

    async def _forget(self, etcd: EtcdClient) -> None:
        """Remove the Events, as their lease would, and etcd's history.

        Those that wait in the nodes still come for a while.
        """
        while (await etcd.delete(EVENTS, prefix=True)).deleted:
            await asyncio.sleep(QUIET_S)
        await etcd.compact((await etcd.status()).revision)
