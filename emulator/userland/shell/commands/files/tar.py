"""tar: file archives, optionally compressed with gzip."""

from __future__ import annotations

import contextlib
import datetime
import posixpath
import stat
import tarfile
import zlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.archive import ArchiveReader, end_of_archive, padding
from podwire.emulator.userland.shell.commands.files.gzip import FORMAT, MAGIC, repacked
from podwire.emulator.userland.shell.context import (
    Command,
    ShellContext,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.input import PART_BYTES, file_parts
from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator, Sequence

_FLAGS = "cxtfCvmpozOa"
# What the long options of ``kubectl cp`` are called in the set of flags.
_LONG = {"--no-same-owner": "o", "--no-same-permissions": "umask"}
# The end of the year 9999, which is the latest time that can be shown.
_MAX_MTIME = 253_402_300_799
_STRIP = "--strip-components="
FAILED = "tar: Exiting with failure status due to previous errors\n"


async def tar(ctx: ShellContext, argv: list[str]) -> int:
    """Create, extract or list an archive."""
    flags, values, names = _options(argv)
    verbs = [verb for verb in "cxt" if verb in flags]
    if len(verbs) != 1:
        raise UsageError("need exactly one of -c, -x and -t")
    base = ctx.path(values.get("C", "."))
    archive = values.get("f", "-")
    if verbs[0] == "c":
        if "o" in flags:
            raise not_emulated("-o with -c (the V7 format)")
        if not names:
            raise UsageError("cowardly refusing to create an empty archive")
        is_packed = "z" in flags or ("a" in flags and archive.endswith(("gz", ".taz")))
        output = _Output(ctx, archive, is_packed=is_packed)
        return await _create(ctx, base, output, names, verbose="v" in flags)
    if verbs[0] == "x" and "C" in values and not ctx.files.is_dir(base):
        if ctx.style == "busybox":
            raise UsageError(
                f"can't change directory to '{values['C']}': No such file or directory"
            )
        ctx.err(f"tar: {values['C']}: Cannot open: No such file or directory\n")
        ctx.err("tar: Error is not recoverable: exiting now\n")
        return 2
    try:
        pieces = _input(ctx, archive)
        # Like GNU tar, detect gzip in a file, but not in standard input.
        if "z" in flags:
            pieces = repacked(pieces, unpacks=True)
        elif archive != "-":
            pieces = _unpacked(pieces)
        reader, strip = ArchiveReader(pieces), whole_number(values.get(_STRIP, "0"))
        if strip is None:
            raise UsageError("invalid number of elements")
        return await _read(
            ctx, base, reader, names, extract=verbs[0] == "x", flags=flags, strip=strip
        )
    except tarfile.TarError, ValueError:
        ctx.err("tar: This does not look like a tar archive\n")
        return 2


def _options(argv: list[str]) -> tuple[set[str], dict[str, str], list[str]]:
    """Flags, values of -f and -C, operands; the first word may lack its dash."""
    flags: set[str] = set()
    values: dict[str, str] = {}
    names: list[str] = []
    words = list(argv[1:])
    if words and not words[0].startswith("-"):
        words[0] = "-" + words[0]
    while words:
        word = words.pop(0)
        if not word.startswith("-") or word == "-":
            names.append(word)
            continue
        if word.startswith(_STRIP):
            values[_STRIP] = word.removeprefix(_STRIP)
            continue
        if word in _LONG:
            flags.add(_LONG[word])
            continue
        if word.startswith("--"):
            raise not_emulated(word)
        for letter in word[1:]:
            if letter not in _FLAGS:
                raise UsageError(f"invalid option -- '{letter}'")
            flags.add(letter)
            if letter in "fC":
                if not words:
                    raise UsageError(f"option requires an argument -- '{letter}'")
                if letter in values:
                    raise not_emulated(f"more than one -{letter}")
                values[letter] = words.pop(0)
    return flags, values, names


async def _input(ctx: ShellContext, archive: str) -> AsyncIterator[bytes]:
    if archive == "-":
        while piece := await ctx.read():
            yield piece
        return
    try:
        async for piece in file_parts(ctx, archive):
            yield piece
    except OSError as error:
        raise UsageError(f"{archive}: Cannot open: {os_error_text(error)}") from None


async def _unpacked(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """The archive in data that gzip may have packed."""
    first = await anext(pieces, b"")

    async def all_pieces() -> AsyncIterator[bytes]:
        yield first
        async for piece in pieces:
            yield piece

    whole = all_pieces()
    async for piece in repacked(whole, unpacks=True) if first.startswith(MAGIC) else whole:
        yield piece


class _Output:
    """Where an archive is written to."""

    def __init__(self, ctx: ShellContext, archive: str, *, is_packed: bool) -> None:
        self._packer = zlib.compressobj(wbits=FORMAT) if is_packed else None
        self._ctx = ctx
        self._archive = archive
        self.size = 0
        self._path = "" if archive == "-" else ctx.path(archive)
        self._save(b"", append=False)

    def _save(self, data: bytes, *, append: bool) -> None:
        if not self._path:
            return
        try:
            self._ctx.files.write(self._path, data, append=append)
        except OSError as error:
            text = f"{self._archive}: Cannot open: {os_error_text(error)}"
            raise UsageError(text) from None

    async def write(self, data: bytes) -> None:
        self.size += len(data)
        await self._put(self._packer.compress(data) if self._packer else data)

    async def end(self) -> None:
        """Write the archive's last blocks."""
        await self.write(end_of_archive(self.size))
        if self._packer:
            await self._put(self._packer.flush())

    async def _put(self, data: bytes) -> None:
        self._save(data, append=True)
        if not self._path:
            self._ctx.stdout.write(data)
            await self._ctx.stdout.drain()


async def _create(
    ctx: ShellContext, base: str, output: _Output, names: Sequence[str], *, verbose: bool
) -> int:
    status = 0
    reported: dict[str, None] = {}
    for name in names:
        member_name = _safe_name(ctx, name, reported)
        path = posixpath.normpath(posixpath.join(base, name))
        if not ctx.files.exists(path):
            ctx.err(f"tar: {name}: Cannot stat: No such file or directory\n")
            status = 2
            continue
        for found, member in _walk(ctx, path, member_name.strip("/") or "."):
            await _add(ctx, output, found, member)
            if verbose:
                ctx.err(f"{member}\n")
    if status:
        ctx.err(FAILED)
    # Errors first: a reader stops at the end of the archive.
    await ctx.stderr.drain()
    await output.end()
    return status


async def _add(ctx: ShellContext, output: _Output, path: str, member: str) -> None:
    """Write a file or directory with its header."""
    info = tarfile.TarInfo(member)
    info.mtime = int(ctx.files.mtime(path))
    info.mode = ctx.files.mode_of(path)
    info.uid, info.gid = ctx.files.owner_of(path)
    info.uname, info.gname = ("" if each else "root" for each in (info.uid, info.gid))
    if ctx.files.is_dir(path):
        info.type = tarfile.DIRTYPE
    else:
        info.size = ctx.files.size(path)
    await output.write(info.tobuf(tarfile.GNU_FORMAT, "utf-8", "surrogateescape"))
    left = info.size
    if left:
        async for data in file_parts(ctx, path):
            # The file may have grown or shrunk since its size was written.
            await output.write(data[:left])
            left -= min(left, len(data))
            if not left:
                break
        while left:
            await output.write(bytes(min(left, PART_BYTES)))
            left -= min(left, PART_BYTES)
        await output.write(bytes(padding(info.size)))


def _walk(ctx: ShellContext, path: str, member: str) -> Iterator[tuple[str, str]]:
    """(path, name in the archive) of a file, or of a directory and everything below it."""
    yield path, member
    if ctx.files.is_dir(path):
        for name in ctx.files.listdir(path):
            yield from _walk(ctx, posixpath.join(path, name), f"{member}/{name}")


async def _read(
    ctx: ShellContext,
    base: str,
    reader: ArchiveReader,
    names: Sequence[str],
    *,
    extract: bool,
    flags: set[str],
    strip: int,
) -> int:
    wanted, status = [name.strip("/") for name in names], 0
    reported: dict[str, None] = {}
    absent = dict.fromkeys(wanted)
    directories: dict[str, tarfile.TarInfo] = {}
    async for info in reader.members():
        name = info.name.strip("/")
        matching = [each for each in wanted if f"{name}/".startswith(f"{each}/")]
        if wanted and not matching:
            continue
        for each in matching:
            absent.pop(each, None)
        if not extract:
            line = f"{info.name}{'/' if info.isdir() else ''}\n"
            ctx.out(_described(ctx, info) + line if "v" in flags else line)
            continue
        name = _safe_name(ctx, info.name, reported).strip("/")
        if ".." in info.name.split("/"):
            ctx.err(f"tar: {info.name}: Member name contains '..'\n")
            status = 2
            continue
        if strip:
            name = "/".join(name.split("/")[strip:])
            if not name:
                continue
        if "O" in flags:
            async for data in reader.content():
                ctx.stdout.write(data)
                await ctx.stdout.drain()
            continue
        if "v" in flags:
            ctx.out(f"{info.name}{'/' if info.isdir() else ''}\n")
        path = posixpath.normpath(posixpath.join(base, name))
        if not (info.isfile() or info.isdir()):
            ctx.err(f"tar: {name}: skipped: links and special files are not emulated\n")
            continue
        try:
            _make_dirs(ctx, path if info.isdir() else posixpath.dirname(path))
            if info.isfile():
                # The file is replaced; if that is impossible, it is overwritten.
                with contextlib.suppress(OSError):
                    if not ctx.files.is_mount(path):
                        ctx.files.remove(path)
                ctx.files.write(path, b"")
                async for data in reader.content():
                    ctx.files.write(path, data, append=True)
                _restore(ctx, path, info, flags)
            else:
                directories[path] = info
        except OSError as error:
            ctx.err(f"tar: {name}: Cannot open: {os_error_text(error)}\n")
            status = 2
    # Directories get their modes last, because those may forbid writing.
    for path, info in reversed(directories.items()):
        try:
            _restore(ctx, path, info, flags)
        except OSError as error:
            # BusyBox ignores these errors, as for "./" in a volume of root.
            if ctx.style != "busybox":
                ctx.err(f"tar: {info.name}: Cannot change mode: {os_error_text(error)}\n")
                status = 2
    for name in absent:
        ctx.err(f"tar: {name}: Not found in archive\n")
        status = 2
    if status:
        ctx.err(FAILED)
    return status


def _restore(ctx: ShellContext, path: str, info: tarfile.TarInfo, flags: set[str]) -> None:
    """Give an extracted file its time, mode and owner; only root gets all three by default."""
    if "m" not in flags and info.isfile():
        ctx.files.set_mtime(path, min(max(info.mtime, 0), _MAX_MTIME))
    is_exact = "p" in flags or not (ctx.uid or "umask" in flags)
    ctx.files.set_mode(path, info.mode & 0o7777 & ~(0 if is_exact else ctx.umask))
    if not ctx.uid and "o" not in flags:
        ctx.files.set_owner(path, (info.uid, info.gid))


def _described(ctx: ShellContext, info: tarfile.TarInfo) -> str:
    """The details that ``tar tv`` prints for a member before its name."""
    moment = datetime.datetime.fromtimestamp(info.mtime, datetime.UTC)
    seconds = ":%S" if ctx.style == "busybox" else ""
    mode = ("d" if info.isdir() else "-") + stat.filemode(info.mode)[1:]
    owner = f"{info.uname or info.uid}/{info.gname or info.gid}"
    return f"{mode} {owner} {info.size:>9} {moment:%Y-%m-%d %H:%M{seconds}} "


def _safe_name(ctx: ShellContext, name: str, reported: dict[str, None]) -> str:
    """Remove a leading ``/`` or ``../`` from a name, like GNU tar's safer_name_suffix.

    Each removed prefix is reported once.
    """
    parts = name.split("/")
    start = max((at + 1 for at, part in enumerate(parts) if part == ".."), default=0)
    while start < len(parts) and not parts[start]:
        start += 1
    rest = "/".join(parts[start:])
    prefix = name.removesuffix(rest) if rest else name
    if prefix and prefix not in reported:
        reported[prefix] = None
        ctx.err(f"tar: Removing leading `{prefix}' from member names\n")
    return rest


def _make_dirs(ctx: ShellContext, path: str) -> None:
    if path in ("/", ".", "") or ctx.files.is_dir(path):
        return
    _make_dirs(ctx, posixpath.dirname(path))
    ctx.files.make_dir(path, umask=ctx.umask & ~stat.S_IRWXU)


COMMAND: Final = Command(
    tar, usage="tar c|x|t [vzO] [f FILE|-] [-C DIRECTORY] [FILE]...", interruptible=True
)
