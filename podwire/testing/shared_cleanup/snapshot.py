"""Records a shared cluster's objects before a test, and returns the cluster to them afterwards."""

from __future__ import annotations

import contextlib
import os
import time
from typing import TYPE_CHECKING

from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import fetch_status
from podwire.cluster.state.contents import JOURNAL
from podwire.emulator.kube.changes.reading import forget_changes
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.etcd.client import EtcdClient
from podwire.testing.cleanup import Cleanup
from podwire.testing.shared_cleanup import changes
from podwire.testing.shared_cleanup.inventory import EMPTY
from podwire.testing.shared_cleanup.nodes import Place, places_of, restore_nodes

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault
    from podwire.testing.cleanup import Changes
    from podwire.testing.cluster import Cluster
    from podwire.testing.shared_cleanup.inventory import Inventory

    Refresh = Callable[[Inventory], Awaitable[Inventory]]


class Snapshot:
    """The objects of a cluster before a test."""

    def __init__(self) -> None:
        self._before = EMPTY
        self._nodes: list[Place] = []
        # Those of fixtures with a wider scope, which outlast the test.
        self._faults: list[Fault] = []
        # False from the start of a test until its changes are undone.
        self._is_clean = True
        # The Unix time at which the test began, and the state of the journal's file then.
        self._began_at = 0.0
        self._journal_stamp: tuple[int, int] | None = None

    @classmethod
    async def take(cls, cluster: Cluster) -> Snapshot:
        """Record the objects of a new cluster, once all of them exist."""
        if cluster.has_dns:
            await cluster.wait("deployment/coredns", namespace="kube-system")
        snapshot = cls()
        await snapshot.update(cluster.name)
        snapshot._is_clean = True
        return snapshot

    async def update(self, cluster: str) -> None:
        """Record what has changed between two tests, unless the last cleanup failed."""
        if self._is_clean:
            status = await fetch_status(cluster)
            async with _reading(status) as refresh:
                self._before = await refresh(self._before)
            self._nodes = places_of(status)
            self._faults = [*injector_of(status).faults()]
            self._began_at, self._journal_stamp = time.time(), _journal_stamp(status)
        self._is_clean = False

    async def restore(self, cluster: str) -> bool:
        """Heal the test's faults, and undo its changes; raises PodwireError if that fails.

        Returns whether nodes were added or removed.
        """
        status = await fetch_status(cluster)
        has_other_nodes = places_of(status) != self._nodes
        injector = injector_of(status)
        await injector.heal([each for each in injector.faults() if each not in self._faults])
        async with _reading(status) as refresh:
            now = await refresh(self._before)
            # Connecting to the API server takes longer than all the rest.
            found = changes.compare(self._before.objects, now.objects)
            has_changes = found.added or found.modified or found.deleted
            if has_changes or has_other_nodes or _journal_stamp(status) != self._journal_stamp:

                async def compare() -> Changes:
                    nonlocal now
                    now = await refresh(now)
                    return changes.compare(self._before.objects, now.objects)

                async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
                    cleanup = Cleanup(client, is_exclusive=True)
                    if has_other_nodes:
                        await self._restore_nodes(cluster, cleanup, compare)
                    await cleanup.run(compare)
                    # Neither this test nor its cleanup is a cause of the next one's failure.
                    await forget_changes(client, self._began_at)
        self._is_clean = True
        return has_other_nodes

    async def _restore_nodes(
        self, cluster: str, cleanup: Cleanup, compare: Callable[[], Awaitable[Changes]]
    ) -> None:
        # The test's webhooks and policies could keep a node from registering.
        found = await compare()
        await cleanup.remove(found, [key for key in found.added if found.now[key].is_gatekeeper])
        removed = await restore_nodes(cluster, self._nodes)
        found = await compare()
        pods = {key: each.obj for key, each in found.now.items() if each.resource.plural == "pods"}
        stranded = [key for key, pod in pods.items() if pod["spec"].get("nodeName") in removed]
        await cleanup.remove(found, stranded)
        cleanup.expect_rollouts(found.before)


def _journal_stamp(status: ClusterStatus) -> tuple[int, int] | None:
    """Return a value that differs after each entry in the journal of changes."""
    try:
        stat = os.stat(os.path.join(status["directory"], JOURNAL))
    except OSError:
        return None
    return stat.st_mtime_ns, stat.st_size


@contextlib.asynccontextmanager
async def _reading(status: ClusterStatus) -> AsyncGenerator[Refresh]:
    """Provide the function that refreshes an inventory of this cluster."""
    async with EtcdClient(tuple(status["etcd"]["endpoints"])) as etcd:
        if "kubernetes" not in status["controlplane"]:
            yield lambda inventory: inventory.refreshed(etcd)
            return
        from podwire.testing.shared_cleanup.real_inventory import RealReader

        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            reader = RealReader(client)
            await reader.wait_until_ready()
            yield lambda inventory: reader.refreshed(inventory, etcd)
