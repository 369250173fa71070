"""Runs the shards of ``make thorough`` in turn, except those that have already passed.

    python -m tools.suite.thorough [--shard k/n] -- MAKE...   # appends SHARD=k/n to the command

A pass counts only for the same commit, Python and settings.  With uncommitted changes, or without
Git, every shard runs and none is recorded.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tools.suite.shards import Shard, parse_shard

if TYPE_CHECKING:
    from collections.abc import Mapping

# An interruption loses one shard's work.  More shards would leave CPUs idle more often.
SHARDS: Final = 8
# It keeps only the passes of one commit.
RECORD: Final = Path("dist/thorough.json")
# The variables that change which tests run, and what counts as a pass.
SETTING_PREFIXES: Final = ("PYTEST_ARGS", "PYTEST_ADDOPTS", "PODWIRE_TEST_")


def describe_run(command: list[str], environment: Mapping[str, str]) -> str:
    """Return a text that is equal for two runs of the same tests."""
    variables = [
        f"{name}={value}"
        for name, value in environment.items()
        if name.startswith(SETTING_PREFIXES)
    ]
    # After "--", make lists the variables of its own command line.
    variables += f" {environment.get('MAKEFLAGS', '')}".partition(" -- ")[2].split()
    settings = sorted(each for each in variables if not each.startswith("SHARD="))
    return " ".join([f"Python {sys.version.split()[0]}:", *command[1:], *settings])


def clean_commit() -> str | None:
    """Return the checked out commit, or None if the working tree is not exactly a commit."""

    def git(*words: str) -> str:
        return subprocess.check_output(["git", *words], text=True, stderr=subprocess.DEVNULL)

    try:
        return None if git("status", "--porcelain") else git("rev-parse", "HEAD").strip()
    except OSError, subprocess.CalledProcessError:
        return None


def read_passes(commit: str | None) -> list[str]:
    """Return the descriptions of the runs that passed on a commit."""
    try:
        return json.loads(RECORD.read_text()).get(commit, [])
    except FileNotFoundError, json.JSONDecodeError:
        return []


def record_pass(commit: str, run: str) -> None:
    """Add a run to the record; an interruption leaves the old record."""
    RECORD.parent.mkdir(exist_ok=True)
    draft = RECORD.with_suffix(f".{os.getpid()}")
    draft.write_text(json.dumps({commit: [*read_passes(commit), run]}, indent=2))
    draft.replace(RECORD)


def run_shard(command: list[str]) -> str:
    """Run one shard unless it has passed, and return its result."""
    commit, run = clean_commit(), describe_run(command, os.environ)
    if run in read_passes(commit):
        return f"passed earlier (delete {RECORD} to repeat it)"
    # make's job server uses inherited descriptors.
    if subprocess.call(command, close_fds=False):
        return "FAILED"
    if commit is None or commit != clean_commit():
        return "passed, but is not recorded, because the working tree is not a commit"
    record_pass(commit, run)
    return "passed"


def main() -> int:
    """Return the exit code."""
    command_line = argparse.ArgumentParser(prog="python -m tools.suite.thorough")
    command_line.add_argument("--shard", type=parse_shard, metavar="K/N")
    command_line.add_argument("command", nargs="+", metavar="MAKE")
    options = command_line.parse_args()
    all_shards = [Shard(number, SHARDS) for number in range(1, SHARDS + 1)]
    shards = [options.shard] if options.shard else all_shards

    # Ctrl-C also reaches the command, which needs time to stop its clusters.
    interruptions: list[int] = []
    signal.signal(signal.SIGINT, lambda number, _: interruptions.append(number))
    results = {f"{number}/{total}": "not run" for number, total in shards}
    for name in results:
        print(f"== shard {name}", flush=True)
        results[name] = run_shard([*options.command, f"SHARD={name}"])
        if interruptions:
            break
    for name, result in results.items():
        print(f"== shard {name}: {result}")
    return int(not all(result.startswith("passed") for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
