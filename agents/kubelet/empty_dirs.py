"""The emptyDir volumes on a node's disk, which survive its reboots and go with their pods."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.kept_files import KeptFiles

if TYPE_CHECKING:
    from collections.abc import Callable, Container
    from pathlib import Path

# As on a real node, it has a directory for each pod, named by its UID.
PODS: Final = "var/lib/kubelet/pods"


def pod_directory(root: Path, uid: str) -> Path | None:
    """Return the directory of a pod's volumes; only a pod with an emptyDir on disk has one."""
    directory = root / PODS / uid
    return directory if os.path.lexists(directory) else None


def other_pod_directories(root: Path, uids: Container[str]) -> list[Path]:
    """Return the directories of the pods whose UIDs are not in ``uids``."""
    with contextlib.suppress(OSError):
        return [root / PODS / name for name in sorted(os.listdir(root / PODS)) if name not in uids]
    return []


class EmptyDir(KeptFiles):
    """An emptyDir without ``medium: Memory``."""

    def __init__(self, clock: Callable[[], float], root: Path, uid: str, name: str) -> None:
        super().__init__(clock, root, f"/{PODS}/{uid}/volumes/kubernetes.io~empty-dir/{name}")
        # Unless it has files from before a reboot, any user of a real image may write to it.
        with contextlib.suppress(PermissionError):
            if not self._kept.listdir("/"):
                self._kept.set_mode("/", 0o777)
        # What built-in containers have written since a real container last started.
        self._written: set[str] = set()

    def _on_write(self, name: str, data: bytes, *, append: bool) -> None:
        super()._on_write(name, data, append=append)
        self._written.add(name)

    def _on_make_dir(self, name: str) -> None:
        super()._on_make_dir(name)
        self._written.add(name)

    def _on_remove(self, name: str) -> None:
        super()._on_remove(name)
        self._written.discard(name)

    def _on_remove_dir(self, name: str) -> None:
        super()._on_remove_dir(name)
        self._written.discard(name)

    def prepare_for_real_programs(self) -> None:
        """Give the host's files the modes that built-in containers have set, as for a script."""
        for name in self._written:
            # The node itself must still be able to use them.
            mode = self.mode_of(name) & 0o1777 | (0o700 if self.is_dir(name) else 0o600)
            with contextlib.suppress(OSError):  # a real program has removed it, or made it its own
                self._kept.set_mode(name, mode)
        self._written.clear()

    def clear(self) -> None:
        """Free the memory; the directory stays until the pod has ended."""
        self._files.clear()
