"""Many pods that wait for a node."""

from __future__ import annotations

import asyncio
import itertools
import random

from podwire.agents.scheduler import SchedulerConfig, daemon, run_scheduler
from podwire.agents.scheduler.core.cluster import pod_info
from podwire.agents.scheduler.core.scheduling_queue import SchedulingQueue
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import NODES, PODS
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.builders import stored_pod
from tests.support.operations import executed_lines
from tests.support.waiting import until


async def test_waiting_pods_are_spread_and_bound_in_batches_per_node(monkeypatch) -> None:
    monkeypatch.setattr(daemon, "MAX_BINDING", 1)  # so that they are stored in request order
    status = {
        "allocatable": {"cpu": "2", "memory": "4Gi", "pods": "110"},
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    async with FakeApi() as api, asyncio.TaskGroup() as group:
        for name in "abc":
            api.put(NODES, {"metadata": {"name": name}, "spec": {}, "status": status})
        for number in range(12):
            api.put(PODS, stored_pod(f"p{number}", labels={}))
        env = RoleEnv(real_clock(), random.Random(1))
        running = group.create_task(run_scheduler(SchedulerConfig(api.config), env))
        await until(lambda: all(each["spec"].get("nodeName") for each in api.objects(PODS)))
        running.cancel()
    nodes = [each["spec"]["nodeName"] for each in sorted(api.objects(PODS), key=resource_version)]
    assert [len([*run]) for _, run in itertools.groupby(nodes)] == [4, 4, 4]


def test_a_new_pod_costs_the_same_among_ten_times_as_many_that_fit_nowhere() -> None:
    def cost(count: int) -> int:
        queue = SchedulingQueue()
        for number in range(count):
            queue.add(pod_info(stored_pod(f"p{number}", labels={})))
            queue.failed(queue.pop(0.0).uid, 0.0)
        queue.add(pod_info(stored_pod(f"p{count}", labels={})))
        return executed_lines(lambda: queue.pop(1.0))

    assert cost(200) == cost(20)
