"""Deleted pods, rolling restarts and drained nodes, in virtual time."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

import podwire
from podwire.emulator.kube.apimachinery.objects import is_true, name_of
from podwire.emulator.kube.client.meta import is_deleting, uid_of
from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.testing.search.targets import find_targets

DISRUPTIONS = ["delete", "rollout", "drain"]
virtual = pytest.mark.podwire(time="virtual", nodes=2, dns=False)


def manifest(kind: str, name: str, spec: dict[str, Any], version: str = "v1") -> dict[str, Any]:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


async def start(cluster: podwire.Cluster, kind: str, name: str, **fields: Any) -> None:
    """Start two replicas behind a Service, which take two seconds to terminate."""
    labels = {"app": name}
    container = {"name": "main", "image": "nginx"}
    container["lifecycle"] = {"preStop": {"sleep": {"seconds": 2}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template, **fields}
    service = manifest("Service", name, {"selector": labels, "ports": [{"port": 80}]})
    await cluster.apply([manifest(kind, name, spec, "apps/v1"), service])
    await cluster.wait(f"{kind}/{name}")


async def pods(cluster: podwire.Cluster, app: str) -> list[dict[str, Any]]:
    return [*(await cluster._api.client.list(PODS, "default", label_selector=f"app={app}")).items]


async def uids(cluster: podwire.Cluster, app: str) -> set[str]:
    return {*map(uid_of, await pods(cluster, app))}


async def cordoned(cluster: podwire.Cluster) -> list[str]:
    nodes = (await cluster._api.client.list(NODES)).items
    return [name_of(node) for node in nodes if node["spec"].get("unschedulable")]


@virtual
async def test_deletion_is_graceful_and_reaches_each_replica(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "Deployment", "web")
    first = {*map(name_of, await pods(cluster, "web"))}
    for _ in range(2):
        await asyncio.sleep(3)
        first.remove(name := await cluster.delete_pod("service/web"))
        await asyncio.sleep(1)
        assert is_deleting(await cluster.get(f"pod/{name}"))
        assert await cluster.delete_pod(name, may_miss=True) is None


@virtual
async def test_a_number_names_one_replica_and_then_its_replacement(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "Deployment", "web")
    before = {*map(name_of, await pods(cluster, "web"))}
    (kept,) = before - {await cluster.delete_pod("deploy/web#0")}
    await asyncio.sleep(5)
    (new,) = {*map(name_of, await pods(cluster, "web"))} - before
    async with cluster.schedule(
        "- {cut: [deployment/web#0, default/deployment/web#1]}", may_miss=True
    ):
        await asyncio.sleep(1)
        (active,) = (await cluster.topology()).faults
        assert [each.name for each in active.fault.targets] == [new, kept]

    async with cluster.chaos(targets=new, faults="crash") as chaos:
        await asyncio.sleep(1)
    assert {each["crash"] for each in chaos.schedule} == {"deployment/web#0"}
    for pod in await pods(cluster, "web"):
        has_restarted = pod["status"]["containerStatuses"][0]["restartCount"] > 0
        assert (is_true(pod, "Ready"), has_restarted) == (True, name_of(pod) == new)
    async with cluster.chaos(targets="service/web", faults="hang") as chaos:
        await asyncio.sleep(30)
    assert {each["hang"] for each in chaos.schedule} >= {"deployment/web#0", "deployment/web#1"}


@virtual
async def test_each_restart_replaces_all_pods(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "Deployment", "web")
    before = await uids(cluster, "web")
    async with cluster.schedule([{"rollout_restart": "deploy/web", "at": at} for at in (0, "1ms")]):
        await asyncio.sleep(20)
    assert (await cluster.wait("deployment/web"))["metadata"]["generation"] == 3
    assert before.isdisjoint(await uids(cluster, "web"))


@virtual
async def test_a_drain_waits_for_the_budget_and_leaves_bare_pods(podwire_cluster) -> None:
    cluster = podwire_cluster
    async with cluster.drain("node-1", may_miss=True):
        await start(cluster, "Deployment", "web")
    spec = {"selector": {"matchLabels": {"app": "web"}}, "maxUnavailable": 0}
    await cluster.apply(manifest("PodDisruptionBudget", "web", spec, "policy/v1"))
    bare = {"nodeName": "node-0", "containers": [{"name": "main", "image": "nginx"}]}
    await cluster.apply(manifest("Pod", "bare", bare))
    await cluster.wait("pod/bare")
    before = await uids(cluster, "web")
    async with cluster.drain("node-0"):
        async with cluster.drain("node-0", may_miss=True):
            await asyncio.sleep(12)
        assert await cordoned(cluster) == ["node-0"]
        assert await uids(cluster, "web") == before
        spec["maxUnavailable"] = 1
        await cluster.apply(manifest("PodDisruptionBudget", "web", spec, "policy/v1"))
        await asyncio.sleep(30)
        assert [pod["spec"]["nodeName"] for pod in await pods(cluster, "web")] == ["node-1"] * 2
    assert await cordoned(cluster) == []
    assert not is_deleting(await cluster.get("pod/bare"))


@virtual
async def test_a_fault_applies_to_a_replacement_that_does_not_exist_yet(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "StatefulSet", "db")
    async with cluster.crash("db-0"):  # the controller waits for it before it creates db-1
        await cluster.wait("pod/db-0", "condition=Ready=False")
        await cluster.delete_pod("db-1")
        await cluster.wait("pod/db-1", "delete")
        assert await cluster.reset("db-1", may_miss=True) == 0
        await (crash := cluster.crash("db-1")).__aenter__()
        with pytest.raises(podwire.UsageError, match="unknown name 'db-2'"):
            await cluster.reset("db-2")
    await asyncio.sleep(20)
    assert not is_true(await cluster.get("pod/db-1"), "Ready")
    await crash.__aexit__(None, None, None)
    await cluster.wait("statefulset/db")


@virtual
async def test_targets_are_stable_opt_in_and_spare_clients(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "Deployment", "web")
    await start(cluster, "StatefulSet", "db")

    async def found(names: list[str] | None, *kinds: str) -> list[str]:
        return [name for _, name in (await find_targets(cluster, names, kinds))[0].disruptions]

    assert await found(None) == []
    assert await found(None, "drain") == ["node-0", "node-1"]
    assert await found(["node-1"], "drain") == ["node-1"]
    assert await found(None, "rollout_restart") == ["deployment/web", "statefulset/db"]
    assert await found(["db-0", "app=web"], "rollout_restart") == ["deployment/web"]
    async with cluster.session(), cluster.session(pod="db-1"):
        assert await found(None, "delete_pod") == ["db-0", "deployment/web"]
        assert await found(None, "rollout_restart") == ["deployment/web"]
        async with cluster.drain((await cluster.get("pod/db-1"))["spec"]["nodeName"]):
            assert not is_deleting(await cluster.get("pod/db-1"))
        with pytest.raises(podwire.UsageError, match="whose pods are replaced"):
            await found(["client"], "delete_pod")


@virtual
async def test_bad_targets_are_rejected(podwire_cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, "StatefulSet", "db", updateStrategy={"type": "OnDelete"})
    cases: list[tuple[list[dict[str, Any]], str]] = [
        ([{"drain": "etcd"}], "unknown node 'etcd'"),
        ([{"drain": "node-0"}, {"drain": "node-0", "at": "1s"}], "overlaps"),
        ([{"delete_pod": "node-0"}], "expected pods"),
        ([{"delete_pod": "nobody"}], "unknown name 'nobody'"),
        ([{"delete_pod": "db-0,db-1"}], "expected one name"),
        ([{"delete_pod": "db-0", "for": "1s"}], "happens once"),
        ([{"rollout_restart": "sts/db#0"}], "expected deployment or"),
        ([{"crash": "sts/db#2"}], r"statefulset/db has no replica #2 \(2 pods"),
        ([{"cut": "job/db#0"}], "job 'db' not found"),
        ([{"cut": "service/db#0"}], "expected a workload and the number"),
        ([{"hang": "sts/db#-1"}], "expected a workload and the number"),
        ([{"rollout_restart": "db-0"}], "expected deployment or"),
        ([{"rollout_restart": "sts/db"}], "OnDelete"),
    ]
    for entries, message in cases:
        with pytest.raises(podwire.UsageError, match=message):
            async with cluster.schedule(entries):
                await asyncio.sleep(1)


@pytest.mark.thorough("alone")
@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=3)
@pytest.mark.parametrize(
    "others", [[], ["cut", "crash", "poweroff", "hang", "reset"]], ids=["alone", "mixed"]
)
async def test_the_replacements_serve_after_each_block(podwire_cluster, others) -> None:
    cluster = podwire_cluster
    await start(cluster, "Deployment", "web")
    await start(cluster, "StatefulSet", "db")
    injected = set()
    async with cluster.session() as http:
        for seed in range(3):
            async with cluster.chaos(faults=DISRUPTIONS + others, seed=seed) as chaos:
                await asyncio.sleep(5)
            injected.update(*chaos.schedule)
            assert await cordoned(cluster) == []
            for app in ("web", "db"):
                found = await pods(cluster, app)
                assert [is_true(pod, "Ready") and not is_deleting(pod) for pod in found] == [
                    True
                ] * 2
                assert len({str(pod["metadata"].get("annotations")) for pod in found}) == 1
                for _ in range(4):
                    async with http.get(f"http://{app}/", headers={"Connection": "close"}) as reply:
                        assert reply.status == 200
    assert {"delete_pod", "rollout_restart", "drain"} <= injected
