"""The builtins that set variables: ``read`` from the input, ``getopts`` from the arguments."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import MAX_EXPANSION_BYTES, whole_number
from podwire.emulator.userland.shell.language.tokens import BLANKS
from podwire.emulator.userland.shell.options import OptionError, Syntax

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.shell.language.interpreter import Interpreter

_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_READ: Final = Syntax("r s p= t= n=", missing="a d e i N u", in_order=True)


async def read(shell: Interpreter, words: list[str]) -> int:
    """Read a line and split it into variables."""
    ctx = shell.ctx
    try:
        args = _READ.parse(words)
        seconds, count = args.seconds("t", 0) if "t" in args else None, args.number("n", 0)
    except OptionError as error:
        ctx.complain(f"read: {error}")
        return 2
    prompt, is_raw = args.value("p", ""), "r" in args
    if "s" in args and (ctx.tty or ctx.send_prompt is not None):
        raise UsageError("read: -s is not emulated on a terminal")
    if prompt:
        ctx.err(prompt)
        await ctx.stderr.drain()
    try:
        async with asyncio.timeout(seconds):
            line, is_whole = await _read_line(shell, is_raw=is_raw, count=count)
    except TimeoutError:
        return 1
    names = args.operands or ["REPLY"]
    for name, value in zip(names, _split_line(line, names, ctx.env), strict=True):
        if not _NAME.fullmatch(name):
            raise UsageError(f"read: {name}: bad variable name")
        shell.state.assign(ctx.env, name, value)
    return int(not is_whole)


async def _read_line(
    shell: Interpreter, *, is_raw: bool, count: int
) -> tuple[list[tuple[str, bool]], bool]:
    """Characters with whether they were escaped, and False if the input reached EOF first."""
    ctx = shell.ctx
    found: list[tuple[str, bool]] = []
    stdin = ctx.stdin
    while stdin is not None:
        if ctx.send_prompt is not None:
            await ctx.send_prompt("")
        if count:
            data = await stdin.read(1)
        else:
            data = await _until_newline(stdin)
        text = data.decode("utf-8", "surrogateescape")
        if is_raw:
            found += [(char, False) for char in text]
        else:
            found += [(each[-1], len(each) == 2) for each in re.findall(r"\\.|.", text, re.DOTALL)]
        if found and found[-1] == ("\n", False):
            return found[:-1], True
        if found and found[-1] == ("\n", True):
            found.pop()
            continue
        if not data:
            break
        if count and len(found) >= count:
            return found, True
        if len(found) > MAX_EXPANSION_BYTES:
            raise UsageError(f"read: a line of more than {MAX_EXPANSION_BYTES} bytes")
        if not count and not data.endswith(b"\n"):
            break
    return found, False


async def _until_newline(stdin: asyncio.StreamReader) -> bytes:
    data = b""
    while len(data) <= MAX_EXPANSION_BYTES:
        try:
            return data + await stdin.readuntil()
        except asyncio.IncompleteReadError as error:
            return data + error.partial
        except asyncio.LimitOverrunError as error:
            data += await stdin.readexactly(error.consumed)
    return data


def _split_line(
    line: Sequence[tuple[str, bool]], names: Sequence[str], env: dict[str, str]
) -> list[str]:
    """The value for each name; the last gets the rest of the line."""
    separators = env.get("IFS", BLANKS)
    blanks = "".join(char for char in separators if char in BLANKS)
    at, end = 0, len(line)
    while at < end and line[at][0] in blanks and not line[at][1]:
        at += 1
    while end > at and line[end - 1][0] in blanks and not line[end - 1][1]:
        end -= 1
    values: list[str] = []
    for _ in names[1:]:
        start = at
        while at < end and (line[at][1] or line[at][0] not in separators):
            at += 1
        values.append("".join([char for char, _ in line[start:at]]))
        is_separated = False
        while at < end and not line[at][1] and line[at][0] in separators:
            if line[at][0] not in blanks:
                if is_separated:
                    break
                is_separated = True
            at += 1
    last = "".join([char for char, _ in line[at:end]])
    # One separator at the end belongs to the last field, unless it has others.
    if last[-1:] and last[-1] in separators and not any(char in separators for char in last[:-1]):
        last = last[:-1]
    return [*values, last]


async def getopts(shell: Interpreter, words: list[str]) -> int:
    """Take the next option of the arguments."""
    ctx, state = shell.ctx, shell.state
    if len(words) < 3:
        raise UsageError("getopts: usage: getopts OPTIONS NAME [ARGUMENT]...")
    letters, name = words[1], words[2]
    arguments = words[3:] or state.arguments[1:]
    index = whole_number(ctx.env.get("OPTIND", "1")) or 1
    if state.option_index != index:
        state.option_index, state.option_at = index, 1
    word = arguments[index - 1] if index <= len(arguments) else ""
    if len(word) < 2 or word[0] != "-" or word == "--":
        state.assign(ctx.env, name, "?")
        ctx.env["OPTIND"] = str(index + (word == "--"))
        return 1
    letter = word[state.option_at]
    state.option_at += 1
    ctx.env.pop("OPTARG", None)
    if state.option_at >= len(word):
        index, state.option_at = index + 1, 1
    known = letter != ":" and letter in letters
    if known and letters[letters.index(letter) + 1 :].startswith(":"):
        if state.option_at > 1:
            ctx.env["OPTARG"] = word[state.option_at :]
            index, state.option_at = index + 1, 1
        elif index <= len(arguments):
            ctx.env["OPTARG"] = arguments[index - 1]
            index += 1
        else:
            known = False
            if letters.startswith(":"):
                ctx.env["OPTARG"] = letter
                state.assign(ctx.env, name, ":")
            else:
                ctx.err(f"{ctx.script or 'sh'}: option requires an argument -- {letter}\n")
                state.assign(ctx.env, name, "?")
            letter = ""
    elif not known:
        if letters.startswith(":"):
            ctx.env["OPTARG"] = letter
        else:
            ctx.err(f"{ctx.script or 'sh'}: illegal option -- {letter}\n")
        letter = "?"
    if letter:
        state.assign(ctx.env, name, letter)
    ctx.env["OPTIND"] = str(index)
    state.option_index = index
    return 0
