"""gzip, gunzip and zcat."""

from __future__ import annotations

import contextlib
import zlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import PART_BYTES, file_parts, read_input
from podwire.emulator.userland.shell.options import Syntax

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

# zlib's number for gzip's format, and how such data begins.
FORMAT: Final = 31
MAGIC: Final = b"\x1f\x8b"
# No name is stored (-n), and there are no warnings (-q).
_SYNTAX: Final = Syntax(
    "c|stdout d|decompress f|force k|keep n|no-name q|quiet t|test 1|fast 2 3 4 5 6 7 8 9|best",
    missing="h L l N r S V v license list name recursive rsyncable suffix synchronous verbose",
)


async def repacked(
    parts: AsyncIterator[bytes], *, unpacks: bool, level: int = 6
) -> AsyncIterator[bytes]:
    """The data packed or unpacked; UsageError if it is not in gzip's format."""
    if not unpacks:
        packer = zlib.compressobj(level, wbits=FORMAT)
        async for data in parts:
            yield packer.compress(data)
        yield packer.flush()
        return
    unpacker, rest = zlib.decompressobj(wbits=FORMAT), b""
    try:
        async for packed in parts:
            rest += packed
            while rest:
                if unpacker.eof:
                    # Another member can follow; other data, such as padding, is ignored.
                    if not rest.startswith(MAGIC):
                        rest = rest[: len(MAGIC)]
                        break
                    unpacker = zlib.decompressobj(wbits=FORMAT)
                # A little can become a thousand times as much.
                yield unpacker.decompress(rest, PART_BYTES)
                rest = unpacker.unused_data if unpacker.eof else unpacker.unconsumed_tail
    except zlib.error:
        raise UsageError("invalid magic") from None
    if not unpacker.eof:
        raise UsageError("unexpected end of file")


async def gzip(ctx: ShellContext, argv: list[str]) -> int:
    """Pack or unpack files in place, or standard input to standard output."""
    args = _SYNTAX.parse(argv)
    letters, names = args.flags, args.operands
    level = int(["6", *(name for name, _ in args.options if name.isdigit())][-1])
    unpacks = argv[0] in ("gunzip", "zcat") or "d" in letters
    shows = argv[0] == "zcat" or "c" in letters
    status = 0
    for name in names or ["-"]:
        try:
            if "t" in letters:
                parts = read_input(ctx, (), "gzip") if name == "-" else file_parts(ctx, name)
                async for _ in repacked(parts, unpacks=True):
                    await ctx.stdout.drain()
                continue
            target = name.removesuffix(".gz") if unpacks else f"{name}.gz"
            replaces = not shows and name not in ("-", target) and "f" not in letters
            if replaces and ctx.files.exists(ctx.path(target)):
                raise UsageError(f"{target} already exists; not overwritten")
            await _one(ctx, name, unpacks=unpacks, shows=shows, keeps="k" in letters, level=level)
        except BrokenPipeError:
            raise
        except (OSError, UsageError) as error:
            text = os_error_text(error) if isinstance(error, OSError) else str(error)
            ctx.err(f"{argv[0]}: {name}: {text}\n" if name != "-" else f"{argv[0]}: {text}\n")
            status = 1
    return status


async def _one(
    ctx: ShellContext, name: str, *, unpacks: bool, shows: bool, keeps: bool, level: int
) -> None:
    write: Callable[[bytes], None] = ctx.stdout.write
    if name == "-":
        parts = read_input(ctx, (), "gzip")
    else:
        parts = file_parts(ctx, name)
        if not shows:
            if name.endswith(".gz") != unpacks:
                raise UsageError(
                    "unknown suffix - ignored" if unpacks else "already has .gz suffix"
                )
            target = ctx.path(name.removesuffix(".gz") if unpacks else f"{name}.gz")

            def write(data: bytes) -> None:
                ctx.files.write(target, data, append=True)

            ctx.files.read_part(ctx.path(name), 0, 0)
            ctx.files.write(target, b"", umask=0o077)
    async for data in repacked(parts, unpacks=unpacks, level=level):
        write(data)
        if name == "-" or shows:
            await ctx.stdout.drain()
    if name != "-" and not shows:
        ctx.files.set_mode(target, ctx.files.mode_of(ctx.path(name)))
        with contextlib.suppress(PermissionError):
            ctx.files.set_owner(target, ctx.files.owner_of(ctx.path(name)))
        if not keeps:
            ctx.files.remove(ctx.path(name))


COMMAND: Final = Command(gzip, usage="gzip [-cdk] [FILE]...")
