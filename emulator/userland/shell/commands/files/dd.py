"""dd."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import PART_BYTES, FileReader, parse_size
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator, Mapping

_SIZES: Final = {"bs": 512, "count": -1, "skip": 0, "seek": 0}
_DECIMAL: Final = (" B", " kB", " MB", " GB")
_BINARY: Final = (" B", " KiB", " MiB", " GiB")
_BUSYBOX: Final = ("B", "KB", "MB", "GB")
_WORDS: Final = {"if": "", "of": "", "conv": "", "status": "", "iflag": "", "oflag": ""}
# Writes are always synchronous, and reads fill whole blocks.
_VALUES: Final = {
    "conv": ("notrunc", "fsync", "fdatasync"),
    "status": ("none", "progress"),
    "iflag": ("fullblock", "direct"),
    "oflag": ("direct", "sync", "dsync"),
}


async def dd(ctx: ShellContext, argv: list[str]) -> int:
    """Copy blocks of a file or of standard input; prints to standard error how much it was."""
    words, sizes = dict(_WORDS), dict(_SIZES)
    for word in argv[1:]:
        name, equals, value = word.partition("=")
        if not equals:
            raise UsageError(f"unrecognized operand '{word}'")
        if name in sizes:
            number = parse_size(value)
            if number is None or (name == "bs" and not number):
                raise UsageError(f"invalid number: '{value}'")
            sizes[name] = number
        elif name in words:
            if name in _VALUES and not {*value.split(",")} <= {*_VALUES[name]}:
                raise not_emulated(word)
            words[name] = value
        else:
            raise UsageError(f"unrecognized operand '{word}'")
    began_at, size = ctx.clock.monotonic(), 0
    shown_s, doing = 0, "failed to open"
    source, target = words["if"], words["of"]
    try:
        name = source
        reader = ctx.redirected(stdin=FileReader(ctx, source)) if source else ctx
        name = target
        if target:
            _prepare(ctx, target, sizes, keep="notrunc" in words["conv"])
        name, doing = target or "standard output", "error writing"
        async for data in _blocks(reader, sizes):
            if target:
                for written in _append(ctx, ctx.path(target), data):
                    size += written
            else:
                ctx.stdout.write(data)
                await ctx.stdout.drain()
                size += len(data)
            took_s = ctx.clock.monotonic() - began_at
            if words["status"] == "progress" and int(took_s) > shown_s:
                shown_s = int(took_s)
                ctx.err(f"\r{_transferred(size, took_s, str(shown_s))}")
    except BrokenPipeError:
        raise
    except OSError as error:
        ctx.err(f"dd: {doing} '{name}': {os_error_text(error)}\n")
        if doing == "failed to open":
            return 1
        _report(ctx, size, sizes["bs"], ctx.clock.monotonic() - began_at)
        return 1
    if shown_s:
        ctx.err("\n")
    if words["status"] != "none":
        _report(ctx, size, sizes["bs"], ctx.clock.monotonic() - began_at)
    return 0


def _append(ctx: ShellContext, path: str, data: bytes) -> Iterator[int]:
    """Append data, or what fits before ENOSPC is raised; yield the size of each write."""
    try:
        ctx.files.write(path, data, append=True)
    except OSError as error:
        if linux.errno_of(error) != linux.ENOSPC or len(data) == 1:
            raise
        half = len(data) // 2
        yield from _append(ctx, path, data[:half])
        yield from _append(ctx, path, data[half:])
    else:
        yield len(data)


def _prepare(ctx: ShellContext, target: str, sizes: Mapping[str, int], *, keep: bool) -> None:
    """Empty the file, or fill it up to where writing begins."""
    path, begin = ctx.path(target), sizes["seek"] * sizes["bs"]
    size = ctx.files.size(path) if ctx.files.exists(path) else 0
    if size > begin:
        if keep:
            raise UsageError("conv=notrunc is emulated only for appending to a file")
        size = 0
    if not size:
        ctx.files.write(path, b"")
    while size < begin:
        ctx.files.write(path, bytes(min(PART_BYTES, begin - size)), append=True)
        size += min(PART_BYTES, begin - size)


async def _blocks(ctx: ShellContext, sizes: Mapping[str, int]) -> AsyncIterator[bytes]:
    """Yield what is to be copied, in pieces of any size."""
    skip = sizes["skip"] * sizes["bs"]
    left = sizes["count"] * sizes["bs"] if sizes["count"] >= 0 else None
    while left is None or left:
        data = await ctx.read()
        if not data:
            return
        skipped = min(skip, len(data))
        skip -= skipped
        data = data[skipped:][:left]
        if left is not None:
            left -= len(data)
        if data:
            yield data


def _report(ctx: ShellContext, size: int, block: int, took_s: float) -> None:
    """The lines of GNU dd or busybox."""
    records = f"{size // block}+{int(size % block > 0)} records"
    ctx.err(f"{records} in\n{records} out\n")
    speed = size / took_s if took_s else 0.0
    if ctx.style == "busybox":
        amount, rate = _scaled(size, 1024, _BUSYBOX), _scaled(speed, 1024, _BUSYBOX)
        ctx.err(f"{size} bytes ({amount}) copied, {took_s:.6f} seconds, {rate}/s\n")
        return
    ctx.err(f"{_transferred(size, took_s, f'{took_s:.6g}')}\n")


def _transferred(size: int, took_s: float, took: str) -> str:
    """GNU dd's line with the amount, time and rate."""
    speed = size / took_s if took_s else 0.0
    shown = [_scaled(size, 1000, _DECIMAL)] if size >= 1000 else []
    shown += [_scaled(size, 1024, _BINARY)] if size >= 1024 else []
    amount = f" ({', '.join(shown)})" if shown else ""
    return f"{size} bytes{amount} copied, {took} s, {_scaled(speed, 1000, _DECIMAL)}/s"


def _scaled(size: float, base: int, units: tuple[str, ...]) -> str:
    """A number of bytes in the largest unit that fits."""
    unit = 0
    while size >= base and unit < len(units) - 1:
        size, unit = size / base, unit + 1
    whole = units is not _BUSYBOX and (unit == 0 or size >= 9.95)
    return f"{size:.{0 if whole else 1}f}{units[unit]}"


COMMAND: Final = Command(
    dd, usage="dd [if=FILE] [of=FILE] [bs=N] [count=N] [skip=N] [seek=N]", interruptible=True
)
