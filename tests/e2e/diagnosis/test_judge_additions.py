"""The judge builds what users add to nodes, and fails remedies that are too narrow or take it."""

from __future__ import annotations

import dataclasses
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.remedy import Remedy
from tests.generated.diagnosis.answers import Answer
from tests.generated.diagnosis.batches import run_plans
from tests.generated.diagnosis.changes import site
from tests.generated.diagnosis.changes.change import Change
from tests.generated.diagnosis.changes.harmless_additions import BACKGROUNDS
from tests.generated.diagnosis.plans import ADDITIONS, Plan, mixed_plan_of
from tests.generated.diagnosis.results import NOT_REPAIRED, REPAIRED, Result
from tests.generated.diagnosis.runs import Judge, Script
from tests.generated.diagnosis.shapes import MIXED_SHAPES

if TYPE_CHECKING:
    from tests.generated.diagnosis.clients import Flow

SHAPE = MIXED_SHAPES[0]
ON_NODE = "podwire exec node-0 --"
SPARE = site.add_device("node-0", "spare0", "dummy", site.host_in(site.around("192.0.2.0", 24), 1))


class BlindJudge(Judge):
    """Both tools always give ``answers``."""

    answers: tuple[Answer, ...] = ()

    def customize(self, plan: Plan) -> None:
        async def report(_: Flow | None = None) -> list[Answer]:
            return [*self.answers]

        self.scene.trace = self.scene.diagnose = report
        super().customize(plan)


class ScriptedJudge(BlindJudge):
    """The seed selects a change and a remedy."""

    def run(self, plan: Plan) -> Result:
        operator = self.scene.survey.addresses["pod", "operator", 4]
        pods, port = site.around(operator, 24), "-p tcp --dport 6443"
        block = f"{ON_NODE} iptables -I INPUT -s {pods} {port} -j REJECT"
        commands = (*site.commands_of(SPARE), block)
        fault = Change("closed", commands, (("INPUT",),), adds=site.checks_of(SPARE))
        for_old_pod = f"{ON_NODE} iptables -I INPUT -s {operator} {port} -j ACCEPT"
        change, command = (
            (fault, for_old_pod.replace(operator, str(pods))),
            (fault, for_old_pod),
            (fault, f"{ON_NODE} ip link del spare0"),
            (dataclasses.replace(fault, commands=(block, for_old_pod), is_benign=True), ""),
        )[plan.seed]
        self.answers = (Answer("INPUT rejects it.", Remedy("Do this", command)),) if command else ()
        return self.score([change], Result(plan.seed, SHAPE.name, ()), Script())


def test_new_pods_and_the_users_devices_are_checked() -> None:
    backgrounds = ("same-sysctls", "vpn", "container-bridge", "second-address", "wider-range")
    plans = [Plan(seed, SHAPE, (), False, 0, backgrounds) for seed in range(4)]
    wide, narrow, removal, unhealthy = run_plans(plans, create=ScriptedJudge)
    assert (wide.failures, wide.diagnose.repair) == ([], REPAIRED)
    assert (narrow.trace.repair, narrow.diagnose.repair) == (NOT_REPAIRED, NOT_REPAIRED)
    assert "new pods" in narrow.diagnose.log[-1]
    assert "no client gets further" in removal.diagnose.harm[0]
    assert "should be harmless breaks clients: {'operator>api" in unhealthy.error


@pytest.mark.thorough(repeats="test_new_pods_and_the_users_devices_are_checked")
def test_harmless_additions_work_and_harmful_ones_break_clients() -> None:
    shape = next(each for each in MIXED_SHAPES if each.name == "flannel-nftables")
    harmless = Plan(0, shape, ("harmless-addition",), False, 0, (*BACKGROUNDS,))
    harmful = [Plan(seed, SHAPE, (name,), True, 1) for seed, name in enumerate(ADDITIONS, 1)]
    healthy, *faults = run_plans([harmless, *harmful], create=BlindJudge)
    assert (healthy.state, healthy.error) == ("harmless", "")
    assert [each.state for each in faults] == ["fault"] * len(ADDITIONS)


def test_half_of_a_mixed_batch_is_healthy_and_half_has_additions() -> None:
    plans = [mixed_plan_of(seed) for seed in range(200)]
    counts = Counter(each.families[0] for each in plans)
    assert counts["harmless-addition"] + counts["benign"] + counts["stuck-pods"] == 100
    assert 45 <= counts["harmless-addition"] <= 55
    assert all(counts[name] for name in ADDITIONS)
    assert {name for each in plans for name in each.customizations} >= {*BACKGROUNDS}
