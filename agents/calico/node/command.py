"""The command ``calicoctl`` on a node; ``podwire calicoctl`` is the same from outside."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.settings import bird_ctl
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, os_error_text

if TYPE_CHECKING:
    import random
    from pathlib import Path

    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.userland.shell.context import ShellContext

# A manifest on standard input; the API server takes 3 MiB.
MAX_INPUT_BYTES: Final = 3 * 1024 * 1024


def calicoctl_command(
    datastore: Datastore,
    clock: Clock,
    rng: random.Random,
    control_socket: Path,
    families: tuple[int, ...] = (4,),
) -> Command:
    """The command of the node with this control socket on the host."""

    async def run(ctx: ShellContext, argv: list[str]) -> int:
        # Imported lazily: every import costs memory in each node.
        from podwire.agents.calico.ctl.bird_socket import query_bird
        from podwire.agents.calico.ctl.commands import Console
        from podwire.agents.calico.ctl.main import Environment, run_calicoctl

        given = await _read_input(ctx) if "-" in argv else ""

        def read(name: str) -> str:
            if name == "-":
                return given
            try:
                return ctx.files.read(ctx.path(name)).decode("utf-8", "replace")
            except OSError as error:
                raise UsageError(f"{name}: {os_error_text(error)}") from None

        def write(name: str, text: str) -> None:
            try:
                ctx.files.write(ctx.path(name), text.encode())
            except OSError as error:
                raise UsageError(f"{name}: {os_error_text(error)}") from None

        bird, bird6 = (
            functools.partial(query_bird, str(bird_ctl(control_socket, version)))
            for version in (4, 6)
        )

        console = Console(ctx.out, ctx.err, read, write)
        return await run_calicoctl(
            argv[1:],
            Environment(
                datastore, clock, rng, console, bird, bird6 if 6 in families else None, families
            ),
        )

    return Command(run, usage="Usage: calicoctl COMMAND [ARGS]", interruptible=True)


async def _read_input(ctx: ShellContext) -> str:
    data = bytearray()
    while part := await ctx.read():
        data += part
        if len(data) > MAX_INPUT_BYTES:
            raise UsageError(f"standard input: more than {MAX_INPUT_BYTES >> 20} MiB")
    return data.decode("utf-8", "replace")
