"""tee."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("a|append", missing="i|ignore-interrupts p output-error")


async def tee(ctx: ShellContext, argv: list[str]) -> int:
    """Copy standard input to each file and to standard output."""
    args = _SYNTAX.parse(argv)
    devices = {"/dev/stdout": ctx.stdout, "/dev/stderr": ctx.stderr}
    streams = [ctx.stdout, *(devices[name] for name in args.operands if name in devices)]
    names = [name for name in args.operands if name not in devices]
    wanted = len(names)

    def write(data: bytes, *, append: bool) -> None:
        """Write to all files; one that fails is reported and gets no more."""
        for name in tuple(names):
            try:
                ctx.files.write(ctx.path(name), data, append=append)
            except OSError as error:
                ctx.err(f"tee: {name}: {os_error_text(error)}\n")
                names.remove(name)

    write(b"", append="a" in args)
    async for data in read_input(ctx, (), "tee"):
        for stream in streams:
            stream.write(data)
            await stream.drain()
        write(data, append=True)
    return int(len(names) < wanted)


COMMAND: Final = Command(tee, usage="tee [-a] [FILE]...", interruptible=True)
