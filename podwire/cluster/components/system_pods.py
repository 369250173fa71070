"""Installs the DaemonSets of ``systemPods: true`` once; what the user deletes stays deleted."""

from __future__ import annotations

import asyncio
import hashlib
import json
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.journal.core.actors import CONTROL_PLANE_AGENT
from podwire.agents.node_base.core.system_pod import INSTALLED, SYSTEM_NAMESPACE
from podwire.agents.pod_network.config_maps import with_changed_lines
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    DAEMONSETS,
    NAMESPACES,
    SERVICEACCOUNTS,
)
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network import ControlPlane
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

RETRY_S: Final = 1.0
_RESOURCES: Final = {x.kind: x for x in (NAMESPACES, SERVICEACCOUNTS, CONFIGMAPS, DAEMONSETS)}


async def install(
    pods: Sequence[SystemPod], client: RestClient, env: RoleEnv, former: Sequence[SystemPod] = ()
) -> None:
    """Create what was never installed; retries until that succeeds.

    ``former`` are the same pods under the last pod network.  Only the lines in which their
    ConfigMaps differ then change, so that the user's edits stay.
    """
    before = {each.name: each.data for each in former}
    async with client:
        while True:
            try:
                for pod in pods:
                    await _install(pod, before.get(pod.name), client)
            except (ApiError, ApiUnreachableError) as error:
                env.log.log(level_of(error), "cannot install the system pods yet: %s", error)
                await asyncio.sleep(RETRY_S)
            else:
                return


async def until_created(pod: SystemPod, plane: ControlPlane) -> None:
    """Wait until the user has created a DaemonSet of this name."""
    await plane.serving.wait()
    exists = asyncio.Event()
    client = RestClient(plane.kubeconfig, user_agent=CONTROL_PLANE_AGENT)
    async with client, asyncio.TaskGroup() as group:
        selector = f"metadata.name={pod.name}"
        informer = Informer(client, DAEMONSETS, field_selector=selector, log=plane.env.log)
        informer.add_handler(lambda event, old, new: exists.set())
        watching = group.create_task(informer.run(), name="system-pods.awaited")
        await exists.wait()
        watching.cancel()


async def _install(pod: SystemPod, former: Mapping[str, str] | None, client: RestClient) -> None:
    """Create a pod's objects the first time; later, update its ConfigMap if its data has changed.

    A missing DaemonSet does not show whether the user has deleted it.  So an annotation of the
    system namespace records the installation, with a digest of the ConfigMap's data.
    """
    namespace = await client.get(NAMESPACES, "", SYSTEM_NAMESPACE)
    installed = (namespace["metadata"].get("annotations") or {}).get(INSTALLED + pod.name)
    digest = hashlib.sha256(json.dumps(dict(pod.data)).encode()).hexdigest()[:16]
    if installed == digest:
        return
    if installed is None:
        for obj in pod.manifest():
            await _create(client, _RESOURCES[obj["kind"]], obj)
    else:
        # Another cluster file overrides the whole ConfigMap.
        data = dict(pod.data)
        try:
            if former is not None:
                stored = await client.get(CONFIGMAPS, pod.namespace, pod.config_map)
                data = with_changed_lines(stored.get("data") or {}, former, data)
            await client.patch(CONFIGMAPS, pod.namespace, pod.config_map, {"data": data})
        except ApiError as error:
            if not error.is_not_found:
                raise
    done = {"metadata": {"annotations": {INSTALLED + pod.name: digest}}}
    await client.patch(NAMESPACES, "", SYSTEM_NAMESPACE, done)


async def _create(client: RestClient, resource: Resource, obj: Object) -> None:
    try:
        await client.create(resource, obj)
    except ApiError as error:
        if not error.is_already_exists:
            raise
