"""Reads and probes a cluster on request: ``python -c SOURCE CLUSTER``.

Each line of standard input is a JSON list of a method of ``Observer`` and its arguments.  Each
line of output has its ``result`` or ``error``.  One process serves a whole sequence, because a
subcommand for each poll would take more CPU time than the cluster.  It also runs in the container
image, so it imports nothing from ``tests``.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import io
import json
import sys
import time
from typing import Any, Final

import aiohttp

from podwire.cli import diagnose
from podwire.cli.running_cluster import RunningCluster
from podwire.cluster.client.status import node_socket
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.switches import ask, find_etcd_switch, switch_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import CONFIGMAPS, NODES, PODS, SERVICES
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.commands import run_in_pod

RESOURCES: Final = {"Node": NODES, "Pod": PODS, "Service": SERVICES, "ConfigMap": CONFIGMAPS}
REQUEST_TIMEOUT_S: Final = 45.0


class Observer:
    """Objects are in the default namespace, and have keys such as ``Pod/web``."""

    def __init__(self, cluster: str) -> None:
        self._name = cluster
        self._directory = cluster_directory(cluster)

    async def has_started(self, component: str, etcd_url: str) -> bool:
        """Return whether a component's process responds; it need not be ready."""
        if component == "etcd":
            switch = find_etcd_switch([etcd_url])
        else:
            switch = switch_of(self._directory, component)
        return bool(switch and await ask(switch))

    async def status(self) -> Any:
        return await RunningCluster(self._name).status()

    async def diagnose(self) -> Any:
        """Return what ``podwire diagnose -o json`` prints, its start time, and then the pods."""
        asked_at = time.time()
        with contextlib.redirect_stdout(io.StringIO()) as output:
            args = argparse.Namespace(output="json", strict_probes=False)
            await diagnose.execute(args, RunningCluster(self._name))
        document, pods = json.loads(output.getvalue()), []
        failed = {each["node"] for each in document["findings"]}
        if document["checked"]["pods"] and failed.isdisjoint(("controlplane", "etcd")):
            async with self._api() as api:
                pods = (await api.list(PODS)).items
        return document | {"asked_at": asked_at, "pods": pods}

    async def objects(self) -> dict[str, Any]:
        found = {}
        async with self._api() as api:
            for kind, resource in RESOURCES.items():
                for item in (await api.list(resource, _namespace_of(kind))).items:
                    found[f"{kind}/{item['metadata']['name']}"] = item
        return found

    async def create(self, manifests: dict[str, Any]) -> dict[str, str]:
        """Create the objects that an earlier attempt has not created, and return all UIDs."""
        found = await self.objects()
        async with self._api() as api:
            for key, manifest in manifests.items():
                if key not in found:
                    found[key] = await api.create(RESOURCES[manifest["kind"]], manifest)
        return {key: found[key]["metadata"]["uid"] for key in manifests}

    async def delete(self, keys: list[str]) -> None:
        found = await self.objects()
        async with self._api() as api:
            for key in keys:
                kind, name = key.split("/")
                if key in found:
                    await api.delete(RESOURCES[kind], _namespace_of(kind), name, grace_period_s=0)

    async def run_on_node(self, node: str, command: str) -> str:
        async with NodeClient(await node_socket(self._name, node)) as client:
            chunks = [item.get("data", b"") async for item in client.exec(command.split())]
        return b"".join(chunks).decode()

    async def run_in_pods(self, scripts: dict[str, str]) -> dict[str, str]:
        """Run a shell script in each pod concurrently, and return the outputs."""
        async with self._api() as api:

            async def run(pod: str) -> str:
                argv = ["sh", "-c", scripts[pod]]
                try:
                    return (await run_in_pod(api, "default", pod, argv, container="client")).stdout
                except PodwireError as error:
                    return f"exec failed: {error}"

            return dict(zip(scripts, await asyncio.gather(*map(run, scripts)), strict=True))

    def _api(self) -> RestClient:
        return RestClient(KubeConfig.from_file(self._directory / "kubeconfig"))


def _namespace_of(kind: str) -> str:
    return "default" if RESOURCES[kind].namespaced else ""


async def _respond(observer: Observer, method: str, *arguments: Any) -> dict[str, Any]:
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            return {"result": await getattr(observer, method)(*arguments)}
    except (PodwireError, OSError, aiohttp.ClientError) as error:
        return {"error": f"{method}: {type(error).__name__}: {error}"}


def main() -> None:
    observer = Observer(sys.argv[1])
    for line in sys.stdin:
        print(json.dumps(asyncio.run(_respond(observer, *json.loads(line)))), flush=True)


if __name__ == "__main__":
    main()
