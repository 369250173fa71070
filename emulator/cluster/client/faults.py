"""Connects the fault injector to a running cluster of processes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.cluster.client.status import check_api_server, supervisor_of
from podwire.emulator.cluster.faults.injector import Injector
from podwire.emulator.cluster.faults.stores import FileStore

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.faults import ProcessFault


def injector_of(status: ClusterStatus) -> Injector:
    """Return the injector for the cluster with this status."""

    async def list_objects(resource: Resource) -> Sequence[Mapping[str, Any]]:
        check_api_server(status)
        # Importing the client takes longer than all the rest of a command that names only nodes.
        from podwire.emulator.kube.client.config import KubeConfig
        from podwire.emulator.kube.client.rest import RestClient

        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            return (await client.list(resource)).items

    return Injector(status, FileStore(Path(status["directory"])), _Supervised(status), list_objects)


def failed_servers(status: ClusterStatus) -> str:
    """Name the failed servers, without which no node becomes ready; "" if both work."""
    return " and ".join(name for name in ("etcd", "controlplane") if status[name].get("fault"))


class _Supervised:
    """Has the supervisor signal and restart processes; see ``ProcessControl``."""

    def __init__(self, status: ClusterStatus) -> None:
        self._status = status

    async def fail(self, fault: ProcessFault) -> None:
        async with supervisor_of(self._status) as supervisor:
            await supervisor.fail(fault.machine, fault.kind, fault.delay_s)

    async def heal(self, names: Sequence[str]) -> None:
        async with supervisor_of(self._status) as supervisor:
            await asyncio.gather(*(supervisor.heal(name, names) for name in names))
