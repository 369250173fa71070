"""netshoot, an image with tools for network troubleshooting."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image

IMAGE: Final = Image(
    names=("nicolaka/netshoot",),
    size_bytes=3_626_897,
    cmd=("/bin/sh",),
    style="busybox",
    libc="musl",
    files=ETC_FILES,
    summary="a shell with network tools",
)
