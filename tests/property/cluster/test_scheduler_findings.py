"""Scheduling results cached for equal pods match fresh ones, whatever changes in between."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.cluster import ClusterState, pod_info
from tests.support.builders import stored_pod

Object = dict[str, Any]

STEPS = 150
ZONE = "topology.kubernetes.io/zone"
TAINTS: list[Object] = [
    {"key": "a", "value": "1", "effect": "NoSchedule"},
    {"key": "a", "value": "1", "effect": "PreferNoSchedule"},
    {"key": "b", "effect": "NoExecute"},
]
HAS_DISK = {"matchExpressions": [{"key": "disk", "operator": "Exists"}]}
NODE_AFFINITY: list[Object] = [
    {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [HAS_DISK]}},
    {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 5, "preference": HAS_DISK}]},
]
APART: Object = {"topologyKey": "disk", "labelSelector": {"matchLabels": {"app": "a"}}}


def node(name: str, rng: random.Random) -> Object:
    labels = {key: rng.choice("xy") for key in ("disk", ZONE) if rng.random() < 0.5}
    spec: Object = {"taints": rng.sample(TAINTS, 1)} if rng.random() < 0.3 else {}
    spec["unschedulable"] = rng.random() < 0.1
    room = {"cpu": rng.choice("24"), "memory": rng.choice(("1Gi", "2Gi")), "pods": "7"}
    return {
        "metadata": {"name": name, "labels": labels},
        "spec": spec,
        "status": {"allocatable": room},
    }


def random_pod(number: int, rng: random.Random) -> Object:
    """One of few kinds, so that most have equals."""
    container: Object = {"resources": {"requests": {"cpu": rng.choice(("100m", "900m"))}}}
    spec: Object = {"containers": [container], "priority": rng.choice((0, 0, 0, 5))}
    match rng.randrange(12):
        case 0:
            container["ports"] = [{"containerPort": 80, "hostPort": 80}]
        case 1:
            spec["tolerations"] = [{"key": "a", "operator": "Exists"}]
        case 2:
            spec["nodeSelector"] = {"disk": "x"}
        case 3 | 4:
            spec["affinity"] = {"nodeAffinity": rng.choice(NODE_AFFINITY)}
        case 5:
            rule = {"requiredDuringSchedulingIgnoredDuringExecution": [APART]}
            spec["affinity"] = {"podAntiAffinity": rule}
    return stored_pod(f"p{number}", owner=rng.choice("rs"), app=rng.choice("abc"), **spec)


class Twins:
    """Two clusters to which the same happens; one of them remembers nothing."""

    def __init__(self) -> None:
        self.both = (ClusterState(), ClusterState())

    def decide(self, wanted: Object, seed: int) -> str:
        info = pod_info(wanted)
        for each in self.both[1].nodes():
            each.findings.clear()
        remembered, computed = (schedule(info, one, random.Random(seed)) for one in self.both)
        assert (remembered.node, remembered.message) == (computed.node, computed.message)
        ways = [
            (candidate.node, [victim.uid for victim in candidate.victims], candidate.broken)
            for candidate in (remembered.preemption, computed.preemption)
            if candidate is not None
        ]
        if ways:
            assert ways[0] == ways[-1]
            for one in self.both:
                one.nominate(info, *ways[0][:2])
        return remembered.node


@pytest.mark.parametrize("seed", range(12))
def test_a_remembered_answer_is_the_computed_one(seed: int) -> None:
    rng = random.Random(seed)
    twins = Twins()
    placed: dict[str, tuple[Object, str]] = {}
    for number in range(STEPS):
        match rng.randrange(10):
            case 0 | 1:
                changed = node(f"n{rng.randrange(6)}", rng)
                for one in twins.both:
                    one.set_node(changed)
            case 2 if rng.random() < 0.3:
                gone = f"n{rng.randrange(6)}"
                for one in twins.both:
                    one.remove_node(gone)
            case 3 | 4 if placed:
                uid = rng.choice([*placed])
                del placed[uid]
                for one in twins.both:
                    one.remove_pod(uid)
            case 5 | 6 if placed:
                # Bound, and possibly changed in between.
                wanted, where = placed[rng.choice([*placed])]
                bound = {**wanted, "spec": {**wanted["spec"], "nodeName": where}}
                if rng.random() < 0.3:
                    bound["metadata"] = {**wanted["metadata"], "labels": {"app": rng.choice("abc")}}
                    bound["spec"]["containers"] = bound["spec"]["containers"] * rng.choice((1, 2))
                if not twins.both[0].confirm_binding(wanted, bound):
                    twins.both[0].confirm(pod_info(bound), where)
                twins.both[1].confirm(pod_info(bound), where)
            case _:
                wanted = random_pod(number, rng)
                if where := twins.decide(wanted, number):
                    placed[f"p{number}"] = (wanted, where)
                    for one in twins.both:
                        one.assume(pod_info(wanted), where)
    assert placed, "some pods found a node"
    states = [
        [(each.name, [*each.pods], +each.requested, each.nonzero) for each in one.nodes()]
        for one in twins.both
    ]
    assert states[0] == states[1]
