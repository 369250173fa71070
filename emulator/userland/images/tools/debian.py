"""Debian."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image, os_release

IMAGE: Final = Image(
    names=("debian",),
    size_bytes=48_484_523,
    cmd=("bash",),
    style="gnu",
    files={**ETC_FILES, **os_release("Debian GNU/Linux", "debian", "13")},
    summary="a shell with GNU commands",
)
