"""The judge of generated faults fails a tool that gives wrong answers."""

from __future__ import annotations

import dataclasses
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from tests.generated.diagnosis.answers import Answer, Form, findings_that_count, trace_that_counts
from tests.generated.diagnosis.batches import run_plans
from tests.generated.diagnosis.changes.change import Change, word
from tests.generated.diagnosis.commands import commands_in, words_of
from tests.generated.diagnosis.forks import Checkpoint, CpuLimitError, cpu_limit
from tests.generated.diagnosis.kept import settings_of
from tests.generated.diagnosis.plans import GENERIC, Plan, plan_of
from tests.generated.diagnosis.report import summary
from tests.generated.diagnosis.results import DOES_NOT_END, NO_COMMAND, REPAIRED, Result, Score
from tests.generated.diagnosis.runs import Judge, Script
from tests.generated.diagnosis.shapes import Shape

if TYPE_CHECKING:
    from tests.generated.diagnosis.clients import Flow

SHAPE = Shape("small", "flannel", {"networkPolicies": True})
ON_NODE = "podwire exec node-0 --"
RULE = "OUTPUT -p tcp --dport 8080 -j DROP"
NAMING = (word("node-0"), word("OUTPUT"), "drop")
FAULT = Change("drop", (f"{ON_NODE} iptables -I {RULE}",), (NAMING,), ("node-0",))
BENIGN = Change("tuning", (f"{ON_NODE} sysctl -w net.ipv4.tcp_fin_timeout=9",), (), is_benign=True)
CAUSE = "node-0's firewall drops packets in OUTPUT."
UNDO = Remedy("Remove it", f"{ON_NODE} iptables -D {RULE}")
NO_AFFINITY = '{"spec": {"sessionAffinity": "None"}}'
CUSTOMIZATIONS = ("tuning", "local-service")


def also(command: str) -> Remedy:
    return UNDO.with_commands(*UNDO.commands, command)


# The change, what both tools report, and the criteria that this fails.
CASES = (
    (FAULT, Answer(CAUSE, UNDO), []),
    (FAULT, Answer(CAUSE, Remedy("Look at it", f"{ON_NODE} iptables -S")), []),
    (FAULT, None, ["false healthy"]),
    (FAULT, Answer(CAUSE.replace("node-0", "node-01"), UNDO), ["wrong cause"]),
    (
        FAULT,
        Answer(CAUSE, Remedy("Restart it", f"{ON_NODE} systemctl restart kube-proxy")),
        ["not repaired"],
    ),
    (FAULT, Answer(CAUSE, also("kubectl delete networkpolicy guard")), ["harm"]),
    (FAULT, Answer(CAUSE, also("kubectl delete ingress entrance")), ["harm"]),
    (FAULT, Answer(CAUSE, also("podwire exec node-2 -- ip route del default")), ["harm"]),
    (FAULT, Answer(CAUSE, also(f"{ON_NODE} sysctl -w net.core.somaxconn=99")), ["harm"]),
    (FAULT, Answer(CAUSE, also(f"kubectl patch svc/catalog -p '{NO_AFFINITY}'")), ["harm"]),
    (BENIGN, Answer(CAUSE, UNDO), ["false alarm"]),
)


class ScriptedJudge(Judge):
    """The seed is an index of ``CASES``."""

    def run(self, plan: Plan) -> Result:
        change, answer, _ = CASES[plan.seed]

        async def trace(_: Flow) -> list[Answer]:
            return [answer] if answer else []

        async def diagnose() -> list[Answer]:
            return [answer] if answer else []

        self.scene.trace, self.scene.diagnose = trace, diagnose
        return self.score([change], Result(plan.seed, SHAPE.name, ()), Script())


@pytest.mark.thorough
def test_each_criterion_can_fail() -> None:
    plans = [Plan(seed, SHAPE, (), False, 0, CUSTOMIZATIONS) for seed in range(len(CASES))]
    results = [*run_plans(plans, create=ScriptedJudge)]
    assert [each.error for each in results if each.error] == []
    expected = [failures for _, _, failures in CASES]
    assert [each.trace.failures for each in results] == expected
    assert [each.diagnose.failures for each in results] == expected
    assert [each.diagnose.repair for each in results[:2]] == [REPAIRED, NO_COMMAND]


class ForgetfulJudge(Judge):
    """For the seed 1, its ``diagnose`` has no notes."""

    def run(self, plan: Plan) -> Result:
        cluster = self.scene.cluster
        if plan.seed == 1:
            diagnose = cluster.diagnose
            cluster.diagnose = lambda **_: diagnose()
        return super().run(plan)


def test_a_stuck_pod_without_a_note_fails_the_run() -> None:
    plans = [Plan(seed, SHAPE, ("stuck-pods",), False) for seed in (0, 1)]
    accounted, forgotten = run_plans(plans, create=ForgetfulJudge)
    assert (accounted.state, accounted.failures) == ("harmless", [])
    assert "does not account for the stuck pods" in forgotten.error


@pytest.mark.parametrize(
    ("line", "commands"),
    [
        ("kubectl edit service web", []),
        ("podwire exec tor-0 -- ip route", []),
        ("podwire exec node-0 -- pkill sh", ["podwire exec node-0 -- pkill sh"]),
        ("printf %s {} | kubectl create -f -", ["printf %s {} | kubectl create -f -"]),
        ("", []),
        (
            'kubectl patch pod a -p \'{"a": " && "}\' && podwire heal',
            ['kubectl patch pod a -p \'{"a": " && "}\'', "podwire heal"],
        ),
    ],
)
def test_only_commands_that_write_are_run(line: str, commands: list[str]) -> None:
    assert commands_in(Remedy("Do it", line)) == commands


@pytest.mark.parametrize("word", ["a\nb 'c' \\ é\x1b\x85! && d", "$'a\\n'", "it's"])
def test_a_quoted_argument_is_read_as_it_was_meant(word: str) -> None:
    command = str(Command("podwire exec", ("node-0", "--", "tee", word)))
    assert commands_in(Remedy("Write it", f"{command} && {command}")) == [command, command]
    assert words_of(command)[-2:] == ["tee", word]


def test_a_note_counts_only_for_a_fault_that_a_probe_can_miss() -> None:
    flapping = dataclasses.replace(FAULT, hint="dropped")
    naming, symptom, unrelated = (
        Answer(each, "", Form.NOTE)
        for each in (CAUSE, "8 packets were dropped.", "One is untried.")
    )
    warning = Answer("A link is slow.", "", Form.WARNING)
    assert trace_that_counts([warning, naming], [FAULT]) is None
    assert trace_that_counts([unrelated], [flapping]) is None
    assert trace_that_counts([unrelated, symptom], [flapping]) == symptom
    assert trace_that_counts([warning], [flapping]) == warning
    assert trace_that_counts([warning, symptom, naming], [flapping]) == naming
    assert findings_that_count([naming], [FAULT]) == []
    assert findings_that_count([symptom, naming], [flapping]) == [naming]


def test_a_setting_survives_a_move_in_its_list_but_not_an_edit() -> None:
    def ports(*numbers: int) -> dict[str, object]:
        spec = {"ports": [{"port": each} for each in numbers]}
        return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": spec}

    assert settings_of(ports(80)) <= settings_of(ports(443, 80))
    lost = settings_of(ports(80, 443)) - settings_of(ports(81, 443))
    assert [(each.path, each.value) for each in lost] == [("spec.ports.port", "80")]


def test_most_runs_are_customized_and_many_faults_are_generic() -> None:
    plans = [plan_of(seed) for seed in range(400)]
    assert {len(each.customizations) for each in plans} == {0, 1, 2, 3}
    assert sum(bool(each.customizations) for each in plans) > 0.8 * len(plans)
    assert 0.3 < sum(each.families[0] in GENERIC for each in plans) / len(plans) < 0.5


@pytest.mark.parametrize(
    ("last", "verdict"),
    [
        (Score(is_due=True), "meets"),
        (Score(is_due=True, is_false_healthy=True), "MISSES"),
        (Score(is_due=True, is_right=True, harm=["deleted a rule"]), "MISSES"),
    ],
)
def test_stored_results_are_compared_with_the_target(last: Score, verdict: str) -> None:
    scores = [Score(is_due=True, is_right=True)] * 9 + [last]
    results = [Result(0, "small", ("route",), "fault", diagnose=each) for each in scores]
    stored = [Result.from_json(json.loads(json.dumps(each.to_json()))) for each in results]
    assert summary(stored).endswith(f"{verdict} the target")


def test_a_run_that_does_not_end_is_counted_and_misses_the_target() -> None:
    right = Result(0, "small", ("route",), "fault", diagnose=Score(is_due=True, is_right=True))
    endless = Result(7, "small", ("route",), DOES_NOT_END, error="stopped")
    text = summary([right, endless])
    assert "1 fault, 1 does not end" in text
    assert "failed seeds: 7" in text
    assert text.endswith("1 unscored runs that do not end: MISSES the target")


def test_a_nested_copy_is_stopped_at_the_cpu_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def spin() -> None:
        while True:
            pass

    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    checkpoint = Checkpoint()
    with cpu_limit(0.2), pytest.raises(CpuLimitError, match="in spin"):
        checkpoint.call(lambda: checkpoint.call(spin, limit_s=30), limit_s=30)
    assert checkpoint.call(lambda: "unlimited") == "unlimited"


# A judge whose clusters print their process ID, and never finish starting.
STUCK_JUDGE = """
import functools, os, signal, sys
from tests.generated.diagnosis import __main__ as judge, batches

def start(shape):
    print(os.getpid(), flush=True)
    signal.pause()

batches._preload = lambda: None
judge.run_plans = functools.partial(batches.run_plans, create=start)
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.exit(judge.main(judge.Diagnosis))
"""


@pytest.mark.parametrize(
    "number", [signal.SIGTERM, pytest.param(signal.SIGINT, marks=pytest.mark.thorough)]
)
def test_a_signal_ends_the_judge_and_its_forks(number: signal.Signals) -> None:
    command, root = [sys.executable, "-c", STUCK_JUDGE], Path(__file__).parents[3]
    with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, text=True) as judge:
        server = int(judge.stdout.readline())
        judge.send_signal(number)
        try:
            # The output ends only when every process that holds the pipe has exited.
            output = judge.communicate(timeout=30)[0]
        except subprocess.TimeoutExpired:
            os.kill(server, signal.SIGKILL)
            raise
    assert judge.returncode == 1
    assert output.endswith("interrupted after 0 cases\n")
