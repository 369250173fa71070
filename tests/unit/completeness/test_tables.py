"""The tables that register commands, controllers, tricks and files have an entry for each."""

from __future__ import annotations

import re
from importlib import import_module
from pathlib import Path

from podwire.agents.controllers import table
from podwire.agents.controllers.table import CONTROLLERS, load
from podwire.apps.learn import tricks
from podwire.apps.learn.lesson import TRICK_NAMES
from podwire.emulator.userland.shell import commands
from podwire.emulator.userland.shell.commands.table import COMMANDS
from podwire.emulator.userland.shell.context import Command
from tests.support.paths import ROOT


def test_every_command_module_is_in_the_table() -> None:
    root = Path(commands.__path__[0])
    written = {
        f"{path.parent.name}.{path.stem}"
        for path in root.glob("*/*.py")
        if "\nCOMMAND: Final = Command(" in path.read_text()
    }
    assert set(COMMANDS.values()) == written
    for name in written:
        assert isinstance(import_module(f"{commands.__name__}.{name}").COMMAND, Command)


def test_every_folder_with_a_loop_is_in_the_table() -> None:
    folders = Path(table.__file__).parent.glob("*/loop.py")
    names = {*CONTROLLERS, *table.ADD_ON_CONTROLLERS, table.DNS_SPREAD}
    assert {path.parent.name for path in folders} == names
    records = [load(name) for name in names]
    assert len({record.name for record in records}) == len(records)


def test_the_lesson_file_knows_every_trick() -> None:
    assert tuple(trick.name for trick in tricks.TRICKS) == TRICK_NAMES


def test_every_copied_file_is_in_the_build_context() -> None:
    lines = (ROOT / "Dockerfile").read_text().replace("\\\n", "").splitlines()
    copies = [line.split()[1:-1] for line in lines if re.match("COPY (?!--from)", line)]
    allowed = re.findall("^!(.*)", (ROOT / ".dockerignore").read_text(), re.MULTILINE)
    assert {name for names in copies for name in names} == set(allowed)
