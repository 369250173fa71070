"""fold and shuf."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.input import all_lines, input_lines
from podwire.emulator.userland.shell.options import OptionError, Syntax

# Numbers that ``shuf -i`` draws from.
MAX_NUMBERS: Final = 1_000_000
_SYNTAXES: Final = {
    "fold": Syntax("w|width= s|spaces", inert="b|bytes", digits="w"),
    "shuf": Syntax(
        "i|input-range= n|head-count= e|echo",
        missing="o r z output random-source repeat zero-terminated",
    ),
}


async def fold(ctx: ShellContext, argv: list[str]) -> int:
    """Wrap lines at a width (fold), or shuffle them (shuf)."""
    if argv[0] == "shuf":
        return await _shuf(ctx, argv)
    args = _SYNTAXES[argv[0]].parse(argv)
    options, names = dict(args.options), args.operands
    width = whole_number(options.get("w", "80"))
    if not width:
        ctx.err(f"fold: invalid number of columns: '{options.get('w')}'\n")
        return 1
    out = BatchedOutput(ctx.stdout)
    async for line in input_lines(ctx, names, "fold", out, joins_files=True):
        rest = line
        while len(rest) > width:
            blank = rest.rfind(" ", 0, width) + 1 if "s" in options else 0
            out.write(rest[: blank or width] + "\n")
            rest = rest[blank or width :]
        out.write(rest + "\n")
        await out.step()
    return ctx.status


async def _shuf(ctx: ShellContext, argv: list[str]) -> int:
    args = _SYNTAXES[argv[0]].parse(argv)
    options, names = dict(args.options), args.operands
    ctx.status = 0
    if "e" not in args and len(names) > ("i" not in args):
        raise OptionError(f"extra operand '{names[-1]}'")
    if "i" in options:
        low, _, high = options["i"].partition("-")
        first, last = whole_number(low), whole_number(high)
        if first is None or last is None or not 0 <= last - first < MAX_NUMBERS:
            ctx.err(f"shuf: invalid input range: '{options['i']}'\n")
            return 1
        lines = [str(number) for number in range(first, last + 1)]
    elif "e" in options:
        lines = names
    else:
        lines = await all_lines(ctx, names, "shuf")
    ctx.rng.shuffle(lines)
    count = args.number("n", len(lines))
    ctx.out("".join(f"{line}\n" for line in lines[:count]))
    return ctx.status


COMMAND: Final = Command(fold, usage="fold [-s] [-w WIDTH] [FILE]...", interruptible=True)
