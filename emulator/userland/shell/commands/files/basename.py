"""basename and dirname."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax

_SYNTAXES: Final = {
    "basename": Syntax("a|multiple s|suffix=", missing="z zero", least=1, in_order=True),
    "dirname": Syntax(missing="z zero", least=1),
}


async def basename(ctx: ShellContext, argv: list[str]) -> int:
    """Print the last part of a path, without a suffix, or what is before it."""
    args = _SYNTAXES[argv[0]].parse(argv)
    words = args.operands
    if argv[0] == "dirname":
        ctx.out("".join(f"{_parent(word)}\n" for word in words))
        return 0
    suffix = args.value("s", "")
    if not args.options and len(words) > 1:
        if len(words) > 2:
            raise OptionError(f"extra operand '{words[2]}'")
        suffix = words.pop()
    for word in words:
        name = word.rstrip("/").rpartition("/")[2] or word[:1]
        ctx.out((name.removesuffix(suffix) or name) + "\n")
    return 0


def _parent(path: str) -> str:
    before, slash, _ = path.rstrip("/").rpartition("/")
    return before.rstrip("/") or ("/" if slash or path.startswith("/") else ".")


COMMAND: Final = Command(basename, usage="basename PATH [SUFFIX]")
