"""The table of commands: how one is added, where one is."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.emulator.userland.shell.commands import table, text
from podwire.emulator.userland.shell.commands.table import COMMANDS, image_commands, node_commands
from podwire.emulator.userland.shell.context import Command, ShellContext
from tests.support.examples import example_of
from tests.support.programs.shells import run

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path


async def test_the_example_of_the_table_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "rev.py").write_text(example_of(table.__doc__))
    monkeypatch.setattr(text, "__path__", [*text.__path__, str(tmp_path)])
    monkeypatch.setitem(COMMANDS, "rev", "text.rev")
    assert await run("printf 'abc\\nde\\n' | rev") == (0, "cba\ned\n", "")


async def nothing(ctx: ShellContext, argv: Sequence[str]) -> int:
    return 0


@pytest.mark.parametrize(
    ("record", "places"),
    [
        (Command(nothing, usage=""), "node debian busybox netshoot"),
        (Command(nothing, usage="", in_images=("netshoot",)), "node netshoot"),
        (Command(nothing, usage="", on_node=False, in_images=("gnu",)), "debian"),
        (Command(nothing, usage="", in_images=()), "node"),
    ],
)
def test_a_command_is_available_where_its_record_specifies(
    record: Command, places: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("podwire.emulator.userland.shell.commands.system.true.COMMAND", record)
    there = {
        "node": node_commands(),
        "debian": image_commands(("gnu", "debian")),
        "busybox": image_commands(("busybox", "busybox")),
        "netshoot": image_commands(("busybox", "netshoot")),
        "pause": image_commands(("", "pause")),
    }
    found = [place for place, commands in there.items() if commands.find("true") is record]
    assert found == places.split()


def test_an_image_s_own_commands_go_first() -> None:
    own = Command(nothing, usage="")
    found = image_commands(("gnu", "redis"), {"redis-cli": own, "cat": own})
    assert found.find("redis-cli") is own
    assert found.find("cat") is own
    assert node_commands().find("redis-cli") is None
