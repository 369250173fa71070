"""Runs the commands of the README and of several pages of the manual as a reader types them.

tests/support/documented_commands.py describes the conventions that the pages follow.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.documented_commands import Page, matches, parse
from tests.support.guide_sections import readme_project
from tests.support.harness import Done, Podwire
from tests.support.laptops import KINDS, laptop
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

README: Final = "README.md"
GETTING_STARTED: Final = "docs/getting-started.md"
INCIDENTS: Final = "docs/incidents.md"
REACH: Final = "docs/reach.md"
PYTEST: Final = (
    *(sys.executable, "-m", "pytest", "-q", "-W", "error"),
    # Without this setting, pytest-asyncio warns.
    *("-o", "asyncio_default_fixture_loop_scope=function"),
)
# These pages are run from the section "An example" to the one that removes the cluster.
TOPICS: Final = ("flannel", "calico", "weave", "services")
EXAMPLE: Final = re.compile(r"\n## An example\n.*?\npodwire down\n.*?(?=\n## |\Z)", re.DOTALL)
# Every other command is run.  Each of these names the test that covers it, or the reason.
NOT_RUN: Final = {
    "python3 -m venv ~/.venvs/podwire": "tests/e2e/packaging/test_installing.py",
    ". ~/.venvs/podwire/bin/activate": "tests/e2e/packaging/test_installing.py",
    "pip install .": "tests/e2e/packaging/test_installing.py",
    "helm template shop ./chart | podwire reach -": "tests/e2e/cli/test_reach.py",
    "podwire reach new/ --base old/ -o markdown": "tests/e2e/cli/test_reach.py",
    "podwire reach dump.yaml --without zone=b": "tests/sim/apps/reach/test_reach.py",
    "make demo": ".ci/run runs it",
    "make test": "it runs this test",
}
# What a reader without kubectl gets; --builtin hides the one that is installed here.
BUILTIN_KUBECTL: Final = """
kubectl() { command podwire kubectl --builtin "$@"; }
podwire() { if [ "$1" = kubectl ]; then kubectl "${@:2}"; else command podwire "$@"; fi; }
"""


def read(page: str) -> Page:
    return parse((ROOT / page).read_text())


def without_comment(command: str) -> str:
    return re.sub(r"\s+# .*", "", command)


class Shell:
    """A reader's shell in the clone: exported variables persist from one command to the next."""

    def __init__(self, home: Path, podwire: Podwire | None = None) -> None:
        self.podwire = podwire or Podwire(home, "podwire")
        self.podwire.env.pop("KUBECONFIG", None)
        self.functions = ""
        self.directory = ROOT
        self._variables = home / "variables"

    def type(self, command: str) -> Done:
        """Run a command, with stderr merged into stdout as in a terminal."""
        if command.startswith("kubectl "):
            assert "KUBECONFIG" in self.podwire.env, f"{command}: no cluster has been selected"
        script = (
            f'exec 2>&1; cd "$1"\n{self.functions}\n{command}\ncode=$?; env -0 > "$2"; exit $code'
        )
        paths = (str(self.directory), str(self._variables))
        argv = ["bash", "-o", "pipefail", "-c", script, "bash", *paths]
        done = self.podwire.run(argv, check=False)
        entries = os.fsdecode(self._variables.read_bytes()).split("\0")[:-1]
        self.podwire.env = dict(entry.split("=", 1) for entry in entries)
        return done


@pytest.fixture
def shell(home: Path) -> Iterator[Shell]:
    shell = Shell(home)
    yield shell
    if (home / "podwire").exists():
        shell.podwire.run(["podwire", "down"])


def follow(page: Page, kubectl: str, shell: Shell) -> str:
    """Type the commands, check their exit codes and output, and return the transcript."""
    if kubectl == "built-in":
        shell.functions = BUILTIN_KUBECTL
    elif shutil.which("kubectl", path=shell.podwire.env["PATH"]) is None:
        pytest.skip("kubectl is not installed")
    transcript = ""
    for step in page.steps:
        if step.commands[0].startswith("docker compose up"):
            continue  # tests/compose runs this block
        output = ""
        for command in step.commands:
            if without_comment(command) in NOT_RUN:
                continue
            done = shell.type(command)
            output += done.out
            transcript += f"$ {command}\n{done.out}"
            assert done.code == step.exit_code, transcript
        if step.output is not None:
            assert matches(step.output, output), f"The page shows:\n{step.output}\nGot:\n{output}"
    assert not (shell.podwire.home / "podwire").exists(), "the page leaves its cluster behind"
    return transcript


@pytest.mark.parametrize(("page", "kubectl"), [(GETTING_STARTED, "stock"), (REACH, "built-in")])
def test_the_commands_do_what_the_page_shows(page: str, kubectl: str, shell: Shell) -> None:
    subcommand = "reach" if page == REACH else "trace"
    assert f"$ podwire {subcommand}" in follow(read(page), kubectl, shell)


@pytest.mark.thorough(
    repeats="tests/sim/cluster/test_documented_pages.py::test_the_commands_do_what_the_page_shows"
)
@pytest.mark.serial  # The page shows how long lookups take.
def test_the_incidents_also_occur_in_real_time(shell: Shell) -> None:
    assert "$ podwire incident" in follow(read(INCIDENTS), "stock", shell)


@pytest.mark.parametrize("topic", TOPICS)
def test_the_example_of_a_topic_prints_what_its_page_shows(topic: str, shell: Shell) -> None:
    (text,) = EXAMPLE.findall((ROOT / f"docs/{topic}.md").read_text())
    example = parse(text)
    assert any(step.output for step in example.steps)
    follow(example, "stock", shell)


def test_the_presets_print_what_the_page_on_tutorials_shows(shell: Shell) -> None:
    assert "$ podwire exec" in follow(read("docs/tutorials.md"), "stock", shell)


@pytest.mark.thorough("taken-ports")
@pytest.mark.parametrize("kind", KINDS)
def test_the_readme_works_on_a_laptop(kind: str, home: Path, tmp_path: Path) -> None:
    with laptop(home, kind) as host:
        shell = Shell(home, host)
        assert "$ podwire trace" in follow(read(README), "built-in", shell)
        for name, text in readme_project().items():
            (tmp_path / name).write_text(text)
        shell.directory = tmp_path
        done = shell.type(shlex.join(PYTEST))
        assert done.code == 0, done.out
        assert "2 passed" in done.out


def test_the_python_example_of_reach_passes(home: Path, tmp_path: Path) -> None:
    examples = read(REACH).python
    paths = [tmp_path / f"test_example_{number}.py" for number in range(len(examples))]
    assert paths
    for path, example in zip(paths, examples, strict=True):
        path.write_text(example.replace('"examples/', f'"{ROOT}/examples/'))
    done = Podwire(home, "podwire").run([*PYTEST, *map(str, paths)])
    assert f"{len(paths)} passed" in done.out


def test_the_guide_on_tests_passes_as_one_file(home: Path, tmp_path: Path) -> None:
    # test_testing_guides.py runs the listing that needs a second environment.
    listings = [each for each in read("docs/testing.md").python if ".venv/" not in each]
    source = "\n\n".join([*listings, *read("docs/shared-cluster.md").python])
    path = tmp_path / "test_prices.py"
    path.write_text(source.replace('"examples/', f'"{ROOT}/examples/'))
    done = Podwire(home, "podwire").run([*PYTEST, str(path)])
    assert f"{source.count('def test_')} passed" in done.out


def test_the_list_of_commands_that_are_not_run_is_current() -> None:
    documented = {
        without_comment(command)
        for page in (README, GETTING_STARTED, REACH)
        for step in read(page).steps
        for command in step.commands
    }
    assert set(NOT_RUN) <= documented
    for reason in NOT_RUN.values():
        assert not reason.startswith("tests/") or (ROOT / reason).exists()
