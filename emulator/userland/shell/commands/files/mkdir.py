"""mkdir."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext


async def mkdir(ctx: ShellContext, argv: list[str]) -> int:
    """Create directories; -p creates missing parents."""
    return for_each_file(ctx, argv, lambda path, flags: _make_dir(ctx, path, parents="p" in flags))


def _make_dir(ctx: ShellContext, path: str, *, parents: bool) -> None:
    if parents:
        parts = path.strip("/").split("/")
        for index in range(1, len(parts)):
            parent = "/" + "/".join(parts[:index])
            if not ctx.files.is_dir(parent):
                ctx.files.make_dir(parent)
        if ctx.files.is_dir(path):
            return
    ctx.files.make_dir(path)


COMMAND: Final = Command(mkdir, usage="mkdir [-p] DIRECTORY...")
