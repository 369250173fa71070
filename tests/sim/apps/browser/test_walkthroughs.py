"""Walk-throughs in the page's shell: ``verify``, and a learner's progress."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.apps.learn import catalog, walkthrough_verification
from podwire.apps.learn.attempt import Attempt
from podwire.apps.learn.exercise import Exercise
from podwire.apps.learn.lesson import Command, parse
from podwire.cli.main import main
from podwire.cli.virtual_shell.typist import typist
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated
from tests.support.lessons import WALKTHROUGH, walkthrough_with

HAS_FILE = [{"goal": "The file exists.", "node": "node-0", "run": "cat /tmp/a"}]


def verify(source: str) -> list[str]:
    lines: list[str] = []
    walkthrough_verification.verify_walkthrough(parse(source, "a.yaml"), lines.append, typist)
    return lines


@pytest.mark.thorough("calico-tour")
@pytest.mark.slow
@pytest.mark.parametrize("name", catalog.WALKTHROUGHS)
def test_a_built_in_walkthrough_works(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, report = main(["learn", "verify", name]), capsys.readouterr().out
    assert code == 0, report
    assert report.count("the checks fail before the step and pass after it") == 5


def test_the_steps_share_one_shell() -> None:
    first = "```sh\nA=/tmp/a\n```\n```sh fails\ncat $A\n```\n```sh interactive\ncat\n```"
    second = {"text": "Write it.", "checks": HAS_FILE, "solution": "cat > $A <<E\nb\nE"}
    assert verify(walkthrough_with({"text": first}, second)) == [
        "steps[0]: 2 commands work, and there are no checks",
        "steps[1]: 1 command works, and the checks fail before the step and pass after it",
    ]


@pytest.mark.thorough("success", "no end", "timeout")
@pytest.mark.parametrize(
    ("step", "message"),
    [
        pytest.param({"text": "a", "checks": HAS_FILE}, "the checks still fail", id="unsolved"),
        pytest.param(
            {"text": "a", "checks": [{**HAS_FILE[0], "run": "true"}]},
            "all checks pass before the step",
            id="solved",
        ),
        pytest.param(
            {"text": "a:\n  kubectl get pod b\n  true"},
            r"text: 'kubectl get pod b' exited with 1 \(.*NotFound",
            id="exit code",
        ),
        pytest.param({"text": "a:\n  printf %s-%s a b; false"}, r"\(a-b\)", id="no newline"),
        pytest.param({"text": "```sh fails\ntrue\n```"}, "'true' succeeded, but", id="success"),
        pytest.param({"text": "a", "solution": "cat <<E"}, "solution: .* has no end", id="no end"),
        pytest.param({"text": "a:\n  cat"}, "'cat' is not done after 2 s", id="timeout"),
    ],
)
def test_a_faulty_step_is_reported(
    step: dict[str, Any], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(walkthrough_verification, "STEP_TIMEOUT_S", 2)
    with pytest.raises(PodwireError, match=rf"steps\[0\].*{message}"):
        verify(walkthrough_with(step, settle="1s"))


def test_a_check_completes_one_step_and_the_verdict_all_that_pass() -> None:
    lesson = parse(WALKTHROUGH, "a.yaml")

    async def follow(_: object) -> None:
        machines = Simulated(load_spec(lesson.cluster))
        await machines.start()
        try:
            async with machines.client() as api:
                await attempt_on(Exercise(lesson, machines, api, random.Random(0)))
        finally:
            await machines.stop()

    async def attempt_on(exercise: Exercise) -> None:
        attempt = Attempt(exercise)
        await attempt.prepare()
        failed = await attempt.check()
        assert (failed["solved"], failed["step"], failed["text"][:4]) == (False, 0, "FAIL")
        await exercise.perform([Command("", "kubectl run web --image=nginx --port=80")])
        assert await attempt.check() == {
            "solved": False,
            "step": 1,
            "text": "ok    The pod web runs.",
        }
        verdict = await attempt.verdict()
        assert (verdict["solved"], verdict["step"], verdict["text"][:4]) == (False, 2, "FAIL")
        await exercise.perform([Command("", lesson.steps[2].solution)])
        for result in (await attempt.verdict(), await attempt.check()):
            assert (result["solved"], result["step"]) == (True, 3)

    simulate(follow, seed=0)
