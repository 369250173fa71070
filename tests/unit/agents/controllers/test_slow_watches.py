"""Controllers neither repeat nor omit an action if their informers show a change late."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers import ControllersConfig, run_controllers
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.client import RestClient
from podwire.emulator.kube.client.resource import (
    ENDPOINTS,
    EVENTS,
    JOBS,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    SERVICES,
    Resource,
)
from podwire.emulator.kube.client.volume_matching import claim_ref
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


async def hold_watch(api: FakeApi, resource: Resource) -> None:
    """Wait until the controller watches a kind, and then hide its further changes."""

    def is_watched() -> bool:
        paths = [path for _, path in api.requests]
        return any(f"/{resource.plural}?" in path and "watch=true" in path for path in paths)

    await until(is_watched, f"a watch of {resource.plural}")
    api.hold_watches(resource)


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
            await hold_watch(api, PODS)
            taints: list[Object] = []
            for key, evicted in (("a", "first"), ("b", "second")):
                taints.append({"key": key, "effect": "NoExecute"})
                await client.patch(NODES, "", "n", {"spec": {"taints": taints}})
                await until(lambda pod=evicted: told(api, "TaintManagerEviction", pod), evicted)
            assert told(api, "TaintManagerEviction", "first") == 1


def namespaced(name: str, **spec: Any) -> Object:
    return {"metadata": {"name": name, "namespace": "default"}, "spec": spec}


def volume(name: str, **spec: Any) -> Object:
    return {"metadata": {"name": name}, "spec": spec}


def phases(api: FakeApi, resource: Resource) -> list[str | None]:
    return [each.get("status", {}).get("phase") for each in api.objects(resource)]


async def test_a_claim_is_bound_when_the_volume_that_it_names_appears() -> None:
    async with FakeApi() as api, running("persistentvolume", api):
        api.put(PERSISTENTVOLUMECLAIMS, namespaced("data", volumeName="late"))
        # Claims are reconciled in order, so this one's event shows that the first was seen.
        api.put(PERSISTENTVOLUMECLAIMS, namespaced("next", storageClassName="missing"))
        await until(lambda: told(api, "ProvisioningFailed", "next"), "the next claim")
        api.put(PERSISTENTVOLUMES, volume("late"))
        await until(lambda: phases(api, PERSISTENTVOLUMECLAIMS) == ["Bound", None], "the binding")


async def test_a_volume_is_kept_for_a_claim_that_the_informer_does_not_show_yet() -> None:
    async with FakeApi() as api, running("persistentvolume", api):
        await hold_watch(api, PERSISTENTVOLUMECLAIMS)
        reference = claim_ref(api.put(PERSISTENTVOLUMECLAIMS, namespaced("data")))
        api.put(PERSISTENTVOLUMES, volume("used", claimRef=reference))
        api.put(PERSISTENTVOLUMES, volume("replaced", claimRef=reference | {"uid": "earlier"}))
        api.put(PERSISTENTVOLUMES, volume("unused", claimRef=reference | {"name": "deleted"}))
        await until(lambda: phases(api, PERSISTENTVOLUMES)[-1], "the last volume")
        assert phases(api, PERSISTENTVOLUMES) == [None, "Released", "Released"]


async def test_a_volume_is_released_with_a_claim_that_never_named_it() -> None:
    async with FakeApi() as api:
        claim = namespaced("data", volumeName="another")
        reference = claim_ref(api.put(PERSISTENTVOLUMECLAIMS, claim))
        api.put(PERSISTENTVOLUMES, volume("first", claimRef=reference))
        api.put(PERSISTENTVOLUMES, volume("next"))
        async with running("persistentvolume", api):
            await until(lambda: phases(api, PERSISTENTVOLUMES) == [None, "Available"], "both")
            api.remove(PERSISTENTVOLUMECLAIMS, "default", "data")
            await until(lambda: phases(api, PERSISTENTVOLUMES)[0] == "Released", "the release")


async def test_a_volume_may_refer_to_a_claim_without_a_namespace() -> None:
    async with FakeApi() as api, running("persistentvolume", api):
        api.put(PERSISTENTVOLUMES, volume("reserved", claimRef={"name": "data"}))
        await until(lambda: phases(api, PERSISTENTVOLUMES) == ["Available"], "its phase")


async def test_a_pod_gets_its_ephemeral_claim_when_that_of_its_predecessor_is_deleted() -> None:
    async with FakeApi() as api:
        api.put(PERSISTENTVOLUMECLAIMS, namespaced("web-0-my-data"))
        ephemeral = {"name": "my-data", "ephemeral": {"volumeClaimTemplate": {"spec": {}}}}
        pod = api.put(PODS, namespaced("web-0", volumes=[ephemeral]))
        async with running("ephemeralvolume", api):
            await until(lambda: told(api, "FailedBinding", "web-0"), "the conflict")
            api.remove(PERSISTENTVOLUMECLAIMS, "default", "web-0-my-data")
            await until(lambda: api.objects(PERSISTENTVOLUMECLAIMS), "a new claim")
        (claim,) = api.objects(PERSISTENTVOLUMECLAIMS)
        assert claim["metadata"]["ownerReferences"][0]["uid"] == pod["metadata"]["uid"]


async def test_endpoints_that_the_informer_does_not_show_yet_are_deleted_with_the_service() -> None:
    async with FakeApi() as api, running("endpoints", api):
        await hold_watch(api, ENDPOINTS)
        api.put(SERVICES, namespaced("web", selector=LABELS, ports=[{"port": 80}]))
        await until(lambda: api.objects(ENDPOINTS), "the Endpoints")
        api.remove(SERVICES, "default", "web")
        await until(lambda: not api.objects(ENDPOINTS), "their deletion")
