"""Reads the input of text tools, from files or standard input."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import os_error_text, whole_number

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.emulator.userland.shell.batched_output import BatchedOutput
    from podwire.emulator.userland.shell.context import ShellContext

# Bytes of a file that are read at a time.
PART_BYTES: Final = 256 * 1024
# The limit for tools that keep their whole input, such as sort; real ones use temporary files.
MAX_INPUT_BYTES: Final = 64 * 1024 * 1024
# Each line counts this much toward that limit, in addition to its characters.
_LINE_OVERHEAD_BYTES: Final = 58
# Bytes that are read first for one line.
_LINE_BYTES: Final = 4096
# A longer line is no text, but it would have to be in memory as a whole.
MAX_LINE_BYTES: Final = 4 * 1024 * 1024
# The suffixes of head, tail and dd.
_UNITS: Final = {
    "": 1, "c": 1, "w": 2, "b": 512, "k": 1024, "m": 1024**2,
    **{f"{unit}{end}": base**power
       for power, unit in enumerate("KMG", 1)
       for end, base in (("", 1024), ("iB", 1024), ("B", 1000))},
    "kB": 1000,
}  # fmt: skip


def parse_size(text: str) -> int | None:
    """The value of a number like ``200``, ``4k`` or ``1G``, None for any other text."""
    digits = text.rstrip("BGKMbcikmw")
    number, unit = whole_number(digits), _UNITS.get(text[len(digits) :])
    return None if number is None or unit is None else number * unit


async def read_input(ctx: ShellContext, names: Sequence[str], tool: str) -> AsyncIterator[bytes]:
    """Yield the content of the files; ``-`` or no name means standard input.

    If a file cannot be read, an error is printed and ``ctx.status`` becomes 1.
    """
    ctx.status = 0
    for name in names or ("-",):
        if name == "-":
            while data := await ctx.read():
                yield data
            continue
        try:
            async for data in file_parts(ctx, name):
                yield data
        except OSError as error:
            if isinstance(error, BrokenPipeError):
                raise
            quoted = f"can't open '{name}'" if ctx.style == "busybox" and tool == "cat" else name
            ctx.err(f"{tool}: {quoted}: {os_error_text(error)}\n")
            ctx.status = 1


async def file_parts(ctx: ShellContext, name: str) -> AsyncIterator[bytes]:
    """Yield the content of a file, of any size; other tasks run after each part."""
    path, offset = ctx.path(name), 0
    if path == "/dev/stdin":
        while data := await ctx.read():
            yield data
        return
    while data := ctx.files.read_part(path, offset, PART_BYTES):
        yield data
        offset += len(data)
        if len(data) < PART_BYTES:
            return
        await asyncio.sleep(0)


class FileReader(asyncio.StreamReader):
    """Reads a file as standard input; only ``read`` and ``readuntil`` work."""

    def __init__(self, ctx: ShellContext, name: str) -> None:
        """Raise OSError if there is no such file."""
        super().__init__()
        self._files = ctx.files
        self._path = ctx.path(name)
        self._offset = len(self._files.read_part(self._path, 0, 0))

    async def read(self, n: int = -1) -> bytes:
        """See StreamReader."""
        data = self._files.read_part(self._path, self._offset, n if n >= 0 else PART_BYTES)
        self._offset += len(data)
        await asyncio.sleep(0)
        return data

    async def readuntil(self, separator: bytes = b"\n") -> bytes:  # type: ignore[override]
        """See StreamReader; a line of more than MAX_LINE_BYTES comes in parts."""
        size = _LINE_BYTES
        while True:
            data = self._files.read_part(self._path, self._offset, size)
            end = data.find(separator)
            if end >= 0 or len(data) >= MAX_LINE_BYTES:
                line = data[: end + len(separator)] if end >= 0 else data
                self._offset += len(line)
                return line
            if len(data) < size:
                self._offset += len(data)
                raise asyncio.IncompleteReadError(data, None)
            size *= 8


async def input_lines(
    ctx: ShellContext,
    names: Sequence[str],
    tool: str,
    out: BatchedOutput | None = None,
    *,
    joins_files: bool = False,
) -> AsyncIterator[str]:
    """Yield the lines of the input, without line ends, as soon as they arrive.

    A line of more than MAX_LINE_BYTES comes in parts.  ``out`` is drained before each wait.
    The end of a file ends its last line, unless ``joins_files`` is set.
    """
    status = 0
    for group in [names] if joins_files or not names else [[name] for name in names]:
        rest = b""
        async for data in read_input(ctx, group, tool):
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                yield line.decode("utf-8", "replace")
            if len(rest) > MAX_LINE_BYTES:
                yield rest.decode("utf-8", "replace")
                rest = b""
            if out is not None:
                await out.drain()
        if rest:
            yield rest.decode("utf-8", "replace")
        status = ctx.status = status or ctx.status


async def all_lines(ctx: ShellContext, names: Sequence[str], tool: str) -> list[str]:
    """All lines of the input, for tools that need them together; raises UsageError if too many."""
    lines: list[str] = []
    size = 0
    async for line in input_lines(ctx, names, tool):
        lines.append(line)
        size += len(line) + _LINE_OVERHEAD_BYTES
        if size > MAX_INPUT_BYTES:
            raise UsageError(f"the input has more than {MAX_INPUT_BYTES >> 20} MiB")
    return lines
