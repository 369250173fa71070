"""``podwire learn``: one lesson from start to end, on real processes."""

from __future__ import annotations

import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest
import yaml

from tests.support.harness import Podwire, wait_for
from tests.support.lessons import EXAMPLE, example_with

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_a_lesson_is_failed_then_solved_with_the_printed_commands(home: Path) -> None:
    podwire = Podwire(home, "lesson")
    try:
        assert "podwire exec --name lesson node-0" in podwire.podwire("learn", "overlay").out
        unsolved = podwire.podwire("learn", "check", check=False)
        assert unsolved.code == 1
        assert "FAIL  client gets the page" in unsolved.out
        assert "8472" not in unsolved.out
        podwire.run(["sh", "-ec", podwire.podwire("learn", "solution").out])
        assert "On a real cluster" in podwire.podwire("learn", "check").out
        podwire.podwire("learn", "stop")
        assert not (home / "lesson").exists()
    finally:
        podwire.podwire("down")


def test_a_lesson_whose_setup_fails_leaves_no_cluster(home: Path, tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    path.write_text(example_with(setup=[{"node": "node-0", "run": "exit 3"}]))
    done = Podwire(home, "faulty").podwire("learn", str(path), check=False)
    assert done.code == 1
    assert f"{path}: setup[0]: exit code 3" in done.err
    assert not (home / "faulty").exists()


@pytest.mark.thorough
def test_fault_steps_interrupted_checks_and_lost_objects(home: Path, tmp_path: Path) -> None:
    path, podwire = tmp_path / "mine.yaml", Podwire(home, "faults")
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
        podwire.podwire("learn", str(path))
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
