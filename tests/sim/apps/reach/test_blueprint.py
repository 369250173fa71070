"""Dumps and manifests become clusters that behave like the real ones."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import Counter
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.apps.reach.blueprint.install import install, settle
from podwire.apps.reach.core.ends import WORKLOAD
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.resource import PODS
from tests.support.dumps import (
    Object,
    api_server,
    blueprint_of,
    node,
    obj,
    pod,
    pod_spec,
    policy,
    service,
    workload,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
    from pathlib import Path

    from podwire.apps.reach.blueprint.plan import Blueprint

HTTP = {"port": 80, "targetPort": 8080}


@contextlib.asynccontextmanager
async def running(blueprint: Blueprint, directory: Path) -> AsyncIterator[podwire.Cluster]:
    path = directory / "cluster.json"
    path.write_text(json.dumps(blueprint.cluster))
    async with podwire.Cluster(path, time="virtual") as cluster:
        await install(blueprint, cluster._api.client, lambda _: None)
        yield cluster


def check(
    blueprint: Blueprint, directory: Path, test: Callable[[podwire.Cluster], Awaitable[None]]
) -> None:
    async def main() -> None:
        async with running(blueprint, directory) as cluster:
            await test(cluster)

    podwire.run(main, time="virtual", seed=1)


async def pods_of(cluster: podwire.Cluster) -> Sequence[Object]:
    return (await cluster._api.client.list(PODS)).items


def owner(each: Object) -> str:
    return str(each["metadata"].get("annotations", {}).get(WORKLOAD, ""))


def places(pods: Sequence[Object]) -> dict[str, tuple[str, str]]:
    return {
        each["metadata"]["name"]: (each["spec"]["nodeName"], each["status"]["podIP"])
        for each in pods
    }


async def connects(cluster: podwire.Cluster, source: str, host: str, port: int) -> bool:
    return (await cluster.exec(source, "nc", "-zw", "2", host, str(port))).exit_code == 0


def test_a_dump_of_a_vpc_keeps_its_pods_and_replaces_evicted_ones(tmp_path: Path) -> None:
    web, dns = {"app": "web"}, {"dns.operator.openshift.io/daemonset-dns": "default"}
    dns_port = {"name": "dns", "containerPort": 5353, "protocol": "UDP"}
    pods = [
        # In the middle of a rollout, without its ReplicaSets.
        pod("web-aa-1", "a", "10.0.1.6", web | {"pod-template-hash": "aa"}, "ReplicaSet/web-aa"),
        pod("web-bb-1", "b", "10.0.66.9", web | {"pod-template-hash": "bb"}, "ReplicaSet/web-bb"),
        # The selector of web matches it, too.
        pod(
            "canary-cc-1",
            "a",
            "10.0.1.9",
            web | {"pod-template-hash": "cc"},
            "ReplicaSet/canary-cc",
        ),
        pod("db-0", "a", "10.0.1.4", {"app": "db"}, "StatefulSet/db"),
        pod("db-2", "b", "10.0.66.3", {"app": "db"}, "StatefulSet/db"),
        # Two DaemonSets with the same labels, each on only one node.
        pod("gpu-1", "a", "10.0.1.7", {"app": "gpu"}, "DaemonSet/gpu"),
        pod("big-1", "b", "10.0.66.7", {"app": "gpu"}, "DaemonSet/big"),
        pod("backup-29000000-1", "b", "100.64.0.9", {"app": "backup"}, "Job/backup-29000000"),
        pod("openshift-dns/dns-1", "a", "10.0.1.8", dns, "DaemonSet/dns", **pod_spec(dns_port)),
    ]
    only_pods = {"from": [{"podSelector": {"matchLabels": {"app": "backup"}}}]}
    to_api = {"to": [{"ipBlock": {"cidr": "10.0.1.200/32"}}], "ports": [{"port": 443}]}
    named_port = {"port": 53, "protocol": "UDP", "targetPort": "dns"}
    blueprint = blueprint_of(
        node("a", "10.0.1.5"),
        node("b", "10.0.66.5"),
        *api_server("172.20.0.1", "10.0.1.200", 443),
        workload("Deployment", "web", replicas=9),
        service("web", web, HTTP, clusterIP="172.20.200.7"),
        service("openshift-dns/dns-default", dns, named_port, clusterIP="172.20.0.77"),
        policy("web", web, "ingress", only_pods),
        policy("db", {"app": "db"}, "egress", to_api),
        *pods,
        file={"timings": {"notReadyAfter": "10s", "evictAfter": "1s"}},
    )

    async def test(cluster: podwire.Cluster) -> None:
        assert places(await pods_of(cluster)) == places(pods)
        assert (await cluster.trace("job/backup-29000000", "web:80")).delivered
        assert await connects(cluster, "backup-29000000-1", "172.20.200.7", 80)
        assert not await connects(cluster, "daemonset/gpu", "172.20.200.7", 80)
        assert await connects(cluster, "statefulset/db", "172.20.0.1", 443)
        async with cluster.poweroff("b"):
            await asyncio.sleep(30)
            after = await settle(cluster._api.client)
            ready = Counter(owner(each) for each in after if is_true(each, "Ready"))
            assert ready == {
                "deployment/web": 2,
                "deployment/canary": 1,
                "cronjob/backup": 1,
                **dict.fromkeys(("statefulset/db", "daemonset/gpu", "daemonset/dns"), 1),
            }
            assert await connects(cluster, "app=backup", "web", 80)

    check(blueprint, tmp_path, test)


def test_nodes_in_distant_networks_reach_each_other_through_tunnels(tmp_path: Path) -> None:
    pods = [
        pod(f"p{at}", name, f"192.168.0.{at}", {"app": name})
        for at, name in enumerate(("etcd", "far", "far", "etcd"))
    ]
    spec = {"cidr": "192.168.0.0/24", "vxlanMode": "Always", "natOutgoing": False}
    corefile = {"Corefile": ".:53 {\n  kubernetes corp.test in-addr.arpa\n}\n"}
    balancer = service("far", {"app": "far"}, HTTP | {"nodePort": 8000}, type="LoadBalancer")
    blueprint = blueprint_of(
        node("etcd", "10.1.0.255"),
        node("far", "203.0.113.1"),
        obj("IPPool", "pool", spec=spec),
        obj("ConfigMap", "kube-system/coredns", data=corefile),
        *api_server("10.96.0.1", "203.0.113.1", 8443),
        balancer | {"status": {"loadBalancer": {"ingress": [{"ip": "198.18.0.1"}]}}},
        *pods,
    )

    async def test(cluster: podwire.Cluster) -> None:
        assert await connects(cluster, "p0", "far.default.svc.corp.test", 80)
        assert await connects(cluster, "p3", "198.18.0.1", 80)
        assert await connects(cluster, "p0", "kubernetes", 443)
        assert await connects(cluster, "client-0", "203.0.113.1", 8000)
        assert (await cluster.trace("p0", "far.default:80")).delivered

    check(blueprint, tmp_path, test)


def test_every_workload_of_manifests_gets_listening_pods(tmp_path: Path) -> None:
    sidecar = {"name": "proxy", "image": "x", "restartPolicy": "Always"}
    sidecar |= {"ports": [{"containerPort": 15, "protocol": "UDP"}]}
    needs = {"serviceAccountName": "absent", "priorityClassName": "high", "schedulerName": "own"}
    apart = {
        "labelSelector": {"matchLabels": {"app": "db"}},
        "topologyKey": "kubernetes.io/hostname",
    }
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    db = pod_spec(nodeSelector={"disk": "ssd"}, affinity={"podAntiAffinity": {required: [apart]}})
    near = apart | {"labelSelector": {"matchLabels": {"app": "absent"}}}
    blueprint = blueprint_of(
        *api_server("10.96.0.1", "172.16.0.2", 443),
        obj("Namespace", "default", {"pod-security.kubernetes.io/enforce": "restricted"}),
        workload("Deployment", "web", pod_spec(initContainers=[sidecar], **needs), replicas=0),
        workload("StatefulSet", "db", db, replicas=5, serviceName="db"),
        workload(
            "DaemonSet", "agent", pod_spec(hostNetwork=True, tolerations=[{"operator": "Exists"}])
        ),
        workload("CronJob", "backup", pod_spec(nodeSelector={"disk": "hdd"}), suspend=True),
        workload("Job", "backup"),
        workload("Deployment", "lonely", pod_spec(affinity={"podAffinity": {required: [near]}})),
        service("web", {"app": "web"}, HTTP),
        service("first", {"statefulset.kubernetes.io/pod-name": "db-0"}, {"port": 7}),
        service("typo", {"app": "web"}, {"port": 80, "targetPort": "http"}),
        service("db", {"app": "db"}, {"port": 5432}, clusterIP="None"),
        service(
            "kube-system/kube-dns",
            {"app": "dns"},
            {"port": 53, "protocol": "UDP", "targetPort": 1053},
        ),
    )

    async def test(cluster: podwire.Cluster) -> None:
        pods = await pods_of(cluster)
        assert Counter(owner(each) for each in pods if is_true(each, "Ready")) == {
            "": 2,
            "statefulset/db": 3,
            "daemonset/agent": len(cluster.nodes) - 1,
            **dict.fromkeys(("deployment/web", "cronjob/backup", "job/backup"), 1),
            # The pod that it needs as a neighbor may belong to another chart.
            "deployment/lonely": 1,
        }
        assert len({each["spec"]["nodeName"] for each in pods if "/db" in owner(each)}) == 3
        assert blueprint.api_node not in {each["spec"].get("nodeName") for each in pods}
        assert "stand-in for web" in (await cluster.exec("db-0", "wget", "-qO-", "web")).stdout
        assert await connects(cluster, "deployment/web", "db-2.db", 5432)
        assert await connects(cluster, "deployment/web", "first", 7)
        assert not await connects(cluster, "db-0", "typo", 80)
        assert (await cluster.trace("db-0", "deployment/web:15", udp=True)).delivered

    check(blueprint, tmp_path, test)


def test_a_new_workload_does_not_move_the_others(tmp_path: Path) -> None:
    old = [workload("Deployment", f"app{at}", replicas=1 + at % 2) for at in range(6)]
    found = []

    async def record(cluster: podwire.Cluster) -> None:
        pods = [each for each in await pods_of(cluster) if "/app" in owner(each)]
        found.append(sorted((owner(each), each["spec"]["nodeName"]) for each in pods))

    for more in ([], [workload("Deployment", "aaa"), workload("Job", "aab")]):
        check(blueprint_of(*old, *more, file={"dns": False}), tmp_path, record)
    assert found[0] == found[1]


def test_a_rejected_object_is_reported_with_its_origin(tmp_path: Path) -> None:
    path = tmp_path / "services.json"
    twins = [service(name, None, HTTP, clusterIP="10.96.0.7") for name in ("one", "two")]
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": twins}))
    blueprint = blueprint_of(path, file={"nodes": 1, "dns": False})
    with pytest.raises(UsageError, match=r"services\.json:\d+: Service two: .*already allocated"):
        check(blueprint, tmp_path, pods_of)
