"""curl as an image: the container's arguments are a command, or those of curl."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.permissions import directory
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.run import path_of, run_command
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, File, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext


async def _entrypoint(ctx: ShellContext, argv: list[str]) -> int:
    """Run the arguments, with ``curl`` in front if the first is a flag or not a command."""
    words = argv[1:]
    if not words or words[0].startswith("-") or path_of(ctx, words[0]) is None:
        words = ["curl", *words]
    return await run_command(ctx, words)


IMAGE: Final = Image(
    names=("curlimages/curl", "appropriate/curl", "quay.io/curl/curl"),
    size_bytes=9_457_812,
    entrypoint=("/entrypoint.sh",),
    cmd=("--help",),
    env={**DEFAULT_ENV, "CURL_CA_BUNDLE": "/cacert.pem"},
    user="curl_user",
    working_dir="/home/curl_user",
    style="busybox",
    libc="musl",
    commands={"entrypoint.sh": Command(_entrypoint, usage="entrypoint.sh [COMMAND] ARGUMENT...")},
    files={
        "/etc/passwd": File(
            ETC_FILES["/etc/passwd"].data + b"curl_user:x:100:101::/home/curl_user:/sbin/nologin\n"
        ),
        "/etc/group": File(ETC_FILES["/etc/group"].data + b"curl_group:x:101:curl_user\n"),
    },
    permissions={"/home/curl_user": directory(0o2755, 100, 101)},
    root_names=("appropriate/curl",),
    summary="curl, and a shell",
)
