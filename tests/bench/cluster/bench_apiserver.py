"""The control plane's cost with many objects, readers and watchers.

``python -m tests.bench.cluster.bench_apiserver [PODS [WATCHERS]]`` (default 10,000 pods, 100
watchers)

The pods are never scheduled, so no node is involved.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient
from tests.bench.cluster.bench_cluster import mb, pss_kib, running
from tests.bench.cluster.bench_growth import CREATORS, processor_s

if TYPE_CHECKING:
    from podwire.emulator.kube.client.config import ApiAccess

DEFAULTS = (10_000, 100)
CHANGES = 200
CHANGES_A_S = 20
LISTS = 5
# As kubectl requests its table.
PAGE = 500
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
SPEC = {
    "schedulerName": "nobody",
    "containers": [{"name": "web", "image": "nginx", "resources": {"requests": {"cpu": "100m"}}}],
}


async def create(api: RestClient, pods: int) -> None:
    """Store so many pods."""
    numbers = iter(range(pods))

    async def some() -> None:
        for number in numbers:
            meta = {"name": f"pod-{number}", "namespace": "default", "labels": {"app": "web"}}
            await api.create(PODS, {"metadata": meta, "spec": SPEC})

    async with asyncio.TaskGroup() as group:
        for _ in range(CREATORS):
            group.create_task(some())


async def table(api: RestClient) -> int:
    """Request what ``kubectl get pods`` does; return the number of rows."""
    rows, rest = 0, ""
    while True:
        params = {"limit": str(PAGE)} | ({"continue": rest} if rest else {})
        path = "/api/v1/namespaces/default/pods"
        answer = await api.raw("GET", path, params=params, headers={"Accept": TABLE})
        page: dict[str, Any] = json.loads(answer.body)
        rows += len(page["rows"])
        rest = page["metadata"].get("continue", "")
        if not rest:
            return rows


async def changes(api: RestClient, config: ApiAccess, watchers: int) -> list[float]:
    """The seconds that changes take, a steady number each second, while all watch."""
    version = (await api.list(PODS, "default", page=0)).resource_version
    taken: list[float] = []

    async def watch(client: RestClient) -> None:
        async with client.watch(PODS, "default", resource_version=version) as batches:
            async for _ in batches:
                pass

    async def change(number: int) -> None:
        began = time.monotonic()
        patch = {"metadata": {"labels": {"changed": str(number)}}}
        await api.patch(PODS, "default", f"pod-{number}", patch)
        taken.append(time.monotonic() - began)

    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        # Each watcher has separate connections, as separate programs would.
        clients = [await stack.enter_async_context(RestClient(config)) for _ in range(watchers)]
        watching = [group.create_task(watch(client)) for client in clients]
        await asyncio.sleep(1)
        async with asyncio.TaskGroup() as changing:
            for number in range(CHANGES):
                changing.create_task(change(number))
                await asyncio.sleep(1 / CHANGES_A_S)
        for task in watching:
            task.cancel()
    return taken


async def measure(status: dict[str, Any], pods: int, watchers: int) -> None:
    """Print all results."""
    config, pid = KubeConfig.from_file(status["kubeconfig"]), status["controlplane"]["pid"]
    async with RestClient(config, max_inflight=CREATORS + CHANGES) as api:
        before, began = pss_kib(pid), time.monotonic()
        await create(api, pods)
        print(f"{pods} pods created in {time.monotonic() - began:.1f} s")
        print(f"PSS of the control plane: {mb(before)} before, {mb(pss_kib(pid))} with them")
        used = []
        for _ in range(LISTS):
            began = processor_s(pid)
            assert await table(api) == pods
            used.append(processor_s(pid) - began)
        print(f"kubectl get pods, the server's processor time: {statistics.median(used):.2f} s")
        taken = await changes(api, config, watchers)
        worst = statistics.quantiles(taken, n=100)[98]
        middle = statistics.median(taken)
        print(
            f"{CHANGES_A_S} changes a second with {watchers} watchers: median {middle * 1e3:.0f} "
            f"ms, p99 {worst * 1e3:.0f} ms"
        )


def main() -> None:
    """Print the results."""
    pods, watchers = (*map(int, sys.argv[1:]), *DEFAULTS[len(sys.argv) - 1 :])
    bytecode = Path(tempfile.mkdtemp(prefix="pw-bench-pyc-"))
    try:
        with running(1, bytecode) as podwire:
            asyncio.run(measure(podwire.status(), pods, watchers))
    finally:
        shutil.rmtree(bytecode, ignore_errors=True)


if __name__ == "__main__":
    main()
