"""Shared by the subcommands that operate on a running cluster."""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.cli.selection import add_name_option as add_name_option
from podwire.cluster.client import status
from podwire.cluster.state.contents import ROSTER
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.host.sockets.control import DisconnectedError

if TYPE_CHECKING:
    import argparse
    from collections.abc import Coroutine

    from podwire.cluster.faults.injector import Injector
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

# Reads of the status after a disconnection; on a busy host, it shows a lost machine late.
DISCONNECTED_ATTEMPTS = 8
_NAMES_LOST: Final = re.compile(r"machine \S+ has not responded")


class RunningCluster:
    """How a subcommand's ``execute`` reaches a cluster of processes; the browser replaces it.

    The methods import what they need, because most subcommands use only some of them.
    """

    transport: Connector = UNIX_SOCKETS

    def __init__(self, name: str) -> None:
        self.name = name

    async def status(self) -> ClusterStatus:
        """Return the current status document."""
        return await status.fetch_status(self.name)

    def client(self, known: ClusterStatus, user_agent: str) -> RestClient:
        """Return a client of the API server, to use with ``async with``."""
        from podwire.emulator.kube.client.config import KubeConfig
        from podwire.emulator.kube.client.rest import MAX_INFLIGHT, RestClient

        return RestClient(
            KubeConfig.from_file(known["kubeconfig"]),
            user_agent=user_agent,
            max_inflight=status.MAX_NEAR_CONNECTIONS if status.is_api_near(known) else MAX_INFLIGHT,
        )

    async def injector(self, known: ClusterStatus) -> Injector:
        """Return the fault injector, for the cluster with this status."""
        from podwire.cluster.client.faults import injector_of

        return injector_of(known)


def with_lost_machines(error: PodwireError, cluster: str) -> str:
    """Return the text of an error; that of a failed connection also names the lost machines."""
    text = str(error)
    has_failed = not isinstance(error, UsageError) or text.startswith("nothing is listening")
    if not has_failed or _NAMES_LOST.search(text):
        return text
    attempts = DISCONNECTED_ATTEMPTS if isinstance(error, DisconnectedError) else 1
    return "; ".join([text, *lost_machines(cluster, attempts)])


def lost_machines(cluster: str, attempts: int = 1) -> list[str]:
    """After a failure, return a text for each lost machine; call it outside an event loop."""
    with contextlib.suppress(PodwireError, OSError):
        if (cluster_directory(cluster) / ROSTER).exists():
            for _ in range(attempts):
                time.sleep(status.LOSS_REPORT_S)
                if lost := status.lost_machines(run_async(status.fetch_status(cluster))):
                    return lost
    return []


async def fetch_status(args: argparse.Namespace) -> ClusterStatus:
    """The status of the cluster that was named; see ``cluster/client/status.py``."""
    return await status.fetch_status(args.name)


async def node_socket(args: argparse.Namespace, node: str, *, hint: str = "") -> str:
    """The control socket of a node that answers; see ``cluster/client/status.py``."""
    return await status.node_socket(args.name, node, hint=hint)


def run_async[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a subcommand's coroutine."""
    return asyncio.run(main)
