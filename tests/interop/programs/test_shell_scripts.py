"""The recorded output of real shells matches that of the installed ones."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT
from tests.support.programs.real_shells import ask, install_tools, read_cases, shells_of
from tests.support.programs.shell_errors import cases, real_words

if TYPE_CHECKING:
    from pathlib import Path

FILES = sorted((ROOT / "tests/unit/emulator/userland/shell/scripts").glob("*.txt"))


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_real_shells_answer_as_recorded(path: Path, tmp_path: Path) -> None:
    shells = shells_of(path)
    for program in ("busybox", *(shell[0] for shell in shells)):
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
    tools = install_tools(tmp_path)
    wrong = []
    for case in read_cases(path):
        for shell in shells[:1] if case.only_busybox else shells:
            answer = ask(shell, case.script, tools)
            if answer != (case.status, case.out):
                wrong.append(f"{shell[0]}: {case.script}\n{answer}")
    assert not wrong, "\n\n".join(wrong)


def test_real_shells_report_errors_as_recorded() -> None:
    if None in map(shutil.which, ("busybox", "dash")):
        pytest.skip("busybox and dash are not installed")
    for command, ash, dash in cases():
        assert (real_words("busybox", command), real_words("gnu", command)) == (ash, dash)
