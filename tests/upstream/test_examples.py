"""The first examples and a user's test suite, on the oldest and the newest tested version."""

from __future__ import annotations

import re
import shlex
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.e2e.docs.test_documented_commands import BUILTIN_KUBECTL, README, Shell, read
from tests.support.harness import Podwire
from tests.support.upstream import CURRENT, OLDEST, SELECTED, restarts_api_server, server_directory

if TYPE_CHECKING:
    from tests.support.harness import Done

VERSIONS = (OLDEST, CURRENT) if SELECTED == CURRENT else (SELECTED,)
SUITE_TIMEOUT_S = 900

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.parametrize("version", VERSIONS),
    pytest.mark.timeout(SUITE_TIMEOUT_S + 60),
]


def run_pytest(podwire: Podwire, file: Path, version: str) -> Done:
    option = f"--podwire-kubernetes={server_directory(version)}"
    argv = [sys.executable, "-m", "pytest", "-rA", option, str(file)]
    podwire.env["EXPECTED_VERSION"] = version
    return podwire.run(argv, check=False, timeout_s=SUITE_TIMEOUT_S)


@pytest.mark.thorough(
    repeats="tests/e2e/docs/test_documented_commands.py::test_the_commands_do_what_the_page_shows"
)
def test_the_quick_start(version: str, home: Path) -> None:
    up, *commands, down = next(
        step.commands for step in read(README).steps if step.commands[0] == "podwire up --detach"
    )
    shell = Shell(home)
    started = shell.type(f"{up} --kubernetes {shlex.quote(str(server_directory(version)))}")
    assert started.code == 0, started.out
    try:
        assert f"control plane: real, Kubernetes {version}." in shell.type("podwire status").out
        transcript = ""
        for command in commands:
            done = shell.type(command)
            transcript += f"$ {command}\n{done.out}"
            assert done.code == 0, transcript
        assert "HTTP/1.1 200 OK" in transcript

        # The same request for a reader without kubectl.
        shell.functions = BUILTIN_KUBECTL
        request = next(each for each in commands if each.startswith("podwire kubectl exec"))
        assert "HTTP/1.1 200 OK" in shell.type(request).out
    finally:
        assert shell.type(down).code == 0


@pytest.mark.thorough(
    repeats="tests/e2e/docs/test_documented_commands.py::test_the_guide_on_tests_passes_as_one_file"
)
def test_the_pytest_example(version: str, home: Path, tmp_path: Path) -> None:
    # The README's test replaces an image, which needs the built-in control plane.
    example = read("docs/testing.md").python[0]
    (file := tmp_path / "test_example.py").write_text(example)
    done = run_pytest(Podwire(home, "unused"), file, version)
    assert done.code == 0, done.out
    assert f"podwire: Kubernetes {version}." in done.out
    assert "1 passed" in done.out


@pytest.mark.thorough
@restarts_api_server
def test_an_unchanged_suite_with_a_rolling_update_under_chaos(
    version: str,
    home: Path,
    tmp_path: Path,
) -> None:
    file = shutil.copy(Path(__file__).with_name("users_suite.py"), tmp_path / "test_suite.py")
    done = run_pytest(Podwire(home, "unused"), Path(file), version)
    not_passed = re.findall(r"^(?:FAILED|ERROR) \S*::(\w+)", done.out, re.MULTILINE)
    assert not_passed == ["test_a_failure_has_a_report"], done.out
    assert "1 failed, 9 passed" in done.out
    _, _, report = done.out.partition("- podwire: ")
    assert re.search("ErrImagePull|ImagePullBackOff", report), done.out
