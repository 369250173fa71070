"""Alpine Linux."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image, os_release

IMAGE: Final = Image(
    names=("alpine",),
    size_bytes=3_626_897,
    cmd=("/bin/sh",),
    style="busybox",
    libc="musl",
    files={**ETC_FILES, **os_release("Alpine Linux", "alpine", "3.22.2")},
    summary="a shell with BusyBox commands",
)
