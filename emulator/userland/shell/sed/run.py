"""Runs sed scripts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.batched_output import BatchedOutput
from podwire.emulator.userland.shell.context import Buffer, os_error_text
from podwire.emulator.userland.shell.input import read_input

if TYPE_CHECKING:
    import re
    from collections.abc import AsyncIterator, Sequence

    from podwire.emulator.base.patterns import Pattern
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.sed.parse import Address, Command, Substitution

# The limit of the two spaces that a script can join lines in.
MAX_SPACE_CHARS: Final = 8 * 1024 * 1024


class _Lines:
    """The lines of the input, with one read ahead, as ``$`` is the last."""

    def __init__(self, lines: AsyncIterator[str], *, reads_ahead: bool) -> None:
        self._lines = lines
        self._reads_ahead = reads_ahead
        self._next: str | None = None
        self._has_next = False
        self.number = 0

    async def take(self) -> str | None:
        """The next line with its end, None after the last."""
        line = self._next if self._has_next else await anext(self._lines, None)
        self._has_next = False
        if line is not None:
            self.number += 1
            if self._reads_ahead:
                await self.is_last()
        return line

    async def is_last(self) -> bool:
        """True if no line follows."""
        if not self._has_next:
            self._next, self._has_next = await anext(self._lines, None), True
        return self._next is None


async def _lines(ctx: ShellContext, names: Sequence[str], out: BatchedOutput) -> AsyncIterator[str]:
    rest = b""
    async for data in read_input(ctx, names, "sed"):
        parts = (rest + data).split(b"\n")
        rest = parts.pop()
        for line in parts:
            yield line.decode("utf-8", "surrogateescape") + "\n"
        await out.drain()
    if rest:
        yield rest.decode("utf-8", "surrogateescape")


class Editor:
    """One run of sed."""

    def __init__(self, ctx: ShellContext, commands: Sequence[Command], *, is_quiet: bool) -> None:
        self._ctx = ctx
        self._commands = commands
        self._is_quiet = is_quiet
        self._out = BatchedOutput(ctx.stdout)
        self._pattern = ""
        self._hold = ""
        self._end = "\n"  # "" if the current line has no newline
        self._after: list[str] = []  # the output of ``a`` and ``r``, for the end of the cycle
        # The line at which each open range began, by the index after its command.
        self._open: dict[int, int] = {}
        self._last: Pattern | None = None  # what an empty regular expression stands for
        self._has_replaced = False
        self._status = -1  # the exit status, once the script has quit
        self._written: dict[str, None] = {}  # the files that ``w`` has truncated
        self._has_last = any(
            address.is_last for command in commands for address in command.addresses
        )
        self._lines = _Lines(_lines(ctx, (), self._out), reads_ahead=False)

    async def edit_input(self, names: Sequence[str]) -> int:
        """Print the edited lines of all files; returns the exit status."""
        self._lines = _Lines(_lines(self._ctx, names, self._out), reads_ahead=self._has_last)
        await self._run()
        missing = 1 if self._ctx.style == "busybox" else 2
        return max(self._status, 0) or (missing if self._ctx.status else 0)

    async def edit_files(self, names: Sequence[str], suffix: str) -> int:
        """Replace the content of each file; with a suffix, the old one stays under that name."""
        status = 0
        for name in names:
            path = self._ctx.path(name)
            try:
                before = self._ctx.files.read(path)
                if suffix:
                    self._ctx.files.write(path + suffix, before)
            except OSError as error:
                self._ctx.err(f"sed: {name}: {os_error_text(error)}\n")
                status = 1
                continue
            buffer = Buffer(limit=MAX_SPACE_CHARS)
            self._out, self._status = BatchedOutput(buffer), -1
            self._open.clear()
            self._lines = _Lines(_lines(self._ctx, [name], self._out), reads_ahead=self._has_last)
            try:
                await self._run()
            except BrokenPipeError:
                raise UsageError(f"{name}: more than {MAX_SPACE_CHARS} bytes") from None
            _replace_file(self._ctx, path, bytes(buffer.data))
            if self._status > 0:
                return self._status
        return status

    async def _run(self) -> None:
        while self._status < 0 and await self._next_line():
            await self._cycle()
            await self._out.step()
        await self._out.drain()

    async def _next_line(self) -> bool:
        line = await self._lines.take()
        if line is None:
            return False
        self._end = "\n" if line.endswith("\n") else ""
        self._pattern = line.removesuffix("\n")
        return True

    def _print(self, text: str, end: str = "\n") -> None:
        self._out.write(text + end)

    def _finish_cycle(self, *, prints: bool = True) -> None:
        if prints and not self._is_quiet:
            self._print(self._pattern, self._end)
        if self._after and not self._end:
            self._print("")
        for text in self._after:
            self._print(text, "")
        self._after.clear()

    async def _cycle(self) -> None:
        """Run all commands on the pattern space."""
        self._has_replaced = False
        at = 0
        while at < len(self._commands):
            command = self._commands[at]
            at += 1
            if await self._selects(at, command) == command.is_negated:
                if command.name == "{":
                    at = command.target
                continue
            await self._out.step()  # a script can jump back for ever
            match command.name:
                case "b":
                    at = command.target
                case "t" | "T":
                    if self._has_replaced == (command.name == "t"):
                        at = command.target
                    self._has_replaced = False
                case "d":
                    self._finish_cycle(prints=False)
                    return
                case "D":
                    _, newline, rest = self._pattern.partition("\n")
                    self._finish_cycle(prints=False)
                    if not newline:
                        return
                    self._pattern, at = rest, 0
                case "n":
                    if await self._lines.is_last():
                        # Without a next line, GNU sed prints and exits.
                        self._finish_cycle()
                        self._status = 0
                        return
                    self._finish_cycle()
                    await self._next_line()
                case "N":
                    if await self._lines.is_last():
                        self._finish_cycle()
                        self._status = 0
                        return
                    before = self._pattern
                    await self._next_line()
                    self._pattern = f"{before}\n{self._pattern}"
                case "q" | "Q":
                    self._finish_cycle(prints=command.name == "q")
                    self._status = int(command.text) & 255
                    return
                case "c":
                    is_range = len(command.addresses) == 2 and not command.is_negated
                    if not is_range or at not in self._open:
                        self._print(command.text)
                    self._finish_cycle(prints=False)
                    return
                case _:
                    self._edit(command)
            if len(self._pattern) + len(self._hold) > MAX_SPACE_CHARS:
                raise UsageError(f"more than {MAX_SPACE_CHARS} characters in the pattern space")
        self._finish_cycle()

    def _edit(self, command: Command) -> None:
        """Run a command that does not change the control flow."""
        match command.name:
            case "s" if command.substitution is not None:
                self._substitute(command.substitution)
            case "p":
                self._print(self._pattern)
            case "P":
                self._print(self._pattern.partition("\n")[0])
            case "h":
                self._hold = self._pattern
            case "H":
                self._hold += "\n" + self._pattern
            case "g":
                self._pattern = self._hold
            case "G":
                self._pattern += "\n" + self._hold
            case "x":
                self._pattern, self._hold = self._hold, self._pattern
            case "z":
                self._pattern = ""
            case "y":
                self._pattern = self._pattern.translate(command.table or {})
            case "=":
                self._print(str(self._lines.number))
            case "i":
                self._print(command.text)
            case "a":
                self._after.append(command.text + "\n")
            case "r":
                try:
                    data = self._ctx.files.read(self._ctx.path(command.text))
                    self._after.append(data.decode("utf-8", "surrogateescape"))
                except OSError:
                    pass  # a missing file is empty
            case "w":
                self._save(command.text)
            case "l":
                text = self._pattern.encode("unicode_escape").decode()
                self._print(text.replace("\\x1b", "\\033") + "$")

    def _save(self, name: str) -> None:
        """Append the pattern space to a file; the first write truncates the file."""
        if name == "/dev/stdout":
            self._print(self._pattern)
            return
        if name == "/dev/stderr":
            self._ctx.err(f"{self._pattern}\n")
            return
        data = f"{self._pattern}\n".encode("utf-8", "surrogateescape")
        self._ctx.files.write(self._ctx.path(name), data, append=name in self._written)
        self._written[name] = None

    async def _selects(self, index: int, command: Command) -> bool:
        """True if the addresses of a command select the line."""
        if not command.addresses:
            return True
        first = command.addresses[0]
        if len(command.addresses) == 1:
            return await self._is_at(first)
        last, number = command.addresses[1], self._lines.number
        if index not in self._open:
            is_zero = first.number == 0 and not (first.expression or first.is_last or first.step)
            if not (is_zero and number == 1) and not await self._is_at(first):
                return False
            # With a number that has passed, the range is one line; ``0,/…/`` can end on the first.
            self._open[index] = number
            if not (is_zero and last.expression):
                if last.expression or last.number < 0:
                    return True
                if not last.is_last and self._end_of(last, number) <= number:
                    del self._open[index]
                    return True
        began = self._open[index]
        is_by_number = not (last.expression or last.is_last or last.number < 0)
        if is_by_number and number > self._end_of(last, began):
            del self._open[index]
            return await self._selects(index, command) if await self._is_at(first) else False
        if (is_by_number and number == self._end_of(last, began)) or (
            not is_by_number and await self._is_at(last)
        ):
            del self._open[index]
        return True

    @staticmethod
    def _end_of(last: Address, began: int) -> int:
        if last.relative == "+":
            return began + last.number
        if last.relative == "~":
            return began + -began % last.number if last.number else began
        return last.number

    async def _is_at(self, address: Address) -> bool:
        if address.is_last:
            return await self._lines.is_last()
        if address.number < 0 and self._last is None:
            raise UsageError("no previous regular expression")
        if expression := address.expression or (self._last if address.number < 0 else None):
            self._last = expression
            return expression.search(self._pattern) is not None
        number = self._lines.number
        if address.step:
            return number >= address.number and (number - address.number) % address.step == 0
        return number == address.number

    def _substitute(self, command: Substitution) -> None:
        expression = command.expression or self._last
        if expression is None:
            raise UsageError("no previous regular expression")
        self._last = expression
        count = 0

        def replace(found: re.Match[str]) -> str:
            nonlocal count
            count += 1
            if count < command.number or (count > command.number and not command.is_global):
                return found[0]
            return _fill(command.parts, found)

        limit = 0 if command.is_global else command.number
        changed = expression.sub(replace, self._pattern, count=limit)
        if count < command.number:
            return
        self._pattern, self._has_replaced = changed, True
        if command.prints:
            self._print(self._pattern)
        if command.file:
            self._save(command.file)


def _fill(parts: Sequence[str | int], found: re.Match[str]) -> str:
    """The replacement of one match."""
    out: list[str] = []
    case = once = ""
    for part in parts:
        if isinstance(part, str) and len(part) == 2 and part[0] == "\\":
            if part[1] in "ul":
                once = part[1]
            else:
                case = "" if part[1] == "E" else part[1]
            continue
        text = (found[part] or "") if isinstance(part, int) else part
        if case:
            text = text.upper() if case == "U" else text.lower()
        if once and text:
            text = (text[0].upper() if once == "u" else text[0].lower()) + text[1:]
            once = ""
        out.append(text)
    return "".join(out)


def _replace_file(ctx: ShellContext, path: str, data: bytes) -> None:
    """Write a file, or replace it with the user's own, for which its directory must be writable."""
    files = ctx.files
    try:
        files.write(path, data)
    except PermissionError:
        mode = files.mode_of(path)
        files.remove(path)
        files.write(path, data)
        files.set_mode(path, mode)
