"""env: prints the environment, or runs a command in a changed one."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import run_command

_SYNTAX: Final = Syntax(
    "i|ignore-environment u|unset=",
    missing="0 C S v block-signal chdir debug default-signal ignore-signal "
    "list-signal-handling null split-string",
    in_order=True,
    status=125,
)


async def env(ctx: ShellContext, argv: list[str]) -> int:
    """Print all variables, or run a command with the given ones; - or -i begins with none."""
    args = _SYNTAX.parse(argv)
    words = args.operands
    ctx = ctx.subshell()
    if words[:1] == ["-"] or "i" in args:
        words = words[words[:1] == ["-"] :]
        ctx.env.clear()
    for name in args.values("u"):
        ctx.env.pop(name, None)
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
