"""sudo, su and nohup: run the command in their arguments."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.run import run_command

# Options whose value is the next word: sudo -u root.
_WITH_VALUE: Final = ("-C", "-D", "-g", "-h", "-p", "-R", "-r", "-T", "-t", "-U", "-u")
_SHELLS: Final = ("-i", "--login", "-s", "--shell")


async def sudo(ctx: ShellContext, argv: list[str]) -> int:
    """Run the command after the options, or with -i or -s a shell, as root."""
    words = list(argv[1:])
    shell = ""
    while words and words[0].startswith("-"):
        option = words.pop(0)
        if option in _WITH_VALUE:
            del words[:1]
        elif option in _SHELLS:
            shell = option
    if argv[0] == "nohup":
        return await run_command(ctx, words) if words else 0
    ctx = ctx.subshell()
    ctx.env["USER"] = "root"
    if shell in ("-i", "--login"):
        _log_in(ctx)
    if shell and not words:
        words = ["sh"]
    return await run_command(ctx, words) if words else 0


async def su(ctx: ShellContext, argv: list[str]) -> int:
    """Open a shell as root, or run the command after -c."""
    words = [word for word in argv[1:] if word not in ("-", "-l", "--login", "root")]
    ctx = ctx.subshell()
    ctx.env["USER"] = "root"
    if {"-", "-l", "--login"} & {*argv[1:]}:
        _log_in(ctx)
    return await run_command(ctx, ["sh", *words])


def _log_in(ctx: ShellContext) -> None:
    """Begin where a login of root does."""
    ctx.env["HOME"] = "/root"
    if ctx.files.is_dir("/root"):
        ctx.cwd = "/root"


COMMAND: Final = Command(sudo, usage="sudo [-i|-s] COMMAND [ARGUMENT]...")
