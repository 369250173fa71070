"""Times the steps of a make target, and prints one summary of all of them.

    python -m tools.suite.steps summarize COMMAND...   # runs make, and then prints the summary
    python -m tools.suite.steps run NAME COMMAND...    # one step of that make

A step's CPU time includes the processes that it waited for, but not clusters in the background.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import Final, NamedTuple

from tools.suite import counts

# Names the file to which each step appends its result.
VARIABLE: Final = "PODWIRE_TEST_STEPS"


class Step(NamedTuple):
    """The result of one step."""

    name: str
    has_failed: bool
    elapsed_s: float
    cpu_s: float
    outcomes: dict[str, int]
    failures: list[str]


def run_step(name: str, command: list[str]) -> Step:
    """Run one step, and record its result if a summary follows."""
    results = os.environ.pop(VARIABLE, None)
    step, lines = _run(name, command, counts.VARIABLE)
    finished = [json.loads(line) for line in lines if line != counts.STARTED]
    step = step._replace(
        outcomes=dict(sum((Counter(run["counts"]) for run in finished), Counter())),
        failures=[failure for run in finished for failure in run["failures"]],
    )
    if len(finished) < lines.count(counts.STARTED):
        print(f"{name}: pytest exited before the end of its run", file=sys.stderr)
        step = step._replace(has_failed=True)
    if results:
        with Path(results).open("a") as file:
            print(json.dumps(step), file=file)
    return step


def summarize(command: list[str]) -> Step:
    """Run a command that runs steps, and print their summary."""
    if VARIABLE in os.environ:
        # The summary of the outer target includes these steps.
        os.execvp(command[0], command)
    total, lines = _run("total", command, VARIABLE)
    print(f"\n{summary([Step(*json.loads(line)) for line in lines], total)}")
    return total


def summary(steps: list[Step], total: Step) -> str:
    """Return a table of the steps, their failures, and a last line that counts all tests."""
    outcomes = sum((Counter(step.outcomes) for step in steps), Counter())
    lines = [f"{'STEP':<20}{'ELAPSED':>9}{'CPU':>9}{'TESTS':>8}  RESULT"]
    for step in [*steps, total._replace(outcomes=outcomes)]:
        times = f"{step.elapsed_s:>7.0f} s{step.cpu_s:>7.0f} s"
        tests = sum(step.outcomes.values()) or ""
        lines.append(f"{step.name:<20}{times}{tests:>8}  {'FAILED' if step.has_failed else 'ok'}")
    lines += [failure for step in steps for failure in step.failures]
    last = ", ".join(f"{outcomes[outcome]} {outcome}" for outcome in counts.CATEGORIES)
    if total.has_failed:
        failed = [step.name for step in steps if step.has_failed] or ["see make's error above"]
        last += f"; failed steps: {', '.join(failed)}"
    return "\n".join([*lines, last])


def _run(name: str, command: list[str], variable: str) -> tuple[Step, list[str]]:
    """Run a command; also return the lines that it wrote to the file that ``variable`` names."""
    began = time.monotonic()
    with tempfile.NamedTemporaryFile("r", prefix="podwire-step-") as file:
        # make's job server uses inherited descriptors.
        code = subprocess.call(command, env=os.environ | {variable: file.name}, close_fds=False)
        lines = file.read().splitlines()
    times = os.times()
    cpu_s = times.children_user + times.children_system
    return Step(name, code != 0, time.monotonic() - began, cpu_s, {}, []), lines


def main(arguments: list[str]) -> int:
    """Return the exit code."""
    # Ctrl-C also reaches the command, which needs time to stop its clusters.
    signal.signal(signal.SIGINT, lambda *_: None)
    match arguments:
        case ["run", name, program, *rest]:
            return int(run_step(name, [program, *rest]).has_failed)
        case ["summarize", program, *rest]:
            return int(summarize([program, *rest]).has_failed)
    print(__doc__, file=sys.stderr)
    return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
