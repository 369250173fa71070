"""The scripts of ``podwire completion`` in bash, zsh and fish."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from podwire.cluster.state.contents import PROCESSES
from tests.support.typed_terminal import TypedTerminal

# A command line, and its last argument after the Tab key.
CASES = {
    "podwire diagn": "diagnose",
    "podwire down --na": "--name",
    "podwire down --name la": "lab",
    "podwire status --name=la": "--name=lab",
    "podwire exec --name lab wo": "worker",
    "podwire kind cr": "create",
    "podwire up my": "my $(cluster) file's.yaml",
    "podwire reach my": "my $(cluster) file's.yaml",
    "podwire learn verify my": "my $(cluster) file's.yaml",
}
# The completed command is printed instead of run; requests for completions have no arguments.
PRINT_ARGUMENTS = """podwire() { (($#)) && printf '<%s>\\n' "$@" || command podwire; }"""


@pytest.fixture
def environment(tmp_path, monkeypatch):
    run = tmp_path / "home" / "lab" / "run"
    run.mkdir(parents=True)
    for path in (run / "worker.sock", run.parent / PROCESSES, tmp_path / CASES["podwire up my"]):
        path.touch()
    monkeypatch.chdir(tmp_path)
    path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
    homes = dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"), str(tmp_path))
    return {**os.environ, **homes, "PATH": path, "PODWIRE_HOME": str(tmp_path / "home")}


def program(name):
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


@pytest.mark.thorough("zsh")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("shell", "options", "setup"),
    [("bash", ["--norc"], ""), ("zsh", ["-f"], "autoload compinit; compinit -u -D; ")],
    ids=["bash", "zsh"],
)
def test_the_tab_key_completes(shell, options, setup, environment):
    with TypedTerminal([program(shell), *options], environment, r"[$#%] (\x1b\S*)?") as terminal:
        terminal.type(f'{setup}eval "$(podwire completion {shell})"')
        terminal.type(PRINT_ARGUMENTS)
        for line, expected in CASES.items():
            assert f"<{expected}>\n" in terminal.type(f"{line}\t")


@pytest.mark.slow
def test_fish_completes(environment):
    script = "podwire completion fish | source; for line in $argv; complete -C $line; end"
    done = subprocess.run(
        [program("fish"), "--no-config", "-c", script, *CASES],
        env=environment,
        capture_output=True,
        text=True,
        check=True,
    )
    assert [line.partition("\t")[0] for line in done.stdout.splitlines()] == [*CASES.values()]
