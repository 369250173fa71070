"""The subcommands, flags and Python names of released versions are still there."""

from __future__ import annotations

import json
import sys
from typing import TYPE_CHECKING, Any

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.command_line import command_line, lost_abbreviations, no_longer_works
from tests.released.listings import listed

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

RELEASED = THIS / "tests/released"


@pytest.fixture(scope="module")
def options(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    return command_line(Checkout(THIS, tmp_path_factory.mktemp("pw")))


@pytest.mark.parametrize(
    "interface", sorted(RELEASED.glob("interface-*")), ids=lambda path: path.name
)
def test_every_subcommand_accepts_its_released_arguments(
    interface: Path, options: dict[str, Any]
) -> None:
    before: dict[str, Any] = json.loads((interface / "command-line.json").read_text())
    refused = list(no_longer_works(options, before))
    assert not refused, "\n".join(refused)
    assert not list(lost_abbreviations(options, before)), "add them to cli/abbreviations.py"


def test_every_python_name_is_there(tmp_path: Path) -> None:
    files = RELEASED.glob("interface-*/*-names.txt")
    names = "\n".join(sorted({name for file in files for name in listed(file)}))
    command = (sys.executable, "-P", str(RELEASED / "find_names.py"))
    missing = Checkout(THIS, tmp_path).run(*command, stdin=names)
    assert not missing, f"no longer there, or not as documented:\n{missing}"
