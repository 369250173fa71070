"""How the local path provisioner asks a node to remove the files of a deleted volume (pure).

The request is an annotation of the Node, which the kubelet removes when it is done.  It therefore
survives a restart of either side.  A node never infers a deletion from a missing PersistentVolume:
that may have had the policy Retain, or etcd may have been restored.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import annotations_of

if TYPE_CHECKING:
    from collections.abc import Mapping

# Where the provisioner makes its directories.
FOLDER: Final = "/opt/local-path-provisioner"
# The annotation's key is this prefix and the volume's name; its value is the directory.
REMOVE_FILES: Final = "deleted-volume.podwire.dev/"


def is_provisioned(directory: str, volume: str) -> bool:
    """Return whether a directory is one that the provisioner makes for the volume of that name."""
    parent, name = posixpath.split(directory)
    return parent == FOLDER and name.startswith(f"{volume}_") and name.isprintable()


def requested_removals(node: Mapping[str, Any]) -> dict[str, str]:
    """Return the directories that a node is asked to remove, by the keys of their annotations."""
    return {
        key: directory
        for key, directory in annotations_of(node).items()
        if key.startswith(REMOVE_FILES)
        and is_provisioned(directory, key.removeprefix(REMOVE_FILES))
    }


def points_into(source: Mapping[str, Any], directory: str) -> bool:
    """Return whether a pod's volume or a PersistentVolume's spec has its path in a directory."""
    path = dig(source, "hostPath", "path") or dig(source, "local", "path") or ""
    return f"/{posixpath.normpath(path).strip('/')}/".startswith(f"{directory}/")
