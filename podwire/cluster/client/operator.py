"""How the code that adds and removes nodes reaches a cluster and reports to its user."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import fetch_status, supervisor_of
from podwire.cluster.client.storage_health import write_fault
from podwire.emulator.base.commands import suggest

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor import SupervisorClient
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.faults import Fault

# How often an operation that waits checks for a new fault; a large cluster's status is costly.
FAULT_POLL_S: Final = 1.0


class Operator:
    """Operates a cluster of processes from a terminal; ``podwire.Cluster`` has subclasses."""

    # The parts of messages that depend on the user's interface.
    force_option = "--force"
    no_racks = "--rack: this cluster has no racks; see 'podwire up --racks'"

    def __init__(self, name: str, context: str = "") -> None:
        """``context`` is that of the kubeconfig; the default is its current one."""
        self._context = context
        self._name = name

    async def status(self) -> ClusterStatus:
        """Return the current status document."""
        return await fetch_status(self._name)

    def supervisor(self, status: ClusterStatus) -> SupervisorClient:
        """Return a client of the supervisor; raise UsageError if there is none."""
        return supervisor_of(status)

    def api(self, status: ClusterStatus) -> RestClient:
        """Create a client of the API server."""
        from podwire.emulator.kube.client.config import KubeConfig
        from podwire.emulator.kube.client.rest import RestClient

        return RestClient(KubeConfig.from_file(status["kubeconfig"], self._context))

    def faults(self, status: ClusterStatus) -> Sequence[Fault]:
        """Return the active faults, at least those of links."""
        return injector_of(status).faults()

    async def write_fault(self, status: ClusterStatus) -> str:
        """Return why the cluster cannot store changes; "" if it can."""
        return await write_fault(status)

    def how_to(self, action: str, node: str) -> str:
        """Return what the user types to "add" or "remove" a node."""
        return f"'{suggest(f'nodes {action}', node)}'"

    def logs_hint(self) -> str:
        """Return where to look for the reason that a node is not ready."""
        return f"see '{suggest('logs')}'"

    def report(self, text: str) -> None:
        """Report progress."""
        print(text, flush=True)

    def report_wait(self, reason: str) -> None:
        """Report why there is no progress."""
        print(f"waiting: {reason}", file=sys.stderr)

    def warn(self, text: str) -> None:
        """Report an effect that the user may not expect."""
        print(f"warning: {text}", file=sys.stderr)
