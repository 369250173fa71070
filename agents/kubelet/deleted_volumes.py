"""Removes the files of deleted volumes when the provisioner asks for it; see ``local_path``."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.files.removal import remove
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.local_path import points_into, requested_removals
from podwire.emulator.kube.client.resource import NODES

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from podwire.agents.kubelet.node_runtime import NodeRuntime


async def remove_deleted_volumes(runtime: NodeRuntime, node: Mapping[str, Any] | None) -> None:
    """Carry out the requests on a Node; those for volumes that are still mounted wait."""
    if node is None or not runtime.pods.synced.is_set():
        return
    log = runtime.role.log
    done: dict[str, None] = {}
    for key, directory in requested_removals(node).items():
        if runtime.content.has_volume_in(directory):
            continue
        done[key] = None
        pods = runtime.pods.lister.list()
        if any(
            points_into(each, directory) for pod in pods for each in items(pod, "spec", "volumes")
        ):
            log.info("keeping %s of a deleted volume: a pod has it as a hostPath", directory)
            continue
        try:
            _remove_below(runtime.config.state_dir, directory)
        except OSError as error:
            log.warning("cannot remove %s of a deleted volume: %s", directory, error)
    if done:
        patch = {"metadata": {"annotations": done}}
        try:
            await runtime.client.patch(NODES, "", name_of(node), patch, "merge")
        except (ApiError, ApiUnreachableError) as error:
            log.info("cannot report the removal of deleted volumes: %s", error)


def _remove_below(root: Path, directory: str) -> None:
    path = root.resolve() / directory.lstrip("/")
    if os.path.realpath(path) != str(path) or os.path.ismount(path):
        raise OSError("a link or a mount leads to files outside the node")
    remove(str(path))
