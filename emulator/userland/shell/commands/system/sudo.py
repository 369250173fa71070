"""sudo, su and nohup: run the command in their arguments."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.permission_checks import are_permissions_checked
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated
from podwire.emulator.userland.shell.run import run_command

# sudo never prompts (-n) and always keeps the environment (-E).
_SUDO: Final = Syntax(
    "i|login s|shell u|user= H|set-home",
    inert="A|askpass E|preserve-env K k n|non-interactive p|prompt= S|stdin v|validate",
    missing="b C D e g h l R r T t U",
    in_order=True,
)
_SU: Final = Syntax("l|login c|command=", inert="m|p|preserve-environment", missing="G g s w shell")
_NOHUP: Final = Syntax(in_order=True, status=125)


async def sudo(ctx: ShellContext, argv: list[str]) -> int:
    """Run the command after the options, or with -i or -s a shell, as root."""
    if argv[0] == "nohup":
        return await run_command(ctx, _NOHUP.parse(argv).operands)
    args = _SUDO.parse(argv)
    if args.value("u", "root") not in ("root", "#0"):
        raise not_emulated("a user other than root")
    _check_root(ctx)
    ctx = ctx.subshell()
    ctx.env["USER"] = "root"
    if "H" in args:
        ctx.env["HOME"] = "/root"
    if "i" in args:
        _log_in(ctx)
    return await run_command(ctx, args.operands or (["sh"] if args.flags & {"i", "s"} else []))


async def su(ctx: ShellContext, argv: list[str]) -> int:
    """Open a shell as root, or run the command after -c."""
    args = _SU.parse(argv)
    if [word for word in args.operands if word != "-"] not in ([], ["root"]):
        raise not_emulated("a user other than root")
    _check_root(ctx)
    ctx = ctx.subshell()
    ctx.env["USER"] = "root"
    if "l" in args or "-" in args.operands:
        _log_in(ctx)
    return await run_command(ctx, ["sh", "-c", args.value("c", "")] if "c" in args else ["sh"])


def _check_root(ctx: ShellContext) -> None:
    """Reject a container's unprivileged user, who has no password for root."""
    if ctx.uid and are_permissions_checked():
        raise OptionError(f"user {ctx.uid} may not become root; set runAsUser: 0 in the pod")


def _log_in(ctx: ShellContext) -> None:
    """Begin where a login of root does."""
    ctx.env["HOME"] = "/root"
    if ctx.files.is_dir("/root"):
        ctx.cwd = "/root"


COMMAND: Final = Command(sudo, usage="sudo [-i|-s] COMMAND [ARGUMENT]...")
