"""Ubuntu."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image, os_release

IMAGE: Final = Image(
    names=("ubuntu",),
    size_bytes=48_484_523,
    cmd=("bash",),
    style="gnu",
    files={**ETC_FILES, **os_release("Ubuntu", "ubuntu", "24.04")},
    summary="a shell with GNU commands",
)
