"""grep, egrep and fgrep."""

from __future__ import annotations

import posixpath
import re
from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
)
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.language.patterns import matches
from podwire.emulator.userland.shell.options import Syntax, no_effect
from podwire.emulator.userland.shell.regex import translate

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_IMPLIED_FLAGS: Final = {"egrep": "E", "fgrep": "F"}
# Files are always read as text (-a), and output is never buffered.
_SYNTAX: Final = Syntax(
    "i|y|ignore-case v|invert-match c|count n|line-number q|quiet|silent "
    "o|only-matching E|extended-regexp F|fixed-strings G|basic-regexp P|perl-regexp "
    "w|word-regexp x|line-regexp l|files-with-matches L|files-without-match "
    "h|no-filename H|with-filename s|no-messages r|recursive R|dereference-recursive "
    "a|text A|after-context= B|before-context= C|context= m|max-count= e|regexp= "
    "f|file= include= color|colour=? line-buffered",
    missing="b D d I T U V Z z binary binary-files byte-offset devices directories exclude "
    "exclude-dir exclude-from group-separator initial-tab label no-group-separator "
    "no-ignore-case null null-data",
    status=2,
    digits="C",
)


class _Options(NamedTuple):
    flags: frozenset[str]
    patterns: list[str]
    names: list[str]
    before: int
    after: int
    most: int | None  # -m; None is no limit
    included: list[str]  # the globs of --include


def _parse(ctx: ShellContext, argv: Sequence[str]) -> _Options:
    args = _SYNTAX.parse(argv)
    if args.value("color") in ("always", "yes", "force"):
        ctx.err(no_effect(argv[0], "--color=always"))
    patterns, operands = args.values("e"), args.operands
    for name in args.values("f"):
        patterns += ctx.files.read(ctx.path(name)).decode("utf-8", "replace").splitlines()
    if not patterns and operands:
        patterns = operands.pop(0).split("\n")
    around = args.number("C", 0)
    return _Options(
        frozenset((*args.flags, *_IMPLIED_FLAGS.get(argv[0], ""))),
        patterns,
        operands,
        args.number("B", around),
        args.number("A", around),
        args.number("m", 0) if "m" in args else None,
        args.values("include"),
    )


async def grep(ctx: ShellContext, argv: list[str]) -> int:
    """Print the lines that match; returns 1 if there are none."""
    options = _parse(ctx, argv)
    flags = options.flags
    if not options.patterns:
        ctx.err(COMMAND.usage)
        return 2
    if options.most == 0:
        return 1
    try:
        wanted = Pattern(
            "|".join(f"(?:{_pattern(each, flags)})" for each in options.patterns),
            re.IGNORECASE if "i" in flags else re.NOFLAG,
        )
    except re.error as error:
        ctx.err(f"grep: {error}\n")
        return 2
    is_recursive = bool(flags & {"r", "R"})
    names = options.names or ["." if is_recursive else "-"]
    if is_recursive:
        names = [path for name in names for path in _files(ctx, name, options.included)]
    shows_names = (len(names) > 1 or is_recursive or "H" in flags) and "h" not in flags
    found, status = False, 0
    for name in names:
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
        if name == "-" or not included or any(matches(pattern, base) for pattern in included):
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
    out = BatchedOutput(ctx.stdout)

    def show(at: int, text: str, mark: str) -> None:
        start = f"{prefix}{mark}" if prefix else ""
        out.write(f"{start}{f'{at}{mark}' if 'n' in flags else ''}{text}\n")

    async for line in input_lines(ctx, [name], "grep", out):
        number += 1
        if matched == options.most:
            # Only the context after the last match is left.
            show(number, line, "-")
            if number - last_shown >= options.after:
                break
            continue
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
                and first > last_shown + options.after + 1
            ):
                out.write("--\n")
            for at, text in earlier:
                show(at, text, "-")
            earlier.clear()
            if "o" in flags and match is not None:
                for each in wanted.finditer(line):
                    if each[0]:
                        show(number, each[0], ":")
            else:
                show(number, line, ":")
            await out.step()
            last_shown = number
        if matched == options.most and ("c" in flags or not options.after):
            break
    if "c" in flags and not lists:
        out.write(f"{prefix}{':' if prefix else ''}{matched}\n")
    elif ("l" in flags and matched) or ("L" in flags and not matched):
        out.write(f"{'(standard input)' if name == '-' else name}\n")
    return matched > 0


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
