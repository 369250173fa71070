"""kubectl cp: copies files as a tar archive, which the container's ``tar`` reads or writes."""

from __future__ import annotations

import contextlib
import posixpath
import tarfile
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.userland.shell.archive import ArchiveReader, end_of_archive, padding
from podwire.emulator.userland.shell.commands.kubectl.core.copying import local_path, parse_operands
from podwire.emulator.userland.shell.commands.kubectl.podnames import container_of
from podwire.emulator.userland.shell.commands.kubectl.streams import PipedCommand
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import SWITCH, Verb

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.userland.shell.commands.kubectl.machine import Machine
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# The part of a file that is in memory at a time.
PART_BYTES: Final = 64 * 1024


async def copy(kube: Session) -> int:
    """Copy a file or a directory to or from a container; return the exit code of its tar."""
    source, destination = parse_operands(kube.args.words)
    if destination.pod and not kube.ctx.files.exists(kube.ctx.path(source.path)):
        raise UsageError(f"{source.path} doesn't exist in local filesystem")
    remote = source if source.pod else destination
    namespace = remote.namespace or kube.namespace
    pod = await kube.request("GET", PODS.path(namespace, remote.pod))
    if (phase := pod["status"].get("phase")) in ("Succeeded", "Failed"):
        raise UsageError(
            f"cannot exec into a container in a completed pod; current phase is {phase}"
        )
    command = PipedCommand(kube, PODS.path(namespace, remote.pod, "exec"), container_of(kube, pod))
    try:
        if source.pod:
            await _download(kube, command, source.path, destination.path)
        else:
            await _upload(kube, command, source.path, destination.path)
    except OSError as error:
        where = f"open {error.filename}: " if error.filename else ""
        raise UsageError(f"{where}{str(error.strerror or error).lower()}") from None
    if command.exit_code:
        kube.ctx.err(f"command terminated with exit code {command.exit_code}\n")
    return command.exit_code


async def _upload(kube: Session, command: PipedCommand, source: str, destination: str) -> None:
    async for _ in command.run(["test", "-d", destination], stderr=None):
        pass
    if command.exit_code == 0:
        destination = posixpath.join(destination, posixpath.basename(source))
    directory, name = posixpath.split(posixpath.normpath(destination))
    options = ["--no-same-permissions", "--no-same-owner"] if kube.args.on("no-preserve") else []
    words = ["tar", *options, "-xmf", "-", "-C", directory or "."]
    archive = _archive(kube, kube.ctx.path(source), name or ".")
    async for data in command.run(words, stdin=archive, stderr=kube.ctx.stderr):
        kube.ctx.stdout.write(data)


def _archive(kube: Session, path: str, name: str) -> Iterator[bytes]:
    size = 0
    for data in _members(kube, path, name):
        size += len(data)
        yield data
    yield end_of_archive(size)


def _members(kube: Session, path: str, name: str) -> Iterator[bytes]:
    """Yield the parts of an archive for a file, or for everything in a directory."""
    files = kube.ctx.files
    member = tarfile.TarInfo(name)
    if kube.host is not None and (target := kube.host.link_target(path)):
        member.type, member.linkname = tarfile.SYMTYPE, target
    elif not files.is_dir(path):
        member.mode, member.size = files.mode_of(path), files.size(path)
    elif entries := files.listdir(path):
        # Without a member for the directory, an existing one keeps its mode and owner.
        for entry in entries:
            yield from _members(kube, posixpath.join(path, entry), f"{name}/{entry}")
        return
    else:
        member.type, member.mode = tarfile.DIRTYPE, files.mode_of(path)
    yield member.tobuf(tarfile.GNU_FORMAT, "utf-8", "surrogateescape")
    for offset in range(0, member.size, PART_BYTES):
        size = min(PART_BYTES, member.size - offset)
        data = files.read_part(path, offset, size)
        if len(data) < size:
            raise UsageError(f"{path} became shorter while it was being copied")
        yield data
    yield bytes(padding(member.size))


async def _download(kube: Session, command: PipedCommand, source: str, destination: str) -> None:
    ctx = kube.ctx
    # Like kubectl, print tar's messages on standard output.
    output = command.run(["tar", "cf", "-", source], stderr=ctx.stdout)
    async with contextlib.aclosing(output):
        reader = ArchiveReader(output)
        try:
            async for member in reader.members():
                path = local_path(member.name, source, destination)
                if path is None:
                    ctx.err(
                        f"warning: file {member.name!r} is outside target destination, skipping\n"
                    )
                elif member.isdir():
                    _make_directories(ctx, ctx.path(path))
                elif member.isfile():
                    await _save(ctx, ctx.path(path), reader)
                else:
                    what = "symlink" if member.issym() else "link or special file"
                    ctx.err(f"warning: skipping {what}: {path!r}\n")
        except (tarfile.TarError, ValueError) as error:
            if not command.exit_code:
                raise UsageError(f"tar contents corrupted: {error}") from None


async def _save(ctx: Machine, path: str, reader: ArchiveReader) -> None:
    _make_directories(ctx, posixpath.dirname(path))
    ctx.files.write(path, b"", append=not ctx.files.exists(path))
    async for data in reader.content():
        ctx.files.write(path, data, append=True)


def _make_directories(ctx: Machine, path: str) -> None:
    if path and not ctx.files.is_dir(path):
        if ctx.files.exists(path):
            raise UsageError(f"mkdir {path}: not a directory")
        _make_directories(ctx, posixpath.dirname(path))
        ctx.files.make_dir(path)


VERB: Final = Verb(
    copy,
    {"container": Option("c"), "no-preserve": SWITCH},
    "kubectl cp ([NAMESPACE/]POD:PATH PATH | PATH [NAMESPACE/]POD:PATH) [-c CONTAINER]",
)
