"""grep, egrep and fgrep."""

from __future__ import annotations

import posixpath
import re
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.language.patterns import matches
from podwire.emulator.userland.shell.regex import translate

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_IMPLIED_FLAGS: Final = {"egrep": "E", "fgrep": "F"}
_LONG: Final = {
    "--ignore-case": "-i", "--invert-match": "-v", "--count": "-c", "--line-number": "-n",
    "--quiet": "-q", "--silent": "-q", "--only-matching": "-o", "--extended-regexp": "-E",
    "--fixed-strings": "-F", "--word-regexp": "-w", "--recursive": "-r", "--no-messages": "-s",
    "--files-with-matches": "-l", "--line-regexp": "-x", "--no-filename": "-h",
    "--with-filename": "-H", "--perl-regexp": "-P",
}  # fmt: skip
_FLAGS: Final = "ivcnqoEFGPwxlLhHsraRy"


class _Options(NamedTuple):
    flags: frozenset[str]
    patterns: list[str]
    names: list[str]
    before: int
    after: int
    most: int | None
    included: list[str]


def _parse(ctx: ShellContext, argv: Sequence[str]) -> _Options:
    flags = set(_IMPLIED_FLAGS.get(argv[0], ""))
    patterns: list[str] = []
    operands: list[str] = []
    included: list[str] = []
    counts: dict[str, int] = {}
    words = list(argv[1:])
    while words:
        word = words.pop(0)
        word = _LONG.get(word, word)
        if word == "--":
            operands += words
            break
        if word.startswith("--include="):
            included.append(word.partition("=")[2])
        elif word.startswith(("--color", "--line-buffered", "--text")):
            continue
        elif len(word) < 2 or word[0] != "-":
            operands.append(word)
        elif re.fullmatch(r"-\d{1,9}", word):
            counts["C"] = int(word[1:])
        else:
            letters = word[1:]
            while letters:
                letter, letters = letters[0], letters[1:]
                if letter in "ABCmef":
                    if not (letters or words):
                        raise UsageError(f"option requires an argument -- '{letter}'")
                    value, letters = letters or words.pop(0), ""
                    if letter == "e":
                        patterns.append(value)
                    elif letter == "f":
                        text = ctx.files.read(ctx.path(value)).decode("utf-8", "replace")
                        patterns += text.splitlines()
                    else:
                        counts[letter] = whole_number(value) or 0
                elif letter in _FLAGS:
                    flags.add(letter)
                else:
                    operands.append(word)
                    break
    if not patterns and operands:
        patterns = operands.pop(0).split("\n")
    around = counts.get("C", 0)
    return _Options(
        frozenset(flags), patterns, operands, counts.get("B", around), counts.get("A", around),
        counts.get("m"), included,
    )  # fmt: skip


async def grep(ctx: ShellContext, argv: list[str]) -> int:
    """Print the lines that match; returns 1 if there are none."""
    options = _parse(ctx, argv)
    flags = options.flags
    if not options.patterns:
        ctx.err(COMMAND.usage)
        return 2
    try:
        wanted = Pattern(
            "|".join(f"(?:{_pattern(each, flags)})" for each in options.patterns),
            re.IGNORECASE if flags & {"i", "y"} else re.NOFLAG,
        )
    except re.error as error:
        ctx.err(f"grep: {error}\n")
        return 2
    is_recursive = bool(flags & {"r", "R"})
    names: Sequence[str] = options.names
    if is_recursive:
        names = [path for name in names or ["."] for path in _files(ctx, name, options.included)]
    shows_names = (len(names) > 1 or is_recursive or "H" in flags) and "h" not in flags
    found, status = False, 0
    for name in names or ["-"]:
        if name != "-" and ctx.files.is_dir(ctx.path(name)):
            ctx.err(f"grep: {name}: Is a directory\n")
            continue
        if name != "-" and "s" in flags and not ctx.files.exists(ctx.path(name)):
            status = 2
            continue
        shown = "(standard input)" if name == "-" else name
        prefix = f"{shown}" if shows_names else ""
        try:
            found |= await _search(ctx, options, wanted, name, prefix)
        except UsageError as error:
            ctx.err(f"grep: {error}\n")
            return 2
        if found and "q" in flags:
            return 0
        status = 2 if ctx.status else status
    return status or int(not found)


def _files(ctx: ShellContext, name: str, included: Sequence[str]) -> Iterator[str]:
    """The files below a directory."""
    if not ctx.files.is_dir(ctx.path(name)):
        base = posixpath.basename(name)
        if not included or any(matches(pattern, base) for pattern in included):
            yield name
        return
    try:
        for each in ctx.files.listdir(ctx.path(name)):
            yield from _files(ctx, f"{name.rstrip('/')}/{each}", included)
    except OSError as error:
        ctx.err(f"grep: {name}: {os_error_text(error)}\n")


async def _search(
    ctx: ShellContext, options: _Options, wanted: Pattern, name: str, prefix: str
) -> bool:
    """Search one file; returns whether a line was selected."""
    flags = options.flags
    lists = bool(flags & {"l", "L", "q"})
    matched = number = last_shown = 0
    earlier: deque[tuple[int, str]] = deque(maxlen=options.before)

    def show(at: int, text: str, mark: str) -> None:
        start = f"{prefix}{mark}" if prefix else ""
        ctx.out(f"{start}{f'{at}{mark}' if 'n' in flags else ''}{text}\n")

    async for line in input_lines(ctx, [name], "grep"):
        number += 1
        match = wanted.search(line)
        if (match is not None) == ("v" in flags):
            if last_shown and number - last_shown <= options.after and matched:
                show(number, line, "-")
            else:
                earlier.append((number, line))
            continue
        matched += 1
        if lists:
            break
        if "c" not in flags:
            first = earlier[0][0] if earlier else number
            if (
                (options.before or options.after)
                and last_shown
                and first > last_end(last_shown, options.after) + 1
            ):
                ctx.out("--\n")
            for at, text in earlier:
                show(at, text, "-")
            earlier.clear()
            if "o" in flags and match is not None:
                for each in wanted.finditer(line):
                    if each[0]:
                        show(number, each[0], ":")
            else:
                show(number, line, ":")
            await ctx.stdout.drain()
        last_shown = number
        if options.most is not None and matched >= options.most:
            break
    if "c" in flags and not lists:
        ctx.out(f"{prefix}{':' if prefix else ''}{matched}\n")
    elif ("l" in flags and matched) or ("L" in flags and not matched):
        ctx.out(f"{'(standard input)' if name == '-' else name}\n")
    return matched > 0


def last_end(last: int, after: int) -> int:
    """The last line that was printed with a match."""
    return last + after


def _pattern(text: str, flags: frozenset[str]) -> str:
    """A fixed string, an extended or a basic expression in Python's syntax."""
    if "F" in flags:
        text = re.escape(text)
    elif "P" not in flags:
        text = translate(text, extended="E" in flags)
    if "x" in flags:
        return rf"^(?:{text})\Z"
    return rf"(?<!\w)(?:{text})(?!\w)" if "w" in flags else text


COMMAND: Final = Command(
    grep,
    usage="Usage: grep [OPTION]... PATTERNS [FILE]...\n",
    interruptible=True,
)
