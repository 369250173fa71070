"""``podwire learn``: one lesson from start to end, on real processes."""

from __future__ import annotations

import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest
import yaml

from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from podwire.apps.learn.prose.commands import commands_in
from tests.e2e.docs.test_documented_commands import Shell, follow
from tests.support import documented_commands
from tests.support.guide_sections import section
from tests.support.harness import Podwire, wait_for
from tests.support.lessons import EXAMPLE, START_EXAMPLE, WALKTHROUGH, example_with

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_lesson_is_failed_then_solved_with_the_printed_commands(home: Path) -> None:
    podwire = Podwire(home, "lesson")
    page = documented_commands.parse(section("lessons"))
    try:
        transcript = follow(page, "built-in", Shell(home, podwire))
        task, _hint, unsolved, _solution, solved, _stop = transcript.split("$ podwire learn ")[1:]
        assert "podwire exec --name lesson node-0" in task
        assert "8472" not in unsolved
        assert "On a real cluster" in solved
        assert not (home / "lesson").exists()
    finally:
        podwire.podwire("down")


def test_each_check_of_a_walkthrough_completes_one_step(home: Path, tmp_path: Path) -> None:
    path, podwire = tmp_path / "mine.yaml", Podwire(home, "steps")
    path.write_text(WALKTHROUGH + "settle: 2s\n")
    try:
        assert "Step 1 of 3" in podwire.podwire("learn", str(path)).out
        unsolved = podwire.podwire("learn", "check", check=False)
        assert (unsolved.code, unsolved.out[:23]) == (1, "FAIL  The pod web runs.")
        for following in ("Step 2 of 3", "Step 3 of 3", "All steps are complete"):
            podwire.run(["sh", "-ec", podwire.podwire("learn", "solution").out])
            assert following in podwire.podwire("learn", "check").out
    finally:
        podwire.podwire("down")


@pytest.mark.thorough(
    repeats="tests/sim/apps/browser/test_walkthroughs.py::test_a_built_in_walkthrough_works"
)
@pytest.mark.parametrize("name", catalog.WALKTHROUGHS)
def test_a_built_in_walkthrough_works_in_the_shell_of_the_host(home: Path, name: str) -> None:
    podwire = Podwire(home, name)
    script = [f'eval "$(podwire env --name {name})"']
    for step in parse(catalog.read_source(name), name).steps:
        for each in commands_in(step.text):
            script.append(f"if {each.text}; then exit 1; fi" if each.must_fail else each.text)
        script += (step.solution, f"podwire learn check --name {name}")
    try:
        podwire.podwire("learn", name)
        # The background pings must not keep the output open.
        shown = text.in_cluster("\n".join(script), name).replace("/dev/null &", "/dev/null 2>&1 &")
        assert "All steps are complete" in podwire.run(["sh", "-ec", shown], timeout_s=200).out
    finally:
        podwire.podwire("down")


def test_a_lesson_whose_setup_fails_leaves_no_cluster(home: Path, tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    path.write_text(example_with(setup=[{"node": "node-0", "run": "exit 3"}]))
    done = Podwire(home, "faulty").podwire("learn", str(path), check=False)
    assert done.code == 1
    assert f"{path}: setup[0]: exit code 3" in done.err
    assert not (home / "faulty").exists()


def test_fault_steps_interrupted_checks_and_lost_objects(home: Path, tmp_path: Path) -> None:
    *start, file = START_EXAMPLE
    path, podwire = tmp_path / file, Podwire(home, "faults")
    fault = [{"cut": ["node-0", "node-1"], "one_way": True}]
    checks = yaml.safe_load(EXAMPLE)["checks"]
    # The ConfigMap keeps the check running until the test interrupts it.
    script = "get configmap wait && sleep 29; curl -m 2 http://$BACKEND/?$TOKEN"
    checks.append({"goal": "x", "backend": {}, "kubectl": script})
    path.write_text(example_with(fault=fault, checks=checks, solution=[{"heal": "all"}]))

    def kubectl(*words: str) -> str:
        return podwire.podwire("kubectl", "--builtin", *words).out

    def objects() -> set[str]:
        return {*kubectl("get", "pods,services", "-o", "name").split()}

    try:
        podwire.podwire(*start, str(path))
        before = objects()
        podwire.run(["sh", "-ec", podwire.podwire("learn", "solution").out])
        kubectl("create", "configmap", "wait")
        for number in (signal.SIGINT, signal.SIGTERM):
            argv = [sys.executable, "-m", "podwire", "learn", "--name=faults", "check"]
            with subprocess.Popen(argv, env=podwire.env, stderr=subprocess.DEVNULL) as checking:
                wait_for("a fresh pod exists", lambda: objects() - before)
                checking.send_signal(number)
            assert checking.returncode == 130
            assert objects() == before
        kubectl("delete", "service", "web")
        failed = podwire.podwire("learn", "check", check=False).out
        assert "Deleted or replaced: Service web. To start over, run 'podwire learn rest" in failed
    finally:
        podwire.podwire("down")
