"""Keeps the files of a removed node's persistent volumes, and reports them to the user."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.persistentvolume.removed_node import FILES_ON_NODE
from podwire.agents.kubelet.core.volumes import directory_of
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.placement import volume_fits_node
from podwire.emulator.kube.client.resource import NODES, PERSISTENTVOLUMES
from podwire.emulator.userland.shell.files import normalize

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.kube.client.rest import RestClient


class NodeVolume(NamedTuple):
    """A PersistentVolume that has files on a node, or can be used only there."""

    name: str
    # Its directory, as the node sees it.
    path: str
    # No other node can use it.
    needs_node: bool


async def mark_volumes(client: RestClient, node: str, root: Path | None) -> list[NodeVolume]:
    """Find the volumes of the Kubernetes node whose files are in ``root``.

    Those that need the node are annotated, so that the controller marks them when it is gone.
    Without ``root`` the node is on another machine, and any volume may have files there.
    """
    volumes = (await client.list(PERSISTENTVOLUMES)).items
    if not volumes:
        return []
    nodes = {name_of(each): each for each in (await client.list(NODES)).items}
    # 'kubectl delete node' may have come first.
    unlisted: dict[str, Any] = {
        "metadata": {"name": node, "labels": {"kubernetes.io/hostname": node}}
    }
    leaving = nodes.pop(node, unlisted)
    found = []
    for volume in volumes:
        path = normalize(directory_of(volume))
        has_files = root is not None and _has_files(root, path)
        fits_another = any(volume_fits_node(volume, other) for other in nodes.values())
        needs_node = not fits_another and (has_files or volume_fits_node(volume, leaving))
        if needs_node:
            body = {"metadata": {"annotations": {FILES_ON_NODE: node}}}
            try:
                await client.patch(PERSISTENTVOLUMES, "", name_of(volume), body, "merge")
            except ApiError as error:
                if not error.is_not_found:
                    raise
        if has_files or needs_node or root is None:
            found.append(NodeVolume(name_of(volume), path, needs_node))
    return found


def _has_files(root: Path, path: str) -> bool:
    return os.path.lexists(f"{root}{path}")


def describe_volume(volume: NodeVolume, node: str, root: Path | None, remedy: str) -> str:
    """What the removal of ``node`` means for a volume; ``remedy`` adds the node again."""
    files = "it has no files"
    if root is None:
        files = f"its files are kept on that node's machine, in nodes/{node}{volume.path}"
    elif _has_files(root, volume.path):
        files = f"its files are kept in {root}{volume.path}"
    effect = "is unusable without" if volume.needs_node else "does not have the same files without"
    return (
        f"persistent volume {volume.name} {effect} {node}; {files}; "
        f"{remedy} makes it available again"
    )
