"""env: prints the environment, or runs a command in a changed one."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.run import run_command


async def env(ctx: ShellContext, argv: list[str]) -> int:
    """Print all variables, or run a command with the given ones; - or -i begins with none."""
    words = list(argv[1:])
    ctx = ctx.subshell()
    while words and words[0].startswith("-"):
        option = words.pop(0)
        if option in ("-", "-i", "--ignore-environment"):
            ctx.env.clear()
        elif option == "-u" and words:
            ctx.env.pop(words.pop(0), None)
        elif option != "--":
            ctx.err(f"env: invalid option -- '{option.lstrip('-')}'\n")
            return 125
    while words and "=" in words[0]:
        name, _, value = words.pop(0).partition("=")
        ctx.env[name] = value
    if words:
        return await run_command(ctx, words)
    print_environment(ctx)
    return 0


def print_environment(ctx: ShellContext) -> None:
    """Print each variable on a separate line."""
    ctx.out("".join(f"{name}={value}\n" for name, value in ctx.env.items()))


COMMAND: Final = Command(env, usage="env [-i] [-u NAME]... [NAME=VALUE]... [COMMAND [ARGUMENT]...]")
