"""Injects and heals faults by running the ``podwire`` command that the page shows."""

from __future__ import annotations

import asyncio
import contextlib
from subprocess import DEVNULL, PIPE
from typing import Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.installation import python_command
from podwire.map.ui.commands import action_arguments, command_line

# 'podwire heal' waits until the machines are ready again.
TIMEOUT_S: Final = 300.0
USAGE_EXIT_CODE: Final = 2


async def act(cluster: str, body: bytes) -> dict[str, str]:
    """Run an action; return its command and output, or raise the command's error."""
    arguments = action_arguments(body, cluster)
    command = command_line(arguments)
    process = await asyncio.create_subprocess_exec(
        *python_command("-m", "podwire", *arguments), stdin=DEVNULL, stdout=PIPE, stderr=PIPE
    )
    try:
        async with asyncio.timeout(TIMEOUT_S):
            output, errors = await process.communicate()
    except TimeoutError:
        raise PodwireError(f"'{command}' did not finish within {TIMEOUT_S:.0f} s") from None
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
            await process.wait()
    texts = (each.decode(errors="replace") for each in (output, errors))
    return result_of(arguments, process.returncode or 0, *texts)


def result_of(arguments: list[str], exit_code: int, output: str, errors: str) -> dict[str, str]:
    """Return the response to an action whose command has exited, or raise the command's error."""
    command = command_line(arguments)
    if exit_code:
        text = errors.strip().removeprefix("podwire: ")
        kind = UsageError if exit_code == USAGE_EXIT_CODE else PodwireError
        raise kind(text or f"'{command}' exited with code {exit_code}")
    return {"command": command, "text": (errors + output).strip()}
