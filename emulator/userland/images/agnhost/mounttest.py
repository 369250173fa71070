"""mounttest: reports how volumes appear inside a pod."""

from __future__ import annotations

import asyncio
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.userland.images.agnhost.core.command_line import Flag
from podwire.emulator.userland.images.agnhost.server_base import until_stopped

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.images.agnhost.core.command_line import Options
    from podwire.emulator.userland.workloads.context import ContainerContext

NEW_CONTENT: Final = b"mount-tester new file\n"
# The type that statfs reports for a container's root file system: OVERLAYFS_SUPER_MAGIC.
OVERLAY: Final = 0x794C7630
PERIOD_S: Final = 2.0
_NEW: Final = ("0644", "0666", "0660", "0777")

FLAGS: Final = (
    Flag("fs_type", "", "Path to print the fs type for"),
    Flag("file_mode", "", "Path to print the mode bits of"),
    Flag("file_perm", "", "Path to print the perms of"),
    Flag("file_owner", "", "Path to print the owning UID and GID of"),
    *(
        Flag(f"new_file_{mode}", "", f"Path to write to and read from with perm {mode}")
        for mode in _NEW
    ),
    Flag("file_content", "", "Path to read the file content from"),
    Flag("file_content_in_loop", "", "Path to read the file content in loop from"),
    Flag("retry_time", 180, "Retry time during the loop"),
    Flag(
        "break_on_expected_content",
        True,
        "Break out of loop on expected content, (use with --file_content_in_loop flag only)",
    ),
)


async def run(ctx: ContainerContext, options: Options) -> int:
    """Print what the flags ask for, in upstream's order: files are written before they are read."""

    def fs_type(path: str) -> None:
        kind = "tmpfs" if ctx.files.on_tmpfs(path) else OVERLAY
        ctx.print(f"mount type of {quote(path)}: {kind}")

    def new_file(path: str, mode: int) -> None:
        is_new = not ctx.files.exists(path)
        ctx.files.write(path, NEW_CONTENT)
        if is_new:
            ctx.files.set_mode(path, mode)
        _print_content(ctx, path)

    def file_mode(path: str) -> None:
        kind = "d" if ctx.files.is_dir(path) else "-"
        ctx.print(f"mode of file {quote(path)}: {kind}{_permissions(ctx, path)}")

    def owner(path: str) -> None:
        ctx.files.mtime(path)  # an error if there is no such file
        uid, gid = ctx.files.owner_of(path)
        ctx.print(f"owner UID of {quote(path)}: {uid}\nowner GID of {quote(path)}: {gid}")

    works: list[tuple[str, str, Callable[[str], None]]] = [
        ("fs_type", "error from statfs({}): ", fs_type),
        *(
            (f"new_file_{mode}", "error writing new file {}: ", _with(new_file, int(mode, 8)))
            for mode in _NEW
        ),
        ("file_mode", "error from Stat({}): ", file_mode),
        (
            "file_perm",
            "error from Stat({}): ",
            lambda path: ctx.print(f"perms of file {quote(path)}: -{_permissions(ctx, path)}"),
        ),
        ("file_owner", "error from stat({}): ", owner),
        (
            "file_content",
            "error reading file content for {}: ",
            lambda path: _print_content(ctx, path),
        ),
    ]
    status = 0
    for flag, problem, work in works:
        if path := options.text(flag):
            try:
                work(path)
            except OSError as error:
                ctx.print(f"{problem.format(quote(path))}{_reason(path, error)}")
                status = 1
    if path := options.text("file_content_in_loop"):
        status |= await until_stopped(ctx, _watch(ctx, path, options))
    return status


def _with(work: Callable[[str, int], None], mode: int) -> Callable[[str], None]:
    return lambda path: work(path, mode)


def _permissions(ctx: ContainerContext, path: str) -> str:
    ctx.files.mtime(path)  # an error if there is no such file
    return stat.filemode(ctx.files.mode_of(path))[1:]


def _print_content(ctx: ContainerContext, path: str) -> None:
    text = ctx.files.read(path).decode("utf-8", "replace")
    ctx.print(f"content of file {quote(path)}: {text}")


def _reason(path: str, error: OSError) -> str:
    return f"open {path}: {(error.strerror or str(error)).lower()}"


async def _watch(ctx: ContainerContext, path: str, options: Options) -> int:
    """Print a file again and again, so that its changes are seen."""
    status = 0
    until = ctx.clock.monotonic() + options.number("retry_time")
    while ctx.clock.monotonic() < until:
        try:
            _print_content(ctx, path)
            status = 0
            if options.is_set("break_on_expected_content"):
                if ctx.files.read(path) == NEW_CONTENT:
                    break
                ctx.print(f"Unexpected content. Expected: {NEW_CONTENT.decode()}. Retrying")
        except OSError as error:
            ctx.print(f"Error reading file {path}: {_reason(path, error)}, retrying")
            status = 1
        await asyncio.sleep(PERIOD_S)
    return status
