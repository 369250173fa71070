"""CentOS."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.workloads.image import ETC_FILES, Image, os_release

IMAGE: Final = Image(
    names=("centos",),
    size_bytes=48_484_523,
    cmd=("bash",),
    style="gnu",
    files={**ETC_FILES, **os_release("CentOS Linux", "centos", "8")},
    summary="a shell with GNU commands",
)
