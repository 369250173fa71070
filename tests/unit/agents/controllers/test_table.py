"""The table of controllers, and adding a custom controller."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.controllers import ControllersConfig, run_controllers
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.agents.controllers.table import CONTROLLERS, load
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client import RestClient
from podwire.emulator.kube.client.meta import annotations_of, object_reference
from podwire.emulator.kube.client.resource import (
    EVENTS,
    NAMESPACES,
    PODS,
    SERVICEACCOUNTS,
    SERVICES,
)
from tests.support.apiserver.kube_fakes import FakeApi
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.agents.controllers.shared.context import ControllerContext

Object = dict[str, Any]
COUNT = "example.org/pods"


def plan_count(namespace: Object | None, pods: list[Object]) -> Plan:
    """Write the number of its pods into a namespace's annotations."""
    count = str(len(pods))
    if namespace is None or annotations_of(namespace).get(COUNT) == count:
        return Plan()
    body = {"metadata": {"annotations": {COUNT: count}}}
    reference = object_reference(namespace, NAMESPACES)
    return Plan(
        (
            Patch(NAMESPACES, "", name_of(namespace), body),
            Emit(reference, "Normal", "Counted", f"{count} pods"),
        )
    )


class PodCounter:
    """One key is one namespace."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._namespaces = context.informer(NAMESPACES)
        self._pods = context.informer(PODS)
        queue = context.queue(self._reconcile)
        self._pods.add_handler(adds_to(queue, namespace_of))

    async def _reconcile(self, name: str) -> float | None:
        namespace = self._namespaces.lister.get("", name)
        return await self._context.carry_out(plan_count(namespace, self._pods.lister.list(name)))


CONTROLLER = ControllerRecord(
    "pod-counter", PodCounter, informers=(NAMESPACES, PODS), events=("Counted",)
)


@contextlib.asynccontextmanager
async def running(*controllers: str) -> AsyncIterator[tuple[FakeApi, RestClient]]:
    """An API server with a namespace ``shop``, and controllers that work on it."""
    env = RoleEnv(real_clock(), random.Random(7))
    async with FakeApi() as api, RestClient(api.config, rng=random.Random(3)) as client:
        api.put(NAMESPACES, {"metadata": {"name": "shop"}})
        config = ControllersConfig(api.config, controllers=controllers)
        task = asyncio.create_task(run_controllers(config, env))
        try:
            yield api, client
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task


async def test_a_custom_controller_runs_alongside_the_builtin_ones() -> None:
    async with running(*CONTROLLERS, __name__) as (api, client):

        def count() -> str | None:
            (shop,) = api.objects(NAMESPACES)
            return annotations_of(shop).get(COUNT)

        for name in ("a", "b"):
            await client.create(PODS, {"metadata": {"name": name, "namespace": "shop"}, "spec": {}})
        await until(lambda: count() == "2", "both pods counted")
        await client.delete(PODS, "shop", "a", grace_period_s=0)
        await until(lambda: count() == "1", "one pod left")
        await until(lambda: len(api.objects(SERVICEACCOUNTS)) == 1, "the others work as well")

        def told() -> list[tuple[str, str]]:
            return [
                (event["source"]["component"], event["message"])
                for event in api.objects(EVENTS)
                if event["reason"] == "Counted"
            ]

        await until(lambda: ("pod-counter-controller", "1 pods") in told(), "an event tells of it")


async def test_only_what_the_table_names_runs() -> None:
    async with running(__name__) as (api, client):
        await client.create(PODS, {"metadata": {"name": "a", "namespace": "shop"}, "spec": {}})
        await until(lambda: COUNT in annotations_of(api.objects(NAMESPACES)[0]), "pod counted")
        assert not api.objects(SERVICEACCOUNTS)


def test_a_module_without_a_controller_is_reported() -> None:
    with pytest.raises(UsageError, match=r"controller nosuch: No module named '.*nosuch'"):
        load("nosuch")
    with pytest.raises(UsageError, match=r"controller tests\.support\.waiting: .* no CONTROLLER"):
        load("tests.support.waiting")


async def test_a_record_must_name_what_its_controller_uses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def follow_services(context: ControllerContext) -> None:
        context.informer(SERVICES)

    record = ControllerRecord("careless", follow_services, informers=(PODS,))
    monkeypatch.setitem(globals(), "CONTROLLER", record)
    async with FakeApi() as api:
        config = ControllersConfig(api.config, controllers=(__name__,))
        with pytest.raises(LookupError, match="careless watches services: add the kind"):
            await run_controllers(config, RoleEnv(real_clock(), random.Random(7)))

    def write_event(context: ControllerContext) -> None:
        context.emit(Emit({"kind": "Node", "name": "n"}, "Normal", "Surprise", "!"))
        raise EOFError  # stops the controllers

    monkeypatch.setitem(globals(), "CONTROLLER", ControllerRecord("careless", write_event, ()))
    async with FakeApi() as api:
        config = ControllersConfig(api.config, controllers=(__name__,))
        warning = pytest.warns(UserWarning, match="careless emits the event Surprise: add it")
        with warning, pytest.raises(EOFError):
            await run_controllers(config, RoleEnv(real_clock(), random.Random(7)))
