"""Types commands into the page's terminal as a learner does, for ``podwire learn verify``."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.cli.virtual_shell.login import run_shells
from podwire.cli.virtual_shell.terminal import ESCAPE_SEQUENCE, Display, Terminal
from podwire.emulator.base.errors import UsageError
from podwire.testing.observed import Completed

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from podwire.testing.backends.virtual import Simulated

# Of one command's output, the end is kept.
MAX_OUTPUT_CHARS: Final = 64 * 1024
_CONTROL: Final = re.compile(rf"{ESCAPE_SEQUENCE}|\r")


@contextlib.asynccontextmanager
async def typist(machines: Simulated) -> AsyncGenerator[Callable[[str], Awaitable[Completed]]]:
    """Start the page's shell, and yield a function that runs one command in it."""
    screen = _Screen()
    terminal = Terminal(screen)

    async def until_prompt() -> str:
        while not terminal.is_at_prompt:
            screen.is_prompted.clear()
            await screen.is_prompted.wait()
        return _CONTROL.sub("", screen.text.removesuffix(terminal.prompt or ""))

    async def enter(command: str) -> str:
        """Return what the terminal shows between the echo of the command and the next prompt."""
        screen.text = ""
        for line in command.split("\n"):
            terminal.enter(line)
        lines = (await until_prompt()).split("\n")
        return "\n".join(lines[command.count("\n") + 1 :]).removesuffix("\n")

    async def run(command: str) -> Completed:
        output = await enter(command)
        # Background jobs may print, too.
        statuses = re.findall(r"status=(\d+)", await enter("echo status=$?"))
        return Completed(int(statuses[-1]) if statuses else 1, output, "")

    shells = asyncio.create_task(run_shells(machines, terminal, _edit, lambda: None), name="typist")
    try:
        await until_prompt()
        yield run
    finally:
        shells.cancel()
        await asyncio.wait([shells])


class _Screen(Display):
    """Keeps the end of a terminal's text."""

    def __init__(self) -> None:
        self.text = ""
        self.is_prompted = asyncio.Event()

    def prompted(self) -> None:
        self.is_prompted.set()

    def print(self, text: str) -> None:
        self.text = (self.text + text)[-MAX_OUTPUT_CHARS:]


async def _edit(program: str, name: str, data: bytes | None) -> bytes | None:
    raise UsageError(f"{program} needs a person to edit {name}")
