"""A target port that pods do not declare is closed only with evidence."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.blueprint.plan import plan
from podwire.apps.reach.inputs.reader import read
from tests.support.reach.manifests import Object, deployment, service

PROBE = {"tcpSocket": {"port": 80}}
BOTH = [{"name": "a", "port": 80}, {"name": "b", "port": 90}]
NAMED = {"name": "web", "containerPort": 80}


def server(*ports: int | Object, name: str = "api", **container: Any) -> Object:
    workload = deployment(name, *ports, labels={"tier": "a"})
    workload["spec"]["template"]["spec"]["containers"][0] |= container
    return workload


def sending(target: int | str, **spec: Any) -> Object:
    return service("api", 80, target, selector={"tier": "a"}, **spec)


WORKING = [server(80), sending(80)]


@pytest.mark.parametrize(
    ("objects", "base", "expected"),
    [
        ([server(80), sending(90)], [], "remark"),
        ([server(80), sending(90)], [server(80), sending(90)], "remark"),
        ([server(80), sending(90)], WORKING, "closed"),
        ([server(NAMED), sending(90)], [server(NAMED), sending("web")], "closed"),
        ([server(90), sending(80)], WORKING, "closed"),
        ([server(90), sending(90)], WORKING, ""),
        ([server(), sending(80)], WORKING, ""),
        ([server(80), sending(90, clusterIP="None")], WORKING, ""),
        ([server(80, args=["--listen=:90"]), sending(90)], WORKING, "remark"),
        ([server(80, args=["--upstream=db:90"]), sending(90)], WORKING, "closed"),
        ([server(80, readinessProbe=PROBE), sending(90)], [], "closed"),
        ([server(90, readinessProbe=PROBE), sending(80)], WORKING, ""),
        ([server(80, readinessProbe=PROBE), sending(0, ports=BOTH)], WORKING, "remark"),
        ([*WORKING, server(name="worker")], [], "remark"),
        ([*WORKING, server(name="worker")], WORKING, "closed"),
        ([*WORKING, server(name="canary", image="registry.example/api:2")], WORKING, "remark"),
    ],
)
def test_an_undeclared_target_port(
    objects: list[Object], base: list[Object], expected: str
) -> None:
    blueprint = plan(read(objects), base=read(base) if base else None)
    results = ["closed" if each.is_closed else "remark" for each in blueprint.undeclared.values()]
    assert results == expected.split()
