"""Decides what is mounted in a real container, and in which order, as containerd does (pure)."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from podwire.emulator.host.linux.core.binds import FROM_IMAGE, Bind

if TYPE_CHECKING:
    from collections.abc import Iterable


def in_mount_order(binds: Iterable[Bind], image_volumes: Iterable[str]) -> list[Bind]:
    """Add an image's volumes to the pod's mounts, and sort them so that none hides a deeper one.

    Of several at one path, the first applies.  So a pod's mount replaces a ``VOLUME`` only at the
    same path: one at a parent directory has the ``VOLUME`` mounted on top.
    """
    by_path: dict[str, Bind] = {}
    for bind in (*binds, *(Bind(FROM_IMAGE, "", path, False) for path in image_volumes)):
        path = posixpath.normpath(f"/{bind.path.lstrip('/')}")
        by_path.setdefault(path, bind._replace(path=path))
    return sorted(by_path.values(), key=lambda bind: bind.path.count("/"))


def nested_mount_points(path: str, mounted: Iterable[str]) -> list[str]:
    """Return the relative paths of the mounts that are directly inside the one at ``path``."""
    inside = [each for each in mounted if each.startswith(f"{path}/")]
    return [
        each.removeprefix(f"{path}/")
        for each in inside
        if not any(each.startswith(f"{outer}/") for outer in inside)
    ]
