"""A Service with several EndpointSlices: a change looks at few pods, and all slices stay right."""

from __future__ import annotations

import contextlib
import itertools
import random
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.controllers.endpointslice import loop
from podwire.agents.controllers.endpointslice.core import slices as core
from podwire.agents.controllers.shared.core.actions import Create, Delete, Plan
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NODES, PODS, SERVICES
from tests.support.apiserver.local_informer import Collection
from tests.support.effort import examples
from tests.support.operations import executed_lines

SERVICE = {
    "metadata": {"namespace": "default", "name": "web", "uid": "s"},
    "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": "http"}]},
}
DUAL = SERVICE | {"spec": SERVICE["spec"] | {"ipFamilies": ["IPv6", "IPv4"]}}


class SliceContext:
    """The controller's context; its informer learns of written slices only at ``report``."""

    def __init__(self, pods: int, service: Any = SERVICE) -> None:
        self.of = {kind: Collection() for kind in (SERVICES, PODS, ENDPOINTSLICES, NODES)}
        self.rng = random.Random(1)
        self._numbers = itertools.count(1)
        self.clock = SimpleNamespace(monotonic=lambda: 10.0 * next(self._numbers))
        self.stored: dict[str, Any] = {}
        self._unreported: list[tuple[str, Any]] = []
        self._is_queued = False
        loop.EndpointSliceLoop(self)
        self.of[SERVICES].put(service)
        for number in range(pods):
            self.put_pod(number)
        self.settle()

    def informer(self, kind):
        return self.of[kind]

    def queue(self, reconcile):
        self._reconcile = reconcile
        return self

    def add(self, key: str) -> None:
        self._is_queued = True

    def put_pod(self, number: int, *, ready=True, port=8080, app="web") -> None:
        name = f"p{number}"
        meta = {
            "namespace": "default",
            "name": name,
            "uid": f"{name}-{port}",
            "labels": {"app": app},
        }
        spec = {"containers": [{"ports": [{"name": "http", "containerPort": port}]}]}
        status = {
            "podIP": f"10.2.{number // 250}.{number % 250}",
            "podIPs": [{"ip": f"10.2.{number // 250}.{number % 250}"}, {"ip": f"fd00::1:{number}"}],
            "conditions": [{"type": "Ready", "status": str(ready)}],
        }
        self.of[PODS].put({"metadata": meta, "spec": spec, "status": status})

    def store(self, key: str, piece: Any) -> None:
        self.stored.pop(key, None)
        if piece is not None:
            meta = piece["metadata"] | {"resourceVersion": str(next(self._numbers))}
            self.stored[key] = piece = piece | {"metadata": meta}
        self._unreported.append((key, piece))

    async def carry_out(self, plan: Plan) -> None:
        for action in plan.actions:
            if isinstance(action, Create):
                self.store(key_of(action.obj), action.obj)
                continue
            old = self.stored.get(key := f"default/{action.name}")
            if isinstance(action, Delete):
                self.store(key, None)
            elif old and (
                action.body["metadata"]["resourceVersion"] == old["metadata"]["resourceVersion"]
            ):
                self.store(key, old | action.body | {"metadata": old["metadata"]})
            else:
                raise ApiUnreachableError("the slice is not as it was seen", sent=True)

    def reconcile(self) -> None:
        self._is_queued = False
        try:
            with contextlib.suppress(StopIteration):
                self._reconcile("default/web").send(None)
        except ApiUnreachableError:
            self._is_queued = True

    def report(self) -> None:
        while self._unreported:
            key, piece = self._unreported.pop(0)
            self.of[ENDPOINTSLICES].put(piece) if piece else self.of[ENDPOINTSLICES].remove(key)

    def settle(self) -> None:
        for _ in range(20):
            self.report()
            if not self._is_queued:
                return
            self.reconcile()
        raise AssertionError("the controller does not come to rest")


def test_a_pod_costs_the_same_among_ten_times_as_many() -> None:
    def cost(pods: int) -> int:
        world = SliceContext(pods)

        def change() -> None:
            world.put_pod(7, ready=False)
            world.settle()
            world.put_pod(pods)
            world.settle()

        return executed_lines(change)

    assert cost(2550) <= 1.05 * cost(250)


def test_new_pods_fill_the_slices_of_both_families() -> None:
    world = SliceContext(150, DUAL)
    for number in range(150, 155):
        world.put_pod(number)
        world.settle()
    found = sorted((x["addressType"], len(x["endpoints"])) for x in world.stored.values())
    assert found == [("IPv4", 55), ("IPv4", 100), ("IPv6", 55), ("IPv6", 100)]
    world.of[SERVICES].put(SERVICE)
    world.settle()
    assert [each["addressType"] for each in world.stored.values()] == ["IPv4", "IPv4"]


NUMBER = st.integers(0, 11)
STEPS = st.one_of(
    st.tuples(st.just("pod"), NUMBER, st.booleans(), st.sampled_from([8080, 8080, 9090])),
    st.tuples(st.sampled_from(["gone", "leaves", "delete slice", "empty slice"]), NUMBER),
    st.tuples(st.sampled_from(["reconcile", "reconcile", "report", "all go"])),
)


@settings(max_examples=examples(300), deadline=None)
@given(st.lists(STEPS, max_size=25), st.sampled_from([SERVICE, DUAL]))
def test_a_final_full_scan_finds_nothing_to_do(steps: list[tuple[Any, ...]], service: Any) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(core, "MAX_ENDPOINTS", 3)
        world = SliceContext(8, service)
        for what, *more in steps:
            some = [*world.stored][more[0] % len(world.stored)] if more and world.stored else ""
            if what == "pod":
                world.put_pod(more[0], ready=more[1], port=more[2])
            elif what == "leaves":
                world.put_pod(more[0], app="other")
            elif what in ("gone", "all go"):
                for number in more or range(12):
                    world.of[PODS].remove(f"default/p{number}")
            elif what in ("reconcile", "report"):
                getattr(world, what)()
            elif some:
                emptied = world.stored[some] | {"endpoints": []}
                world.store(some, emptied if what == "empty slice" else None)
        world.settle()
        pods = world.of[PODS].lister.list(selector={"app": "web"})
        assert core.plan_slices(service, pods, [*world.stored.values()], world.rng) == Plan()
