"""Corrects the advice of nodes that wait for their pod network.

A node cannot see how far the installation has come, so it always names the network's manifest.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.running_cluster import RunningCluster
from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor_messages import AWAITS_NETWORK

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus


async def correct_advice(status: ClusterStatus) -> None:
    """Give these nodes' ``faults`` the remedy of ``podwire diagnose``, if it has another one."""
    nodes = [
        node
        for node in machines_of(status)
        if any(text.startswith(AWAITS_NETWORK) for text in node.get("faults", ()))
    ]
    if not nodes or not status["controlplane"].get("ready"):
        return
    from podwire.diagnosis.core.routing.installation import lack_of
    from podwire.diagnosis.core.routing.missing_network import awaited_pods
    from podwire.diagnosis.gather import gather

    try:
        async with RunningCluster(status["name"]).client(status, "podwire-status") as api:
            evidence = await gather(api, status, lean=True, reviews_dns=False)
    except PodwireError, OSError:
        return  # The status must be shown also without access to the API.
    pods = awaited_pods(evidence)
    for node in nodes:
        if node["name"] in pods and (lack := lack_of(evidence, pods[node["name"]])):
            advice = f"NotReady, because {lack.clause}. {lack.remedy}"
            node["faults"] = [advice if x.startswith(AWAITS_NETWORK) else x for x in node["faults"]]
