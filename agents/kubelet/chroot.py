"""``chroot /host`` in a pod of ``kubectl debug node/NAME``: the node's files and commands."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.userland.shell.context import ShellContext

# The exit code for chroot's own errors.
FAILED: Final = 125
_SYNTAX: Final = Syntax(
    "", missing="groups userspec skip-chdir", least=1, in_order=True, status=FAILED
)


async def chroot(
    node_shell: Callable[..., ShellContext],
    roots: Sequence[str],
    ctx: ShellContext,
    argv: list[str],
) -> int:
    """Run a command, or a shell, on the node; the container mounts the node's root at ``roots``."""
    directory, *command = _SYNTAX.parse(argv).operands
    failure = f"chroot: cannot change root directory to '{directory}'"
    if not ctx.files.exists(ctx.path(directory)):
        ctx.err(f"{failure}: No such file or directory\n")
        return FAILED
    if ctx.uid:
        ctx.err(f"{failure}: Operation not permitted\n")
        return FAILED
    if ctx.path(directory) not in roots:
        ctx.err(f"{failure}: only the node's root is emulated; use {roots[0]}\n")
        return FAILED
    node = node_shell(stdout=ctx.stdout, stderr=ctx.stderr)
    inner = replace(
        ctx.subshell(), commands=node.commands, files=node.files, style=node.style, cwd="/"
    )
    return await run_command(inner, command or ["sh"])
