"""Types commands into the page's terminal as a learner does, for ``podwire learn verify``."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.browser.line_editor import ESCAPE_SEQUENCE
from podwire.emulator.browser.login import run_shells
from podwire.emulator.browser.terminal import Terminal
from podwire.emulator.testing.observed import Completed

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from podwire.emulator.testing.backends.virtual import Simulated

POLL_S: Final = 0.05
# Of one command's output, the end is kept.
MAX_OUTPUT_CHARS: Final = 64 * 1024
# Wide enough that the echo of a line does not wrap.
COLUMNS: Final = 100_000
_CONTROL: Final = re.compile(rf"{ESCAPE_SEQUENCE}|\r")


@contextlib.asynccontextmanager
async def typist(machines: Simulated) -> AsyncGenerator[Callable[[str], Awaitable[Completed]]]:
    """Start the page's shell, and yield a function that runs one command in it."""
    terminal = Terminal()
    terminal.resize(COLUMNS)

    async def enter(command: str) -> str:
        """Return what the terminal shows between the echo of the command and the next prompt."""
        terminal.type(command.replace("\n", "\r") + "\r")
        lines = (await _until_prompt(terminal)).split("\n")
        return "\n".join(lines[command.count("\n") + 1 : -1])

    async def run(command: str) -> Completed:
        output = await enter(command)
        # Background jobs may print, too.
        statuses = re.findall(r"status=(\d+)", await enter("echo status=$?"))
        return Completed(int(statuses[-1]) if statuses else 1, output, "")

    shells = asyncio.create_task(run_shells(machines, terminal, _edit, lambda: None), name="typist")
    try:
        await _until_prompt(terminal)
        yield run
    finally:
        shells.cancel()
        await asyncio.wait([shells])


async def _until_prompt(terminal: Terminal) -> str:
    output = ""
    while True:
        await asyncio.sleep(POLL_S)
        output = (output + terminal.take_output())[-MAX_OUTPUT_CHARS:]
        if terminal.is_at_prompt:
            return _CONTROL.sub("", output)


async def _edit(program: str, name: str, data: bytes | None) -> bytes | None:
    raise UsageError(f"{program} needs a person to edit {name}")
