"""EndpointSlices of Endpoints that a user wrote for a Service."""

from __future__ import annotations

import copy
import random
from typing import Any

import pytest

from podwire.agents.controllers.endpointslicemirroring.core import plan_mirror
from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan
from podwire.emulator.kube.apimachinery.patch import mergepatch

Object = dict[str, Any]
SERVICE: Object = {"metadata": {"name": "db", "namespace": "a"}, "spec": {"ports": [{"port": 80}]}}


def endpoints(*subsets: Object, **meta: Any) -> Object:
    return {
        "metadata": {"name": "db", "namespace": "a", "uid": "e", **meta},
        "subsets": list(subsets),
    }


def subset(*ips: str, port: int = 80, **more: Any) -> Object:
    return {"addresses": [{"ip": ip} for ip in ips], "ports": [{"port": port}], **more}


def after(plan: Plan, slices: list[Object]) -> list[Object]:
    """The slices once the plan is carried out."""
    found = {piece["metadata"]["name"]: piece for piece in copy.deepcopy(slices)}
    for action in plan.actions:
        if isinstance(action, Create):
            found[action.obj["metadata"]["name"]] = action.obj
        elif isinstance(action, Delete):
            del found[action.name]
        elif isinstance(action, Patch):
            found[action.name] = mergepatch.apply(found[action.name], action.body)
    return list(found.values())


def mirrored(
    obj: Object | None, slices: list[Object] | None = None, service: Object | None = SERVICE
) -> list[Object]:
    result = after(plan_mirror(obj, service, slices or [], random.Random(1)), slices or [])
    assert plan_mirror(obj, service, result, random.Random(2)) == Plan()
    return result


def test_each_subset_gets_a_slice_with_its_ports() -> None:
    obj = endpoints(
        subset("10.0.0.1", notReadyAddresses=[{"ip": "10.0.0.2", "hostname": "b"}]),
        subset("10.0.0.3", port=81),
        labels={"app": "db"},
    )
    first, second = mirrored(obj)
    assert first["metadata"]["name"].startswith("db-")
    assert first["metadata"]["labels"] == {
        "app": "db",
        "kubernetes.io/service-name": "db",
        "endpointslice.kubernetes.io/managed-by": "endpointslicemirroring-controller.k8s.io",
    }
    assert first["metadata"]["ownerReferences"][0]["kind"] == "Endpoints"
    assert first["endpoints"] == [
        {"addresses": ["10.0.0.1"], "conditions": {"ready": True}},
        {"addresses": ["10.0.0.2"], "conditions": {"ready": False}, "hostname": "b"},
    ]
    assert first["ports"] == [{"name": "", "port": 80, "protocol": "TCP"}]
    assert [second["ports"][0]["port"], len(second["endpoints"])] == [81, 1]


def test_a_change_keeps_the_name_of_the_slice() -> None:
    (before,) = mirrored(endpoints(subset("10.0.0.1")))
    (now,) = mirrored(endpoints(subset("10.0.0.9"), labels={"x": "y"}), [before])
    assert now["metadata"]["name"] == before["metadata"]["name"]
    assert now["endpoints"][0]["addresses"] == ["10.0.0.9"]
    assert now["metadata"]["labels"]["x"] == "y"
    assert mirrored(endpoints(), [now]) == []


@pytest.mark.parametrize(
    ("obj", "service"),
    [
        (None, SERVICE),
        (endpoints(subset("10.0.0.1")), None),
        (endpoints(subset("10.0.0.1")), SERVICE | {"spec": {"selector": {"app": "db"}}}),
        (
            endpoints(
                subset("10.0.0.1"), labels={"endpointslice.kubernetes.io/skip-mirror": "true"}
            ),
            SERVICE,
        ),
        (
            endpoints(
                subset("10.0.0.1"), annotations={"control-plane.alpha.kubernetes.io/leader": "{}"}
            ),
            SERVICE,
        ),
    ],
    ids=["deleted", "no service", "selector", "skip-mirror", "leader"],
)
def test_what_is_not_mirrored_has_no_slices(obj: Object | None, service: Object | None) -> None:
    assert mirrored(obj, mirrored(endpoints(subset("10.0.0.1"))), service) == []


def test_a_subset_has_at_most_a_thousand_endpoints() -> None:
    ips = [f"10.1.{number // 250}.{number % 250}" for number in range(1001)]
    (piece,) = mirrored(endpoints(subset(*ips)))
    assert len(piece["endpoints"]) == 1000


def test_each_family_of_a_subset_has_its_slice() -> None:
    slices = mirrored(endpoints(subset("FD00:0::1", "10.0.0.1")))
    found = {each["addressType"]: each["endpoints"][0]["addresses"] for each in slices}
    assert found == {"IPv4": ["10.0.0.1"], "IPv6": ["fd00::1"]}
    assert mirrored(endpoints(subset("fd00::1")), slices) == slices[1:]
