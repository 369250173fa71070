"""A shell names the script and the line of an error as the real one does."""

from __future__ import annotations

import pytest

from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shell_errors import NAME, cases, script
from tests.support.programs.shells import place


@pytest.mark.parametrize("style", ["busybox", "gnu"])
async def test_errors_have_the_messages_of_the_real_shell(style: str) -> None:
    answers = []
    for command, _, _ in cases():
        context = place(MemoryFiles(lambda: 0.0, files={f"/{NAME}": (script(command).encode(), 0)}))
        context.style, context.commands = style, image_commands((style,))
        context.stdout, context.stderr = Buffer(), (said := Buffer())
        await run_command(context, ["sh", NAME])
        answers.append((command, said.text.partition("\n")[0]))
    column = 1 if style == "busybox" else 2
    assert answers == [(case[0], case[column]) for case in cases()]
