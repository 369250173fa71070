"""Runs a machine's ``/etc/rc.local`` at the end of its boot."""

from __future__ import annotations

import asyncio
import dataclasses
import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Buffer, Pipe
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.userland.shell.context import ShellContext

BOOT_SCRIPT: Final = "/etc/rc.local"
# The script's output during the last boot.
BOOT_LOG: Final = "/var/log/rc.local.log"
# A script that takes longer continues while the machine is ready.  This is well below the time
# for which ``podwire heal`` and ``podwire start`` wait.
MAX_DELAY_S: Final = 30.0


class BootScript:
    """Delays a machine's readiness until its daemons are ready and the script has run.

    The script runs last because it may change what the daemons create, such as a tunnel device.
    """

    def __init__(self, env: RoleEnv, shell: Callable[..., ShellContext]) -> None:
        """``shell(stdin=, stdout=, stderr=)`` returns the context of the machine's root shell."""
        self._env = env
        self._shell = shell
        self._daemons_are_ready = asyncio.Event()
        self._info = ""
        # The environment for the machine's daemons.
        self.env = dataclasses.replace(env, on_ready=self._on_daemons_ready)

    def _on_daemons_ready(self, info: str) -> None:
        self._info = info
        self._daemons_are_ready.set()

    async def run(self) -> None:
        """Wait for the daemons, run the script, and report that the machine is ready."""
        await self._daemons_are_ready.wait()
        script = asyncio.create_task(self._run_script(), name="node.rc-local")
        try:
            if not (await asyncio.wait([script], timeout=MAX_DELAY_S))[0]:
                self._env.log.warning("%s is still running after %g s", BOOT_SCRIPT, MAX_DELAY_S)
            self._env.on_ready(self._info)
            await script
        finally:
            script.cancel()

    async def _run_script(self) -> None:
        stdin, output = Pipe(), Buffer()
        stdin.close_write()
        context = self._shell(stdin=stdin.reader, stdout=output, stderr=output)
        line = f"mkdir -p {posixpath.dirname(BOOT_LOG)}; sh {BOOT_SCRIPT} >{BOOT_LOG} 2>&1"
        if status := await run_command(context, ["sh", "-c", line]):
            detail = output.text.strip() or f"its output is in {BOOT_LOG}"
            self._env.log.warning("%s exited with status %d: %s", BOOT_SCRIPT, status, detail)
