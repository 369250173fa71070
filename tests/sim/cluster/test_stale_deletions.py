"""A controller with outdated information deletes nothing that is in use again."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers.garbagecollector.loop import GarbageLoop
from podwire.agents.controllers.namespace.loop import NamespaceLoop

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=1)


def config_map(name: str, **metadata: object) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **metadata}}


async def test_the_garbage_collector_keeps_an_object_that_was_released_during_its_lookup(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    asking, changed = asyncio.Semaphore(0), asyncio.Event()

    async def is_slowly_missing(*_: object) -> bool:
        asking.release()
        await changed.wait()
        return False

    monkeypatch.setattr(GarbageLoop, "_exists", is_slowly_missing)
    owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1"}]
    for name in ("released", "labeled"):
        await podwire_cluster.apply(config_map(name, ownerReferences=owners))
        await asking.acquire()
    await podwire_cluster.apply(config_map("released", ownerReferences=[]))
    await podwire_cluster.apply(config_map("labeled", ownerReferences=owners, labels={"a": "b"}))
    changed.set()
    await podwire_cluster.wait("configmap/labeled", "delete")
    assert "ownerReferences" not in (await podwire_cluster.get("configmap/released"))["metadata"]


async def test_a_new_namespace_is_not_emptied_for_its_predecessor(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen, terminate = [], NamespaceLoop._terminate

    async def record(loop: NamespaceLoop, namespace: dict[str, Any]) -> float | None:
        seen.append((loop, namespace))
        return await terminate(loop, namespace)

    monkeypatch.setattr(NamespaceLoop, "_terminate", record)
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "again"}}
    await podwire_cluster.apply(namespace)
    await podwire_cluster.delete("namespace/again")
    await podwire_cluster.wait("namespace/again", "delete")
    await podwire_cluster.apply([namespace, config_map("new", namespace="again")])
    loop, outdated = seen[0]
    lister = SimpleNamespace(get=lambda *_: outdated)
    monkeypatch.setattr(loop, "_namespaces", SimpleNamespace(lister=lister))
    await loop._reconcile("again")
    assert await podwire_cluster.get("configmap/new", namespace="again")
