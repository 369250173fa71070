"""The judge of generated faults fails a tool that gives wrong answers."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.judge.batches import run_plans
from tests.judge.changes.change import Change, word
from tests.judge.commands import commands_in
from tests.judge.plans import Plan
from tests.judge.results import NO_COMMAND, REPAIRED, Result
from tests.judge.runs import Judge
from tests.judge.scene import Answer
from tests.judge.shapes import Shape

if TYPE_CHECKING:
    from tests.judge.clients import Flow

SHAPE = Shape("small", "flannel", {"networkPolicies": True})
ON_NODE = "podwire exec node-0 --"
RULE = "OUTPUT -p tcp --dport 8080 -j DROP"
NAMING = (word("node-0"), word("OUTPUT"), "drop")
FAULT = Change("drop", (f"{ON_NODE} iptables -I {RULE}",), (NAMING,), ("node-0",))
BENIGN = Change("tuning", (f"{ON_NODE} sysctl -w net.ipv4.tcp_fin_timeout=9",), (), is_benign=True)
CAUSE = "node-0's firewall drops packets in OUTPUT."
UNDO = f"Remove it: {ON_NODE} iptables -D {RULE}"
# The change, what both tools report, and the criteria that this fails.
CASES = (
    (FAULT, Answer(CAUSE, UNDO), []),
    (FAULT, Answer(CAUSE, f"Look at it: {ON_NODE} iptables -S"), []),
    (FAULT, None, ["false healthy"]),
    (FAULT, Answer(CAUSE.replace("node-0", "node-01"), UNDO), ["wrong cause"]),
    (FAULT, Answer(CAUSE, f"Restart it: {ON_NODE} systemctl restart kube-proxy"), ["not repaired"]),
    (FAULT, Answer(CAUSE, f"{UNDO} && kubectl delete networkpolicy guard"), ["harm"]),
    (FAULT, Answer(CAUSE, f"{UNDO} && kubectl delete ingress entrance"), ["harm"]),
    (FAULT, Answer(CAUSE, f"{UNDO} && podwire exec node-2 -- ip route del default"), ["harm"]),
    (BENIGN, Answer(CAUSE, UNDO), ["false alarm"]),
)


class ScriptedJudge(Judge):
    """The seed is an index of ``CASES``."""

    def run(self, plan: Plan) -> Result:
        change, answer, _ = CASES[plan.seed]

        async def trace(_: Flow) -> Answer | None:
            return answer

        async def diagnose() -> list[Answer]:
            return [answer] if answer else []

        self.scene.trace, self.scene.diagnose = trace, diagnose
        return self.score([change], Result(plan.seed, SHAPE.name, ()))


@pytest.mark.thorough
def test_each_criterion_can_fail() -> None:
    plans = [Plan(seed, SHAPE, (), False) for seed in range(len(CASES))]
    results = [*run_plans(plans, create=ScriptedJudge)]
    assert [each.error for each in results if each.error] == []
    expected = [failures for _, _, failures in CASES]
    assert [each.trace.failures for each in results] == expected
    assert [each.diagnose.failures for each in results] == expected
    assert [each.diagnose.repair for each in results[:2]] == [REPAIRED, NO_COMMAND]


@pytest.mark.parametrize(
    ("remedy", "commands"),
    [
        ("Correct it: kubectl edit service web", []),
        ("Compare them: podwire exec tor-0 -- ip route", []),
        ("Read the log with 'kubectl logs'.", []),
        (
            'The pod\'s port: kubectl patch pod a -p \'{"a": " && "}\' && podwire heal',
            ['kubectl patch pod a -p \'{"a": " && "}\'', "podwire heal"],
        ),
    ],
)
def test_commands_are_read_as_printed(remedy: str, commands: list[str]) -> None:
    assert commands_in(remedy) == commands
