"""Each harness accepts the arguments of its make target, and runs a small case as a program."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.generated.compare.__main__ import Compare
from tests.generated.components.__main__ import Components
from tests.generated.diagnosis.__main__ import Diagnosis
from tests.generated.differential.__main__ import Differential
from tests.generated.dumps.__main__ import Dumps
from tests.generated.faults.__main__ import Faults
from tests.generated.harness import parser_of
from tests.generated.kubelet.__main__ import Kubelet
from tests.generated.patches.__main__ import Patches
from tests.generated.routing.__main__ import Routing
from tests.generated.soak.__main__ import Soak
from tests.generated.sockets.__main__ import Sockets
from tests.generated.storms.__main__ import Storms
from tests.generated.tcp.__main__ import Tcp
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

    from tests.generated.harness import Harness

TARGETS: Final = {
    Components: "component-judge NETWORKS=calico JOBS=2",
    Diagnosis: "judge",
    Differential: "differential SCENARIOS=job",
    Dumps: "dump-judge",
    Faults: "fault-judge",
    Patches: "patch-judge",
    Routing: "routing-judge",
    Soak: "soak NETWORKS=weave",
    Sockets: "socket-judge",
    Storms: "torture SEED=1",
    Tcp: "tcp-judge ROWS=jitter",
}
SMALL_RUNS: Final = {
    Compare: "--seconds 4 {graph}",
    Components: "--seeds 0 --networks flannel --length 1 --jobs 2",
    Diagnosis: "--runs 1 --jobs 2",
    Differential: "--seeds 1 --scenarios none",
    Dumps: "--seeds 0 --jobs 2",
    Kubelet: "compare pods deadline-in-init",
    Patches: "--seeds 0",
    Routing: "--seeds 0:2 --nodes 4 --jobs 2",
    Soak: "--seeds 0 --networks flannel --steps 1 --jobs 2",
    Sockets: "--seeds 0 --time virtual --jobs 2",
    Storms: "--seeds 1 --storm 3 --longest 1 --jobs 2",
    Tcp: "--rows ^delay=150 --jobs 2",
}
TRIANGLE: Final = """graph [
  node [ id 0 ] node [ id 1 ] node [ id 2 ]
  edge [ source 0 target 1 ] edge [ source 1 target 2 ] edge [ source 2 target 0 ]
]"""


def output_of(*command: str) -> str:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def parse_commands(kind: type[Harness], text: str) -> None:
    """Assert that the text has commands of a harness, and that the harness accepts them."""
    parser = parser_of(kind)
    commands = re.findall(rf"{re.escape(parser.prog)} (.*)", text.replace("\\\n", ""))
    assert commands, text
    for arguments in commands:
        kind(parser.parse_args(shlex.split(arguments)))


@pytest.mark.parametrize("kind", TARGETS)
def test_the_make_target_has_valid_arguments(
    kind: type[Harness], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("MAKEFLAGS", raising=False)
    parse_commands(kind, output_of("make", "--dry-run", "--old-file=setup", *TARGETS[kind].split()))


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.thorough(*(kind.__name__ for kind in SMALL_RUNS if kind is not Routing))
@pytest.mark.parametrize("kind", SMALL_RUNS)
def test_a_small_run_passes_and_prints_valid_replay_commands(
    kind: type[Harness], tmp_path: Path
) -> None:
    graph = tmp_path / "triangle.gml"
    graph.write_text(TRIANGLE)
    arguments = [word.format(graph=graph) for word in SMALL_RUNS[kind].split()]
    package = kind.__module__.removesuffix(".__main__")
    output = output_of(sys.executable, "-m", package, "--verbose", *arguments)
    assert re.search(r"^(\d) of \1 cases passed$", output, re.MULTILINE)
    parse_commands(kind, output)
