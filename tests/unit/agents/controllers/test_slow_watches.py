"""Controllers do not repeat an action that their informers do not show yet."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers import ControllersConfig, run_controllers
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client import RestClient
from podwire.emulator.kube.client.resource import EVENTS, JOBS, NODES, PODS
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

Object = dict[str, Any]
LABELS = {"job": "pi"}
JOB: Object = {
    "metadata": {"name": "pi", "namespace": "default"},
    "spec": {
        "completions": 1,
        "parallelism": 1,
        "selector": {"matchLabels": LABELS},
        "template": {"metadata": {"labels": LABELS}, "spec": {"containers": [{"name": "pi"}]}},
    },
}


@contextlib.asynccontextmanager
async def running(controller: str, api: FakeApi) -> AsyncIterator[RestClient]:
    env = RoleEnv(real_clock(), random.Random(7))
    async with RestClient(api.config, rng=random.Random(3)) as client:
        config = ControllersConfig(api.config, controllers=(controller,))
        task = asyncio.create_task(run_controllers(config, env), name=controller)
        try:
            yield client
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task


def told(api: FakeApi, reason: str, about: str) -> int:
    """How often an event was written."""
    return sum(
        event.get("count") or 1
        for event in api.objects(EVENTS)
        if (event["reason"], event["involvedObject"]["name"]) == (reason, about)
    )


async def test_a_job_completes_once() -> None:
    async with FakeApi() as api, running("job", api) as client:

        def pods(job: str) -> list[str]:
            names = [pod["metadata"]["name"] for pod in api.objects(PODS)]
            return [name for name in names if name.startswith(job)]

        async def end(job: str) -> None:
            done = {"status": {"phase": "Succeeded"}}
            await client.patch(PODS, "default", pods(job)[0], done, subresource="status")
            await until(lambda: told(api, "Completed", job) == 1, "the event")

        for job in ("pi", "tau"):
            labels = {"job": job}
            template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": job}]}}
            spec = {"selector": {"matchLabels": labels}, "template": template}
            meta = {"name": job, "namespace": "default"}
            await client.create(JOBS, {"metadata": meta, "spec": JOB["spec"] | spec})
        await until(lambda: [*map(len, map(pods, ("pi", "tau")))] == [1, 1], "a pod each")
        active = [1, 1]
        await until(
            lambda: [o.get("status", {}).get("active") for o in api.objects(JOBS)] == active,
            "active",
        )
        api.hold_watches(JOBS)
        await end("pi")
        # The controller looks at its pod again, while the Job still seems to run.
        note = {"metadata": {"annotations": {"a": "b"}}}
        await client.patch(PODS, "default", pods("pi")[0], note)
        await end("tau")
        assert told(api, "Completed", "pi") == 1
        assert len(pods("pi")) == 1


async def test_a_pod_is_evicted_once() -> None:
    async with FakeApi() as api:
        api.put(NODES, {"metadata": {"name": "n"}, "spec": {}})
        for name, tolerations in (("first", []), ("second", [{"key": "a", "operator": "Exists"}])):
            spec = {"nodeName": "n", "tolerations": tolerations}
            api.put(PODS, {"metadata": {"name": name, "namespace": "default"}, "spec": spec})
        async with running("tainteviction", api) as client:

            def watched() -> bool:
                return any("/pods?" in path and "watch=true" in path for _, path in api.requests)

            await until(watched, "a watch of pods")
            api.hold_watches(PODS)
            taints: list[Object] = []
            for key, evicted in (("a", "first"), ("b", "second")):
                taints.append({"key": key, "effect": "NoExecute"})
                await client.patch(NODES, "", "n", {"spec": {"taints": taints}})
                await until(lambda pod=evicted: told(api, "TaintManagerEviction", pod), evicted)
            assert told(api, "TaintManagerEviction", "first") == 1
