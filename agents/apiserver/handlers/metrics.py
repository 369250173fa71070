"""Serves metrics.k8s.io like metrics-server, by querying the kubelets on demand.

The list omits nodes whose kubelet does not respond.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.agents.apiserver.handlers.computed import respond_with
from podwire.agents.apiserver.storage.selection import select
from podwire.emulator.base.usage import UNMEASURED, resident_bytes
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.kinds.core.node import KIND as NODE
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.objects import Object, dig, items, name_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.options import ListOptions

# A kubelet's response is cached for this long; its numbers are means over a longer time.
FRESH_S: Final = 2.0
# Kubelets queried concurrently, and the time that each has (metrics-server's
# --kubelet-request-timeout).
MAX_REQUESTS: Final = 32
TIMEOUT_S: Final = 10.0


class Metrics:
    """Serves the CPU and memory usage of nodes and pods."""

    def __init__(self, objects: Objects, nodes: NodeProxy) -> None:
        self._objects = objects
        self._nodes = nodes
        self._known: dict[str, tuple[float, Object]] = {}
        self._requests = asyncio.Semaphore(MAX_REQUESTS)

    async def serve(self, call: Call, options: ListOptions) -> web.StreamResponse:
        """GET of one object or of a list."""
        if not resident_bytes():
            raise errors.unavailable(UNMEASURED)
        is_pods = call.resource.namespaced
        source = POD if is_pods else NODE
        objects = self._objects
        if call.name:
            await objects.current(source, call.namespace, call.name)
        else:
            await objects.cache.fresh()
        entries = objects.bucket(source).snapshot()
        found = await select(entries, call._replace(resource=source).selection(options).matches)
        chosen = [entry.obj for entry in found]
        out = await (self._of_pods(chosen) if is_pods else self._of_nodes(chosen))
        return respond_with(objects, call, out)

    async def _of_nodes(self, nodes: list[Object]) -> list[Object]:
        summaries = await self._summaries(map(name_of, nodes))
        out = []
        for node in nodes:
            stats = dig(summaries.get(name_of(node)), "node") or {}
            if "cpu" in stats:
                out.append(_metrics(node, "NodeMetrics", stats, {"usage": _usage(stats)}))
        return out

    async def _of_pods(self, pods: list[Object]) -> list[Object]:
        running = [pod for pod in pods if dig(pod, "status", "phase") == "Running"]
        summaries = await self._summaries(str(dig(pod, "spec", "nodeName")) for pod in running)
        known = {
            stats["podRef"]["uid"]: items(stats, "containers")
            for summary in summaries.values()
            for stats in items(summary, "pods")
        }
        out = []
        for pod in running:
            containers = known.get(pod["metadata"]["uid"])
            if containers:
                used = [{"name": each["name"], "usage": _usage(each)} for each in containers]
                out.append(_metrics(pod, "PodMetrics", containers[0], {"containers": used}))
        return out

    async def _summaries(self, names: Iterable[str]) -> dict[str, Object]:
        """The answers of kubelets, by node."""
        wanted = sorted(set(names))
        now = asyncio.get_running_loop().time()
        self._known = {k: v for k, v in self._known.items() if now - v[0] < FRESH_S}
        missing = [name for name in wanted if name not in self._known]
        for name, summary in zip(
            missing, await asyncio.gather(*map(self._fetch, missing)), strict=True
        ):
            if summary is not None:
                self._known[name] = (now, summary)
        return {name: self._known[name][1] for name in wanted if name in self._known}

    async def _fetch(self, node: str) -> Object | None:
        try:
            url = f"{self._nodes.kubelet_of(node)}/stats/summary"
            async with (
                self._requests,
                asyncio.timeout(TIMEOUT_S),
                self._nodes.session.get(url) as response,
            ):
                found: Object = await response.json()
                return found if response.status == 200 else None
        except errors.StatusError, aiohttp.ClientError, TimeoutError, OSError, ValueError:
            return None


def _metrics(source: Object, kind: str, stats: Object, more: Object) -> Object:
    meta = source["metadata"]
    kept = ("name", "namespace", "labels")
    metadata: Object = {key: meta[key] for key in kept if key in meta}
    metadata["creationTimestamp"] = stats["cpu"]["time"]
    return {
        "kind": kind,
        "apiVersion": "metrics.k8s.io/v1beta1",
        "metadata": metadata,
        "timestamp": stats["cpu"]["time"],
        "window": f"{stats['cpu']['windowSeconds']}s",
        **more,
    }


def _usage(stats: Object) -> dict[str, Any]:
    return {
        "cpu": f"{stats['cpu']['usageNanoCores']}n",
        "memory": f"{stats['memory']['workingSetBytes'] // 1024}Ki",
    }
