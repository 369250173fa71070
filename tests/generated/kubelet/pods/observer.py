"""Runs the steps of cases, and collects each status and journal line of their pods."""

from __future__ import annotations

import asyncio
from collections import ChainMap, defaultdict
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.client.resource import PODS
from tests.generated.kubelet.pods.journal import Journal
from tests.generated.kubelet.pods.manifests import late_config_map, pod_manifest, volume_sources
from tests.generated.kubelet.pods.outcome import Observation, ObservedStep, container_statuses

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from tests.generated.kubelet.clusters import JudgedCluster
    from tests.generated.kubelet.pods.design import Pod
    from tests.generated.kubelet.pods.plan import Plan, Progress, Step

NAMESPACE: Final = "default"
# On each node.  A kubelet sends statuses one at a time, so more pods would only wait longer.
MAX_CONCURRENT_PODS: Final = 22
# A pod has settled if it is in the awaited state, and unchanged in so many reads of the journal.
QUIET_EXCHANGES: Final = 2
# The limit for one step: at least 200 s, because a real kubelet waits two minutes for a volume.
MAX_EXCHANGES: Final = 100


async def observe(cluster: JudgedCluster, plans: Mapping[str, Plan]) -> dict[str, Observation]:
    """Run cases concurrently, divided between the nodes."""
    cases, nodes = list(plans.items()), cluster.nodes
    shares = [dict(cases[index :: len(nodes)]) for index in range(len(nodes))]
    observed = await asyncio.gather(
        *map(partial(_observe_node, cluster), nodes, shares, strict=False)
    )
    return dict(sorted(ChainMap(*observed).items()))


async def _observe_node(
    cluster: JudgedCluster, node: str, plans: Mapping[str, Plan]
) -> dict[str, Observation]:
    journal = Journal(cluster, node)
    await journal.start()
    observer = _Observer(cluster, journal)
    version = (await cluster.api.list(PODS, NAMESPACE)).resource_version
    async with asyncio.TaskGroup() as tasks:
        readers = [tasks.create_task(each) for each in (journal.run(), observer.watch(version))]
        await journal.next_exchange()
        cases = {name: tasks.create_task(observer.run(name, plan)) for name, plan in plans.items()}
        await asyncio.gather(*cases.values())
        for reader in readers:
            reader.cancel()
    return {name: task.result() for name, task in cases.items()}


class _Observer:
    def __init__(self, cluster: JudgedCluster, journal: Journal) -> None:
        self._cluster = cluster
        self._journal = journal
        self._statuses: defaultdict[str, list[Object]] = defaultdict(list)
        self._deleted_at: dict[str, float] = {}
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_PODS)
        self._requesting = asyncio.Lock()
        self._now = asyncio.get_running_loop().time

    async def watch(self, version: str) -> None:
        """Collect every status after a resource version, until cancelled."""
        api, local = self._cluster.api, f"spec.nodeName={self._journal.node}"
        while True:
            async with api.watch(
                PODS, NAMESPACE, resource_version=version, field_selector=local
            ) as batches:
                async for batch in batches:
                    for event in batch:
                        metadata = event.object["metadata"]
                        version = metadata["resourceVersion"]
                        if event.type != "BOOKMARK":
                            self._statuses[metadata["name"]].append(event.object["status"])
                        if event.type == "DELETED":
                            self._deleted_at[metadata["name"]] = self._now()

    async def run(self, name: str, plan: Plan) -> Observation:
        """Run one case.  After a step has timed out, only the deletion follows."""
        steps: list[ObservedStep] = []
        async with self._slots:
            for step in plan.steps:
                if step.request == "delete" or all(each["settled"] for each in steps):
                    steps.append(await self._run_step(name, plan.pod, step))
        return Observation(design=plan.pod.describe(), steps=steps)

    async def _run_step(self, name: str, pod: Pod, step: Step) -> ObservedStep:
        first_status, first_line = self._counts(name)
        # A burst of requests could time out on a busy host.
        async with self._requesting:
            began_at = self._now()
            await self._request(name, pod, step)
        if step.command:
            self._journal.send(name, step.container, step.command)
        await asyncio.sleep(step.watch_s)
        settled = await self._settle(name, step)
        return ObservedStep(
            title=step.title,
            settled=settled,
            seconds=self._deleted_at.get(name, self._now()) - began_at,
            exhausted_grace_s=step.exhausted_grace_s,
            statuses=self._statuses[name][first_status:],
            journal=self._journal.lines[name][first_line:],
        )

    async def _request(self, name: str, pod: Pod, step: Step) -> None:
        cluster, api = self._cluster, self._cluster.api
        match step.request:
            case "create":
                await cluster.apply(*volume_sources(name, pod, "old"))
                await cluster.apply(pod_manifest(name, self._journal.node, pod))
            case "supply":
                await cluster.apply(late_config_map(name))
            case "update":
                await cluster.apply(*volume_sources(name, pod, "new"))
                # A changed pod also makes a real kubelet refresh other volumes sooner.
                metadata = {"annotations": {"value": "new"}}
                await api.patch(PODS, NAMESPACE, name, {"metadata": metadata})
            case "expire":
                await api.patch(PODS, NAMESPACE, name, {"spec": {"activeDeadlineSeconds": 1}})
            case "delete":
                await api.delete(PODS, NAMESPACE, name, grace_period_s=step.grace_s)

    async def _settle(self, name: str, step: Step) -> bool:
        quiet = 0
        for _ in range(MAX_EXCHANGES):
            before = self._counts(name)
            await self._journal.next_exchange()
            is_quiet = self._counts(name) == before and self._has_arrived(name, step)
            quiet = quiet + 1 if is_quiet else 0
            if quiet == QUIET_EXCHANGES:
                return True
        return False

    def _counts(self, name: str) -> tuple[int, int]:
        return len(self._statuses[name]), len(self._journal.lines[name])

    def _has_arrived(self, name: str, step: Step) -> bool:
        if step.awaited == "deleted":
            return name in self._deleted_at
        status = self._statuses[name][-1] if self._statuses[name] else {}
        containers, lines = container_statuses(status), self._journal.lines[name]
        if not containers or step.awaited_line not in "\n".join(lines):
            return False
        if step.awaited == "finished":
            conditions = {each["type"]: each["status"] for each in status["conditions"]}
            has_sandbox = conditions.get("PodReadyToStartContainers") == "True"
            return status["phase"] in ("Succeeded", "Failed") and not has_sandbox
        return all(_matches(containers[each], state, lines) for each, state in step.awaited.items())


def _matches(status: Object, awaited: Progress, journal: list[str]) -> bool:
    ((state, detail),) = status["state"].items()
    if awaited.state not in (state, detail.get("reason")):
        return False
    if status["restartCount"] != awaited.restarts:
        return False
    if state != "running":
        return True
    if journal.count(f"{status['name']} start") <= awaited.restarts:
        return False
    probed = (status.get("started"), status["ready"])
    return status["name"].startswith("init") or probed == (awaited.started, awaited.ready)
