"""Reports the arguments and environment variables that an image's program does not use."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import split_flag

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext, Program

EXIT_USAGE: Final = 2


def checked(
    program: Program, flags: str = "", *, script: str = "", rejected: str = "", variables: str = ""
) -> Program:
    """Wrap a program so that it skips no word of its command line.

    ``flags`` are the flags that it implements, in Go's syntax; ``name=`` takes a value.  Those in
    ``rejected`` end the program.  Other words draw a warning, because the manifests of the real
    image must still run; so do the variables that begin with one of ``variables``.  An interpreter
    runs only its ``script``.
    """
    known = flags.split()

    async def run(ctx: ContainerContext) -> int:
        name = posixpath.basename(ctx.argv[0])
        # Some manifests repeat the program's name, as the real entry point is an init process.
        words = list(ctx.argv[2:] if ctx.argv[1:2] == ctx.argv[:1] else ctx.argv[1:])
        if script:
            if name == "python" and words[:1] == ["-u"]:
                del words[0]  # output is never buffered
            if not words or posixpath.basename(words.pop(0)) != script:
                ctx.print_error(f"{name}: anything other than '{name} {script}' is not emulated")
                return EXIT_USAGE
        unused = []
        while words:
            word = words.pop(0)
            flag, value = split_flag(word)
            if flag in rejected.split():
                ctx.print_error(f"{name}: {word.partition('=')[0]} is not emulated")
                return EXIT_USAGE
            if f"{flag}=" not in known:
                unused += [] if flag in known else [word]
            elif value is None and not words:
                ctx.print_error(f"flag needs an argument: {word}")
                return EXIT_USAGE
            elif value is None:
                del words[0]
        unused += [f"${each}" for each in ctx.env if each.startswith(tuple(variables.split()))]
        if unused:
            ctx.print_error(f"Warning: not emulated, and without effect: {' '.join(unused)}")
        return await program(ctx)

    return run
