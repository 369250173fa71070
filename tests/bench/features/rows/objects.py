"""Kubernetes objects through the Python API, and the tools that examine them."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from tests.bench.features.model import WAIT_S, Feature, Peer
from tests.bench.features.stages import CALICO, PROXIES, VIRTUAL, on_both_clocks
from tests.support.builders import pod, service
from tests.support.reach.manifests import apps, obj, policy

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable

    from podwire import Cluster, Object
    from tests.bench.features.model import Bench

# In virtual time, enough for every controller and node to react.
SETTLE_S: Final = 3


def workload(kind: str, replicas: int, name: str = "web", **spec: Any) -> Object:
    """Return a Deployment or a StatefulSet of nginx."""
    template = {"metadata": {"labels": {"app": name}}, "spec": pod(name)["spec"]}
    spec |= {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return obj("apps/v1", kind, name, spec=spec)


def config_maps(count: int) -> list[Object]:
    """Return objects that no controller reacts to."""
    return [obj("v1", "ConfigMap", f"c{each}", data={"key": str(each)}) for each in range(count)]


@contextlib.asynccontextmanager
async def pods(bench: Bench, count: int) -> AsyncIterator[str]:
    """Run the Deployment and Service "web" in a new namespace."""
    async with bench.namespace() as namespace:
        await bench.cluster.apply([workload("Deployment", count), service()], namespace=namespace)
        await bench.cluster.wait("deployment/web", namespace=namespace, timeout=WAIT_S)
        await bench.cluster.wait("service/web", "served", namespace=namespace)
        yield namespace


async def _store(bench: Bench, count: int) -> None:
    async with bench.namespace() as namespace:
        with bench.timed():
            await bench.cluster.apply(config_maps(count), namespace=namespace)


async def _until_ready(build: Callable[[int], Object], bench: Bench, count: int) -> None:
    manifest = build(count)
    async with bench.namespace() as namespace:
        with bench.timed():
            await bench.cluster.apply(manifest, namespace=namespace)
            name = f"{manifest['kind'].lower()}/web"
            await bench.cluster.wait(name, namespace=namespace, timeout=WAIT_S)


async def _one_by_one(build: Callable[[str], Object], bench: Bench, count: int) -> None:
    """Create objects beside five pods, and let the cluster react to each."""
    async with pods(bench, 5) as namespace:
        with bench.timed():
            for number in range(count):
                await bench.cluster.apply(build(f"x{number}"), namespace=namespace)
                await asyncio.sleep(0.1)
            await asyncio.sleep(SETTLE_S)


async def _with_pods(
    action: Callable[[Cluster, str], Awaitable[object]], bench: Bench, count: int
) -> None:
    async with pods(bench, count) as namespace:
        with bench.timed():
            await action(bench.cluster, namespace)


async def _roll(cluster: Cluster, namespace: str) -> None:
    await cluster.rollout_restart("deployment/web", namespace=namespace)
    await cluster.wait("deployment/web", namespace=namespace, timeout=WAIT_S)


async def _idle_minute(_cluster: Cluster, _namespace: str) -> None:
    await asyncio.sleep(60)


def _job(count: int) -> Object:
    spec = pod(image="busybox", command=["true"], restartPolicy="Never")["spec"]
    job = {"completions": count, "parallelism": 5, "template": {"spec": spec}}
    return obj("batch/v1", "Job", "web", spec=job)


def _stateful_set(count: int) -> Object:
    storage = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claims = [{"metadata": {"name": "data"}, "spec": storage}]
    return workload("StatefulSet", count, serviceName="web", volumeClaimTemplates=claims)


def _spread(count: int) -> Object:
    deployment = workload("Deployment", count)
    term = {
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    preferred = {
        "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]
    }
    deployment["spec"]["template"]["spec"]["affinity"] = {"podAntiAffinity": preferred}
    return deployment


def _policy(name: str) -> Object:
    rule = {"from": apps(name), "ports": [{"port": 7000 + int(name[1:])}]}
    return policy(name, "web", "", ingress=[rule])


def _ingress(name: str) -> Object:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    path = {"path": f"/{name}", "pathType": "Prefix", "backend": backend}
    rule = {"host": f"{name}.test", "http": {"paths": [path]}}
    return obj("networking.k8s.io/v1", "Ingress", name, spec={"rules": [rule]})


STORE: Final = Peer("ConfigMaps", _store)
ONE_BY_ONE: Final = Peer("ConfigMaps", partial(_one_by_one, partial(obj, "v1", "ConfigMap")))
_deployment: Final = partial(_until_ready, partial(workload, "Deployment"))
DEPLOYMENT: Final = Peer("starting them", _deployment)
WORKLOADS: Final = {
    "job": ("A Job, pods", 3, _job),
    "statefulset": ("A StatefulSet with claims, pods", 3, _stateful_set),
    "affinity": ("A Deployment with anti-affinity, pods", 3, _spread),
}
SERIES: Final = {
    "services": ("Services, one by one", partial(service, app="web"), VIRTUAL),
    "balancers": (
        "LoadBalancers, one by one",
        partial(service, app="web", type="LoadBalancer"),
        PROXIES,
    ),
    "ingresses": ("Ingresses, one by one", _ingress, PROXIES),
    "policies": ("Calico's policies, one by one", _policy, CALICO),
}
ACTIONS: Final[dict[str, tuple[str, int, Callable[[Cluster, str], Awaitable[object]]]]] = {
    "rollout": ("`rollout_restart`, pods", 3, _roll),
    "idle": ("An idle minute, pods", 3, _idle_minute),
    "trace": (
        "`trace` of a Service, pods",
        2,
        lambda cluster, name: cluster.trace("tools", f"web.{name}:80"),
    ),
    "diagnose": ("`diagnose`, pods", 3, lambda cluster, _: cluster.diagnose()),
    "matrix": (
        "`trace_matrix`, pods",
        2,
        lambda cluster, name: cluster.trace_matrix(namespace=name),
    ),
}

FEATURES: Final = [
    *on_both_clocks("deployment", "A Deployment, pods", 3, _deployment, STORE),
    *(
        Feature(
            f"virtual.{name}",
            what,
            size,
            partial(_until_ready, build),
            VIRTUAL,
            Peer("a Deployment", _deployment),
        )
        for name, (what, size, build) in WORKLOADS.items()
    ),
    *(
        Feature(f"virtual.{name}", what, 4, partial(_one_by_one, build), stage, ONE_BY_ONE)
        for name, (what, build, stage) in SERIES.items()
    ),
    *(
        Feature(f"virtual.{name}", what, size, partial(_with_pods, action), VIRTUAL, DEPLOYMENT)
        for name, (what, size, action) in ACTIONS.items()
    ),
]
