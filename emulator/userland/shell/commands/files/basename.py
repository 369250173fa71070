"""basename and dirname."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext


async def basename(ctx: ShellContext, argv: list[str]) -> int:
    """Print the last part of a path, without a suffix, or what is before it."""
    words = [word for word in argv[1:] if word not in ("-a", "--")]
    if not words:
        ctx.err(f"{argv[0]}: missing operand\n")
        return 1
    if argv[0] == "dirname":
        ctx.out("".join(f"{_parent(word)}\n" for word in words))
        return 0
    suffix = "" if "-a" in argv or len(words) < 2 else words.pop()
    for word in words:
        name = word.rstrip("/").rpartition("/")[2] or word[:1]
        ctx.out((name.removesuffix(suffix) or name) + "\n")
    return 0


def _parent(path: str) -> str:
    before, slash, _ = path.rstrip("/").rpartition("/")
    return before.rstrip("/") or ("/" if slash or path.startswith("/") else ".")


COMMAND: Final = Command(basename, usage="basename PATH [SUFFIX]")
