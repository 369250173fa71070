"""What a container has when a test's program replaces its image: tools, variables and volumes."""

from __future__ import annotations

import posixpath
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.empty_dirs import PODS
from podwire.emulator.host.oci.core.references import Reference
from podwire.emulator.userland.permissions import UNKNOWN_OWNER
from podwire.emulator.userland.shell.kept_files import KeptFiles
from podwire.emulator.userland.workloads.image import DEFAULT_ENV, ETC_FILES, Image, PulledImage
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.spec import ContainerSpec
    from podwire.agents.kubelet.node_runtime import NodeRuntime
    from podwire.emulator.host.control.node_messages import MountFields
    from podwire.emulator.userland.shell.files import MemoryFiles

# No image is pulled, so all replaced images report this digest.
DIGEST: Final = "sha256:" + b"podwire program".hex().ljust(64, "0")
# Probes and hooks need commands, and nothing tells which ones the replaced image has.  The name
# selects the largest set of built-in tools, and the user satisfies runAsNonRoot.
_TOOLS: Final = Image(
    names=("netshoot",),
    size_bytes=0,
    entrypoint=("program",),
    user="65535:65535",
    style="gnu",
    files=ETC_FILES,
)
ONLY_BUILT_IN_COMMANDS: Final = (
    "a test's program replaces this image, so the container has only built-in commands and the "
    "host programs of run(allow_programs=…)"
)


def replaced_image(spec: ContainerSpec) -> PulledImage:
    """Return the image of such a container; raises UsageError for an invalid name."""
    return PulledImage(Reference.parse(spec.image), DIGEST, _TOOLS)


def variables_of(container: Container) -> dict[str, str]:
    """Return the variables for the program, which keeps the host's search path and home."""
    is_home_set = any(each.get("name") == "HOME" for each in container.spec.env)
    of_host = {*DEFAULT_ENV, *(() if is_home_set else ("HOME",))}
    return {name: text for name, text in container.env.items() if name not in of_host}


def mounts_of(container: Container, uid: str, node: NodeRuntime) -> list[MountFields]:
    """Return the fields of a ``Mount`` for the root and each volume, and put these on disk."""
    # Most nodes never need it, and a browser lacks the modules that it imports.
    from podwire.agents.kubelet.volume_directories import directory_of

    root, found = node.config.state_dir, [("/", "", container.spec.read_only_root, "")]
    working = PurePosixPath(posixpath.normpath(container.spec.working_dir))
    for number, (path, volume, sub_path, is_read_only) in enumerate(container.files.mounts()):
        if path == ACCOUNT:
            continue  # every outside program gets these files
        if (folder := _folder_of(volume, root)) is None:
            new = root / PODS / uid / "copies" / f"{container.container_id[:24]}-{number}"
            folder = directory_of(volume, new, node.containers.remove)
        source, has_working = folder / sub_path.lstrip("/"), working.is_relative_to(path)
        if has_working and not is_read_only:
            (source / working.relative_to(path)).mkdir(parents=True, exist_ok=True)
        found.append((path, str(source), is_read_only, str(working) if has_working else ""))
    return found


def _folder_of(volume: MemoryFiles, root: Path) -> Path | None:
    """Return the directory of a volume; None if it is in memory and has no copy yet."""
    if volume.host_path:
        return root / volume.host_path.lstrip("/")
    if isinstance(volume, KeptFiles):
        return volume.folder
    return None if volume.copy is None else volume.copy.path


def undo_chown(container: Container, node: NodeRuntime) -> None:
    """Give a container's volumes back to root of the host, as which its program runs.

    Only in root's clusters can an earlier host program have changed an owner.
    """
    from podwire.agents.kubelet.volume_directories import return_to_root  # as in ``mounts_of``

    root = node.config.state_dir
    for _, volume, *_ in container.files.mounts():
        is_of_system = bool(volume.host_path) and volume.owner != UNKNOWN_OWNER
        if not is_of_system and (folder := _folder_of(volume, root)) is not None:
            return_to_root(folder, root)
