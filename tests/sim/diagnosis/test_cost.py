"""The work of ``diagnose`` grows no faster than the number of objects."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.flows.flow_plan import planned_flows
from tests.sim.diagnosis.test_policies import app, policy
from tests.sim.diagnosis.test_services import deployment, ingress
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of
from tests.support.operations import executed_lines

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

# Each copy of the application has its number in place of this word.
MARK = "xxx"
FEW = 10


def application() -> list[dict[str, Any]]:
    """Return working and broken objects of all kinds, with ``MARK`` in their names and labels."""
    web, typo = f"web-{MARK}", f"wbe-{MARK}"
    unready = pod(
        f"sick-{MARK}", "node-0", container={"readinessProbe": {"tcpSocket": {"port": 81}}}
    )
    standby = json.loads(json.dumps(deployment(0)).replace('"s"', f'"standby-{MARK}"'))
    alias = {"type": "ExternalName", "externalName": f"gone-{MARK}.default.svc.cluster.local"}
    objects = [
        pod(web, "node-0"),
        unready,
        standby | {"metadata": {"name": f"standby-{MARK}"}},
        *(service(f"{each}-{MARK}") for each in ("web", "sick", "standby", "wbe")),
        service(f"port-{MARK}", web, type="NodePort", ports=[{"port": 81}]),
        service(f"alias-{MARK}", selector=None, **alias),
        policy(web, web, "egress", {"to": [app(web)]}),
        policy(typo, typo, "ingress"),
    ]
    for index, each in enumerate((ingress(web), ingress(f"no-{MARK}", ingressClassName="none"))):
        objects.append(each | {"metadata": {"name": f"ingress{index}-{MARK}"}})
    return objects


@pytest.fixture(scope="module")
def original() -> Evidence:
    async def main() -> Evidence:
        async with podwire.Cluster(time="virtual", nodes=1, network="calico") as cluster:
            await cluster.apply(application())
            await asyncio.sleep(60)
            return await evidence_of(cluster)

    return podwire.run(main, time="virtual")


def multiplied(evidence: Evidence, count: int) -> Evidence:
    """Return the cluster with copies of the application's objects and network namespaces."""
    own = {k: [e for e in found if MARK in json.dumps(e)] for k, found in evidence.objects.items()}
    addresses = [each["status"]["podIP"] for each in own["Pod"]]
    spaces = [evidence.owners[each].namespace for each in addresses]
    addresses += filter(None, (each["spec"].get("clusterIP") for each in own["Service"]))
    objects = {k: [e for e in found if e not in own[k]] for k, found in evidence.objects.items()}
    node = evidence.nodes["node-0"]
    namespaces = [each for each in node["namespaces"] if each not in spaces]
    for number in range(count):
        text = json.dumps([own, spaces]).replace(MARK, f"{number:03}")
        text = text.replace('"uid": "', f'"uid": "{number}-')
        for at, address in enumerate(addresses):
            for end in '"/':
                text = text.replace(f'"{address}{end}', f'"10.{100 + at}.{number}.1{end}')
        copies, more = json.loads(text)
        namespaces += more
        for kind, found in copies.items():
            objects[kind] += found
    return replace(evidence, objects=objects, nodes={"node-0": node | {"namespaces": namespaces}})


@pytest.mark.parametrize("is_node_down", [False, True])
def test_ten_times_the_objects_cost_ten_times_the_work(
    original: Evidence, is_node_down: bool
) -> None:
    def work(count: int) -> int:
        evidence = multiplied(original, count)
        if is_node_down:
            down = [each | {"status": {}} for each in evidence.all("Node")]
            objects = {**evidence.objects, "Node": down}
            evidence = replace(evidence, objects=objects, nodes={}, silent={"node-0": "refused"})
        lines = executed_lines(lambda: (causes.examine(evidence), planned_flows(evidence)))
        found = causes.examine(evidence)
        assert len(found) + sum(len(each.effects) for each in found) >= 8 * count
        return lines

    work(1)  # imports
    assert work(10 * FEW) <= 10 * work(FEW)
