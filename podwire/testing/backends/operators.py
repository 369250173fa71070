"""Adapts the code of ``podwire nodes`` to the Python API and to virtual time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.client.operator import Operator
from podwire.emulator.base.user_warnings import defer_warning

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.virtual.cluster import VirtualCluster
    from podwire.emulator.host.control.supervisor import SupervisorClient
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.faults import Fault


class PythonOperator(Operator):
    """Prints nothing, and names methods instead of subcommands."""

    force_option = "force=True"
    no_racks = "rack: this cluster has no racks; create it with Cluster(racks=…)"

    def how_to(self, action: str, node: str) -> str:
        """See ``Operator``."""
        return f"{action}_node({node!r})"

    def logs_hint(self) -> str:
        """See ``Operator``."""
        return "diagnose() looks for the cause"

    def report(self, text: str) -> None:
        """See ``Operator``."""

    def report_wait(self, reason: str) -> None:
        """See ``Operator``."""

    def warn(self, text: str) -> None:
        """See ``Operator``."""
        defer_warning(text)


class VirtualOperator(PythonOperator):
    """Operates a cluster in virtual time."""

    def __init__(self, cluster: VirtualCluster) -> None:
        super().__init__(cluster.plan.spec.name)
        self._cluster = cluster

    async def status(self) -> ClusterStatus:
        """See ``Operator``."""
        return self._cluster.status()

    def supervisor(self, status: ClusterStatus) -> SupervisorClient:
        """See ``Operator``."""
        return self._cluster.supervisor_client()

    def api(self, status: ClusterStatus) -> RestClient:
        """See ``Operator``."""
        return self._cluster.make_client()

    def faults(self, status: ClusterStatus) -> Sequence[Fault]:
        """See ``Operator``."""
        return self._cluster.fault_store.read()[1]

    async def write_fault(self, status: ClusterStatus) -> str:
        """See ``Operator``.  A simulation does not depend on the host's free space."""
        return ""
