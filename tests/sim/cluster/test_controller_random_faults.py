"""Random changes, evictions and crashes: the controllers' invariants and the final state."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster, until_ready
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import controller_of, is_deleting, uid_of
from podwire.emulator.kube.client.resource import (
    DEPLOYMENTS,
    PODDISRUPTIONBUDGETS,
    PODS,
    REPLICASETS,
    SERVICES,
)
from podwire.emulator.net.sim.world import World, simulate
from tests.support.effort import examples, is_thorough

if TYPE_CHECKING:
    import random
    from pathlib import Path

    Object = dict[str, Any]

LABELS = {"app": "web"}
SURGE, MIN_AVAILABLE = 2, 2
# Controllers know of a change within this time.
KNOWN_WITHIN_S = 5.0
# Within it controllers follow each other.
MOMENT_S = 0.1


def deployment(replicas: int) -> Object:
    container = {"name": "web", "image": "nginx"}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "default"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": LABELS},
            "strategy": {"rollingUpdate": {"maxSurge": SURGE, "maxUnavailable": 0}},
            "template": {
                "metadata": {"labels": LABELS},
                "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
            },
        },
    }


BUDGET = {
    "apiVersion": "policy/v1",
    "kind": "PodDisruptionBudget",
    "metadata": {"name": "web", "namespace": "default"},
    "spec": {"minAvailable": MIN_AVAILABLE, "selector": {"matchLabels": LABELS}},
}


SERVICE = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web", "namespace": "default"},
    "spec": {"selector": LABELS, "ports": [{"port": 80}]},
}


def is_ready(pod: Object) -> bool:
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return not is_deleting(pod) and any(
        each["type"] == "Ready" and each["status"] == "True" for each in conditions
    )


class Storm:
    """A Deployment with a budget, to which things happen."""

    def __init__(self, world: World, cluster: VirtualCluster, root: Path) -> None:
        self.world = world
        self.root = root
        self.cluster = cluster
        self.client = cluster.make_client()
        self.pods = Informer(self.client, PODS)
        self.pods.add_handler(lambda *_: self.check())
        self.rng: random.Random = world.rng("storm")
        # When each number of replicas was replaced by the next one.
        self.wanted: list[tuple[float, int]] = []
        self.replicas = 4
        # When something but an eviction last took pods away.
        self.harmed_at = 0.0
        # Since when there are more pods than there should be.
        self.too_many_since: float | None = None
        self.evicted = self.refused = 0

    @property
    def now(self) -> float:
        return self.world.loop.time()

    def mine(self) -> list[Object]:
        """The pods of the Deployment that are neither ending nor over."""
        return [
            pod
            for pod in self.pods.lister.list("default")
            if not is_deleting(pod) and (pod.get("status") or {}).get("phase") != "Failed"
        ]

    def check(self) -> None:
        """There are no more pods than replicas and surge, but for a moment.

        An evicted pod may be replaced by its ReplicaSet, which knows of no newer one yet.
        """
        recent = [number for at, number in self.wanted if self.now - at < KNOWN_WITHIN_S]
        most = max(self.replicas, *recent, 0) + SURGE
        found = len(self.mine())
        lasted = 0.0 if self.too_many_since is None else self.now - self.too_many_since
        assert lasted < MOMENT_S, f"more than {most} pods for {lasted} s until {self.now}"
        assert found <= most + 1, f"{found} pods at {self.now}, not {most}"
        if found <= most:
            self.too_many_since = None
        elif self.too_many_since is None:
            self.too_many_since = self.now

    async def patch(self, spec: Object) -> None:
        await self.client.patch(DEPLOYMENTS, "default", "web", {"spec": spec})

    async def change(self) -> None:
        """A new template."""
        note = {"annotations": {"change": str(self.rng.random())}}
        await self.patch({"template": {"metadata": note}})

    async def scale(self) -> None:
        self.wanted.append((self.now, self.replicas))
        self.replicas = self.rng.randint(MIN_AVAILABLE + 1, 6)
        self.harmed_at = self.now
        await self.patch({"replicas": self.replicas})

    async def delete(self) -> None:
        if pods := self.mine():
            self.harmed_at = self.now
            await self.client.delete(PODS, "default", name_of(self.rng.choice(pods)))

    async def evict(self) -> None:
        """The budget allows it only if enough pods stay ready."""
        for pod in self.rng.sample(pods := self.mine(), len(pods)):
            meta = {"name": name_of(pod), "namespace": "default"}
            body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": meta}
            path = f"/api/v1/namespaces/default/pods/{name_of(pod)}/eviction"
            json_body = {"Content-Type": "application/json"}
            done = await self.client.raw(
                "POST", path, body=json.dumps(body).encode(), headers=json_body
            )
            assert done.status in (201, 404, 429), done
            self.refused += done.status == 429
            if done.status != 201:
                continue
            self.evicted += 1
            if self.now - self.harmed_at > 2 * KNOWN_WITHIN_S:
                ready = [each for each in (await self.client.list(PODS)).items if is_ready(each)]
                assert len(ready) >= MIN_AVAILABLE, f"{len(ready)} ready pods at {self.now}"

    async def lose_store(self) -> None:
        """The API server does not reach etcd for some seconds."""
        fabric = self.world.fabric
        fabric.partition([fabric.find("controlplane")], [fabric.find("etcd")])
        await asyncio.sleep(self.rng.uniform(0.5, 8))
        fabric.heal()

    async def crash(self) -> None:
        node = self.rng.choice(self.cluster.nodes)
        self.harmed_at = self.now
        await node.crash()
        await asyncio.sleep(self.rng.uniform(0, 5))
        node.start()
        await until_ready(self.world, [node])
        self.harmed_at = self.now

    async def blow(self, steps: int) -> None:
        happens = (self.change, self.change, self.scale, self.delete, self.evict, self.evict,
                   self.lose_store, self.crash)  # fmt: skip
        for _ in range(steps):
            await self.rng.choice(happens)()
            await asyncio.sleep(self.rng.choice((0.0, 0.05, 1, 15)))

    def endpoints(self) -> list[list[str]]:
        """The pods that each node's kube-proxy leads to."""
        found = []
        for node in self.cluster.nodes:
            ruleset = node.node.kernel.root.netfilter.nftables
            assert ruleset is not None
            chains = [name for name in ruleset.tables["kube-proxy"].chains if "/web/tcp/__" in name]
            found.append(sorted(name.split("__")[1].partition("/")[0] for name in chains))
        return found

    def addresses(self) -> list[str]:
        """What nodes have assigned to pods."""
        files = self.root.glob("nodes/*/var/lib/cni/networks/*/*.*.*.*")
        return sorted(file.name for file in files)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4, 4 + examples(4)))
def test_controllers_keep_their_invariants_under_random_faults(seed: int, tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        spec = load_spec("{dns: false, kubeProxy: {mode: nftables}}")
        cluster = await VirtualCluster.start(world, spec, tmp_path)
        storm = Storm(world, cluster, tmp_path)
        client, pods = storm.client, storm.pods
        await client.create(PODDISRUPTIONBUDGETS, BUDGET)
        await client.create(SERVICES, SERVICE)
        await client.create(DEPLOYMENTS, deployment(storm.replicas))
        async with asyncio.TaskGroup() as group:
            watching = group.create_task(pods.run())
            await world.until(lambda: sum(map(is_ready, storm.mine())) == storm.replicas)
            await storm.blow(100 if is_thorough() else 30)

            def used() -> list[str]:
                return sorted(pod["status"].get("podIP", "") for pod in pods.lister.list())

            def is_calm() -> bool:
                """A node that has just crashed may still start its pods, with other addresses."""
                ready = sum(map(is_ready, pods.lister.list()))
                return ready == storm.replicas == len(used()) and storm.addresses() == used()

            await world.until(is_calm, within_s=900, what="all replicas, and no other address")
            sets = {uid_of(each) for each in (await client.list(REPLICASETS)).items}
            owners = [controller_of(pod) for pod in pods.lister.list()]
            assert all(owner is not None and owner["uid"] in sets for owner in owners)
            await world.until(lambda: storm.endpoints() == [used()] * 3, what="no other endpoint")
            assert storm.evicted
            assert storm.refused
            await client.delete(DEPLOYMENTS, "default", "web")
            await world.until(lambda: not pods.lister.list(), within_s=120, what="no pod is left")
            await world.until(lambda: not storm.addresses(), what="no address is taken")
            await world.until(lambda: storm.endpoints() == [[]] * 3, what="no endpoint is left")
            assert (await client.list(REPLICASETS)).items == []
            watching.cancel()
        await client.close()
        await cluster.stop()

    simulate(scenario, seed=seed)
