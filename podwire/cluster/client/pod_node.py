"""Finds the node that runs a pod."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.client.status import check_api_server
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus


async def node_of(status: ClusterStatus, namespace: str, pod: str) -> ComponentStatus | None:
    """Return the node of a pod; None if the pod does not exist or has no node yet."""
    check_api_server(status)
    async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
        try:
            name = (await client.get(PODS, namespace, pod))["spec"].get("nodeName")
        except ApiError as error:
            if error.status != 404:
                raise
            return None
    return next((node for node in status["nodes"] if node.get("node_name") == name), None)
