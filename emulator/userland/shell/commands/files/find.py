"""find."""

from __future__ import annotations

import asyncio
import posixpath
import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.files import normalize
from podwire.emulator.userland.shell.language.patterns import matches
from podwire.emulator.userland.shell.mode_changes import changed
from podwire.emulator.userland.shell.options import not_emulated
from podwire.emulator.userland.shell.regex import compile_posix
from podwire.emulator.userland.shell.run import run_command
from podwire.emulator.userland.shell.users import numbers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_WITH_VALUE: Final = (
    "-name", "-iname", "-path", "-wholename", "-type", "-size", "-newer", "-mtime", "-mmin",
    "-maxdepth", "-mindepth", "-user", "-perm", "-regex",
)  # fmt: skip
_ACTIONS: Final = ("-print", "-print0", "-delete", "-exec", "-ok", "-quit", "-prune")
_VIRTUAL: Final = ("/dev", "/proc", "/sys")
_SIZE = re.compile(r"([-+]?)(\d{1,15})([cwbkMG]?)")
_UNITS: Final = {"c": 1, "w": 2, "b": 512, "": 512, "k": 1024, "M": 1024**2, "G": 1024**3}


class _Test(NamedTuple):
    """A test or action with its words, or ``-a``, ``-o`` and ``!`` with their operands."""

    name: str
    words: tuple[str, ...] = ()
    operands: tuple[_Test, ...] = ()


class _QuitError(Exception):
    """``-quit``."""


class _Finder:
    def __init__(self, ctx: ShellContext, words: Sequence[str]) -> None:
        self._ctx = ctx
        self._words = list(words)
        self._has_action = False
        self._pruned = False
        # The files for ``-exec … {} +``, by the words of the command.
        self._collected: dict[tuple[str, ...], list[str]] = {}
        self.least, self.most = 0, 10**6  # -mindepth and -maxdepth
        self.status = 0
        self._test = self._alternatives(0) if self._words else _Test("-true")
        if self._words:
            raise UsageError(f"unexpected '{self._words[0]}'")

    def _alternatives(self, depth: int) -> _Test:
        if depth > 30:
            raise UsageError("expressions are nested more than 30 levels deep")
        test = self._conjunction(depth)
        while self._words[:1] in (["-o"], ["-or"]):
            del self._words[0]
            test = _Test("-o", (), (test, self._conjunction(depth)))
        return test

    def _conjunction(self, depth: int) -> _Test:
        test = self._one(depth)
        while self._words and self._words[0] not in ("-o", "-or", ")"):
            if self._words[0] in ("-a", "-and"):
                del self._words[0]
            test = _Test("-a", (), (test, self._one(depth)))
        return test

    def _one(self, depth: int) -> _Test:
        if not self._words:
            raise UsageError("expected an expression")
        name = self._words.pop(0)
        if name in ("!", "-not"):
            return _Test("!", (), (self._one(depth),))
        if name == "(":
            test = self._alternatives(depth + 1)
            if self._words[:1] != [")"]:
                raise UsageError("missing ')'")
            del self._words[0]
            return test
        if name in _WITH_VALUE:
            if not self._words:
                raise UsageError(f"{name} requires an argument")
            value = self._words.pop(0)
            if name in ("-maxdepth", "-mindepth"):
                number = whole_number(value)
                if number is None:
                    raise UsageError(f"invalid number '{value}'")
                if name == "-maxdepth":
                    self.most = number
                else:
                    self.least = number
                return _Test("-true")
            return _Test(name, (value,))
        if name == "-ok":
            raise not_emulated(name)
        if name == "-exec":
            self._has_action = True
            end = next((at for at, word in enumerate(self._words) if word in (";", "+")), None)
            if end is None:
                raise UsageError("-exec requires an argument, and ';' at its end")
            words = tuple(self._words[: end + 1])
            del self._words[: end + 1]
            return _Test("-exec", words)
        if name not in (*_ACTIONS, "-empty", "-true", "-false", "-depth", "-xdev", "-follow"):
            raise UsageError(f"unrecognized: {name}")
        self._has_action = self._has_action or name in ("-print", "-print0", "-delete", "-quit")
        return _Test(name)

    async def find(self, start: str) -> None:
        """Apply the expression to a file and all below it."""
        ctx = self._ctx
        if not ctx.files.exists(ctx.path(start)):
            ctx.err(f"find: {start}: No such file or directory\n")
            self.status = 1
            return
        # A directory that is deleted must be empty, so that what is in it comes first.
        is_deep = _has(self._test, "-delete") or _has(self._test, "-depth")
        for path, depth in self._walk(start, 0, is_deep=is_deep):
            self._pruned = False
            if depth >= self.least and await self._holds(self._test, path) and not self._has_action:
                ctx.out(f"{path}\n")
            await ctx.stdout.drain()
            await asyncio.sleep(0)

    def _walk(self, path: str, depth: int, *, is_deep: bool) -> Iterator[tuple[str, int]]:
        files = self._ctx.files
        if not is_deep:
            yield path, depth
        place = normalize(self._ctx.path(path))
        is_pruned = self._pruned or (
            depth and _has(self._test, "-xdev") and (place in _VIRTUAL or files.is_mount(place))
        )
        if depth < self.most and not is_pruned and files.is_dir(place):
            try:
                names = files.listdir(self._ctx.path(path))
            except PermissionError:
                self._ctx.err(f"find: {path}: Permission denied\n")
                self.status, names = 1, []
            for name in names:
                yield from self._walk(posixpath.join(path, name), depth + 1, is_deep=is_deep)
        if is_deep:
            yield path, depth

    async def finish(self) -> None:
        """Run the commands that take all files together."""
        for words, paths in self._collected.items():
            at = words.index("{}") if "{}" in words else len(words)
            if await run_command(self._ctx, [*words[:at], *paths, *words[at + 1 :]]):
                self.status = 1

    async def _holds(self, test: _Test, path: str) -> bool:
        match test.name:
            case "-a":
                first, second = test.operands
                return await self._holds(first, path) and await self._holds(second, path)
            case "-o":
                first, second = test.operands
                return await self._holds(first, path) or await self._holds(second, path)
            case "!":
                return not await self._holds(test.operands[0], path)
            case "-exec":
                *words, end = test.words
                if end == "+":
                    self._collected.setdefault(tuple(words), []).append(path)
                    return True
                return await run_command(self._ctx, [w.replace("{}", path) for w in words]) == 0
            case "-print" | "-print0":
                self._ctx.out(path + ("\0" if test.name == "-print0" else "\n"))
            case "-quit":
                raise _QuitError
            case "-prune":
                self._pruned = True
            case "-delete":
                return self._delete(path)
            case "-true" | "-depth" | "-xdev" | "-follow":
                pass
            case _:
                return self._is(test, path)
        return True

    def _delete(self, path: str) -> bool:
        files, found = self._ctx.files, self._ctx.path(path)
        try:
            (files.remove_dir if files.is_dir(found) else files.remove)(found)
        except OSError as error:
            self._ctx.err(f"find: {path}: {os_error_text(error)}\n")
            self.status = 1
            return False
        return True

    def _is(self, test: _Test, path: str) -> bool:
        """A test of a file's properties."""
        files, found = self._ctx.files, self._ctx.path(path)
        value = test.words[0] if test.words else ""
        name = posixpath.basename(path.rstrip("/")) or "/"
        match test.name:
            case "-name":
                return matches(value, name)
            case "-iname":
                return matches(value.lower(), name.lower())
            case "-path" | "-wholename":
                return matches(value, path)
            case "-regex":
                # In the syntax of Emacs, these operators need a backslash; + and ? do not.
                text = re.sub(
                    r"\\([()|])|([()|{])|(\\.)", lambda m: m[1] or m[3] or f"\\{m[2]}", value
                )
                return compile_posix(text, extended=True).fullmatch(path) is not None
            case "-type":
                return ("d" if files.is_dir(found) else "f") in value
            case "-empty":
                if files.is_dir(found):
                    return not files.listdir(found)
                return files.size(found) == 0
            case "-newer":
                return files.mtime(found) > files.mtime(self._ctx.path(value))
            case "-size":
                size = _SIZE.fullmatch(value)
                if size is None:
                    raise UsageError(f"invalid size '{value}'")
                unit = _UNITS[size[3]]
                blocks = 0 if files.is_dir(found) else -(-files.size(found) // unit)
                return _is_about(blocks, size[1], int(size[2]))
            case "-mtime" | "-mmin":
                age = _SIZE.fullmatch(value)
                if age is None:
                    raise UsageError(f"invalid number '{value}'")
                seconds = self._ctx.clock.time() - files.mtime(found)
                return _is_about(
                    int(seconds // (86400 if test.name == "-mtime" else 60)), age[1], int(age[2])
                )
        if test.name == "-user":
            uid = int(value) if value.isdecimal() else numbers(self._ctx, "/etc/passwd").get(value)
            if uid is None:
                raise UsageError(f"unknown user {value}")
            return files.owner_of(found)[0] == uid
        return test.name == "-perm" and _has_mode(files.mode_of(found), value)


def _has_mode(mode: int, text: str) -> bool:
    """Evaluate ``-perm``: exactly these bits, with ``-`` all of them, with ``/`` any."""
    kind = text[:1] if text.startswith(("-", "/")) else ""
    bits = changed(0, text.removeprefix(kind), is_dir=False)
    if bits is None:
        raise UsageError(f"invalid mode '{text}'")
    if kind == "/":
        return bool(mode & bits) or not bits
    return mode & bits == bits if kind else mode == bits


def _is_about(number: int, sign: str, wanted: int) -> bool:
    if sign:
        return number > wanted if sign == "+" else number < wanted
    return number == wanted


def _has(test: _Test, name: str) -> bool:
    return test.name == name or any(_has(operand, name) for operand in test.operands)


async def find(ctx: ShellContext, argv: list[str]) -> int:
    """Print the files below directories that fit an expression, or run commands with them."""
    words = list(argv[1:])
    starts: list[str] = []
    while words and words[0][:1] != "-" and words[0] not in ("!", "("):
        starts.append(words.pop(0))
    finder = _Finder(ctx, words)
    try:
        for start in starts or ["."]:
            await finder.find(start)
    except _QuitError:
        pass
    await finder.finish()
    return finder.status


COMMAND: Final = Command(find, usage="find [PATH]... [EXPRESSION]", interruptible=True)
