"""Served code has the events that were recorded on Linux; ``make socket-judge`` runs more seeds."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.generated.harness import parse_seeds
from tests.generated.sockets import outcomes
from tests.generated.sockets.__main__ import Sockets
from tests.generated.sockets.differences import Difference, reason_for
from tests.generated.sockets.programs import TIMERS, generate, parse
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

SEEDS: Final = {"virtual": "0:30", "real": "0,1,3,4,17,19,21,23,49,89"}


def judge(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tests.generated.sockets", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def test_the_default_seeds_are_stored() -> None:
    programs = set(map(generate, parse_seeds(Sockets.default_seeds)))
    assert programs == set(outcomes.load()), "run: python -m tests.generated.sockets --record"


@pytest.mark.parametrize("seed", parse_seeds(SEEDS["real"]))
def test_real_time_seeds_have_no_timer_or_interrupted_flood(seed: int) -> None:
    """A busy host could make a timer expire, or change how much of a flood arrives."""
    steps = generate(seed).steps
    assert not any(step.argument in TIMERS for step in steps)
    operations = {step.operation for step in steps}
    assert "flood" not in operations or operations.isdisjoint({"close", "abort", "crash", "cut"})


@pytest.mark.parametrize(
    ("ending", "size", "result", "is_known"),
    [
        ("close", 8388608, "ConnectionResetError(ECONNRESET)", True),
        ("close", 8388608, "ok", False),
        ("close", 4, "ConnectionResetError(ECONNRESET)", False),
        ("abort", 8388608, "ConnectionResetError(ECONNRESET)", False),
    ],
)
def test_a_whole_flood_may_precede_only_the_reset_of_a_close(
    ending: str, size: int, result: str, *, is_known: bool
) -> None:
    def events(size: int | str, result: str) -> list[str]:
        received = f"client received '<{size} bytes>'"
        return [received, f"client read_all {result}", "server connection_lost ok"]

    steps = f"server flood 8388608; server {ending}; client write w002; client read_all"
    program = parse(f"tcp blocking protocol: {steps}")
    linux = events("many", "ConnectionResetError(ECONNRESET)")
    assert bool(reason_for(Difference("real", program, linux, events(size, result)))) == is_known


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.thorough("real")
@pytest.mark.parametrize("mode", SEEDS)
def test_served_code_behaves_as_on_linux(mode: str) -> None:
    done = judge("--time", mode, "--seeds", SEEDS[mode])
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.root
def test_linux_is_recorded_and_another_event_fails(tmp_path: Path) -> None:
    path = tmp_path / "linux.txt"
    program = "tcp blocking streams: server listen; server crash; client connect"
    arguments = ("--time", "virtual", "--program", program, "--outcomes", path)
    done = judge(*arguments, "--record")
    assert done.returncode == 0, done.stdout + done.stderr

    path.write_text(path.read_text().replace("ECONNREFUSED", "ETIMEDOUT"))
    done = judge(*arguments)
    assert done.returncode == 1
    assert "virtual time: ['client connect ConnectionRefusedError(ECONNREFUSED)']" in done.stdout
