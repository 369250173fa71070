"""Records a shared cluster's objects before a test, and returns the cluster to them afterwards."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import os
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.faults import injector_of
from podwire.cluster.client.status import fetch_status
from podwire.cluster.state.contents import JOURNAL
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.changes.reading import forget_changes
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import RestClient
from podwire.etcd.client import EtcdClient
from podwire.testing.conditions import is_ready
from podwire.testing.finalizers import is_built_in
from podwire.testing.shared_cleanup import changes
from podwire.testing.shared_cleanup.inventory import DEFINITIONS, EMPTY
from podwire.testing.shared_cleanup.nodes import Place, places_of, restore_nodes

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault
    from podwire.testing.cluster import Cluster
    from podwire.testing.shared_cleanup.inventory import Inventory, Stored

    Refresh = Callable[[Inventory], Awaitable[Inventory]]

WORKLOADS: Final = ("deployments", "daemonsets", "statefulsets")
# Kinds that create other objects, and kinds that contain them.
OWNERS: Final = (*WORKLOADS, "replicasets", "cronjobs", "jobs")
CONTAINERS: Final = ("namespaces", DEFINITIONS)
TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.01
# How long the cluster's controllers get to remove their own finalizers.
FINALIZERS_S: Final = 5.0
# An object that keeps changing after this many writes is maintained by the cluster.
MAX_WRITES: Final = 3
# Objects that an error names.
MAX_NAMED: Final = 5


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
            has_changes = any(changes.compare(self._before.objects, now.objects))
            if has_changes or has_other_nodes or _journal_stamp(status) != self._journal_stamp:
                async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
                    cleanup = _Cleanup(client, self._before.objects)
                    if has_other_nodes:
                        await cleanup.remove_gatekeepers(now)
                        removed = await restore_nodes(cluster, self._nodes)
                        await cleanup.replace_pods(await refresh(now), removed)
                        now = await refresh(now)
                    await cleanup.run(refresh, now)
                    # Neither this test nor its cleanup is a cause of the next one's failure.
                    await forget_changes(client, self._began_at)
        self._is_clean = True
        return has_other_nodes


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


class _Cleanup:
    """Undoes changes in rounds, until none is left."""

    def __init__(self, client: RestClient, before: Mapping[str, Stored]) -> None:
        self._client = client
        self._before = before
        self._now = before
        self._writes = collections.Counter[str]()
        self._errors: dict[str, str] = {}
        self._patient_until = asyncio.get_running_loop().time() + FINALIZERS_S

    async def remove_gatekeepers(self, now: Inventory) -> None:
        """Delete the test's webhooks and policies, which could keep a node from registering."""
        self._now = now.objects
        await self._for_each(self._remove, self._gatekeepers(self._changes().added))

    def _gatekeepers(self, keys: Iterable[str]) -> set[str]:
        return {key for key in keys if changes.is_gatekeeper(self._now[key])}

    async def replace_pods(self, now: Inventory, nodes: set[str]) -> None:
        """Delete the pods of removed nodes, and have ``run`` wait for all workloads."""
        self._now = now.objects
        stranded = {
            key
            for key, each in self._now.items()
            if each.resource.plural == "pods" and each.obj["spec"].get("nodeName") in nodes
        }
        await self._for_each(self._remove, stranded)
        self._writes.update(dict.fromkeys(self._before, 0))

    async def run(self, refresh: Refresh, now: Inventory) -> None:
        left: list[str] = []
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    self._now = now.objects
                    found = self._changes()
                    left = [*found.added, *found.modified, *found.deleted, *self._rolling_out()]
                    if not left:
                        return
                    await self._undo(found)
                    await asyncio.sleep(POLL_S)
                    now = await refresh(now)
        except TimeoutError:
            known = {**self._before, **self._now}
            names = (f"{known[key]}{self._errors.get(key, '')}" for key in left[:MAX_NAMED])
            raise PodwireError(
                f"cleanup of the shared cluster did not finish within {TIMEOUT_S:.0f} s; "
                f"remaining: {', '.join(names)}"
            ) from None

    def _changes(self) -> changes.Changes:
        found = changes.compare(self._before, self._now)
        modified = [key for key in found.modified if self._writes[key] < MAX_WRITES]
        return found._replace(modified=modified)

    def _rolling_out(self) -> list[str]:
        """The workloads that were ready before the test, were restored, and are not ready yet."""
        return [
            key
            for key in self._writes
            if self._before[key].resource.plural in WORKLOADS
            and is_ready(self._before[key].obj)
            and not (key in self._now and is_ready(self._now[key].obj))
        ]

    async def _undo(self, found: changes.Changes) -> None:
        def select(keys: Iterable[str], plurals: tuple[str, ...]) -> set[str]:
            return {key for key in keys if self._stored(key).resource.plural in plurals}

        added = {*found.added}
        if gatekeepers := self._gatekeepers(added):
            await self._for_each(self._remove, gatekeepers)
            return
        # Workloads come last, so that their new pods get the original configuration.
        originals = {*found.modified, *found.deleted}
        first, last = select(originals, CONTAINERS), select(originals, OWNERS)
        for keys in (first, originals - first - last, last):
            await self._for_each(self._restore, keys)
        # The garbage collector would delete an original that is still owned by a new object.
        if any(self._has_new_owner(key) for key in found.modified):
            return
        first, last = select(added, OWNERS), select(added, CONTAINERS)
        for keys in (first, added - first - last, last):
            await self._for_each(self._remove, keys)

    def _stored(self, key: str) -> Stored:
        return self._now.get(key) or self._before[key]

    def _has_new_owner(self, key: str) -> bool:
        old, new = self._before[key], self._now[key]
        owners = new.metadata.get("ownerReferences")
        return bool(owners != changes.restored(old, new)["metadata"].get("ownerReferences"))

    async def _for_each(self, work: Callable[[str], Awaitable[None]], keys: set[str]) -> None:
        async def attempt(key: str) -> None:
            try:
                await work(key)
            except ApiError as error:  # the next round tries again
                self._errors[key] = f" ({error})"

        await asyncio.gather(*map(attempt, sorted(keys)))

    async def _remove(self, key: str) -> None:
        stored = self._now[key]
        if changes.is_terminating(stored):
            await self._finalize(stored)
            if stored.resource.plural != "pods":  # those may still have a grace period
                return
        await self._client.delete(
            *stored.address,
            grace_period_s=0,
            propagation_policy="Background",
            uid=stored.metadata.get("uid", ""),
        )

    async def _finalize(self, stored: Stored) -> None:
        """Remove the finalizers of a terminating object, whose controllers ended with the test."""
        is_patient = asyncio.get_running_loop().time() < self._patient_until
        # A namespace or definition must wait for its contents.
        keeps_built_in = is_patient or stored.resource.plural in CONTAINERS
        names = stored.metadata.get("finalizers") or []
        if (kept := [n for n in names if keeps_built_in and is_built_in(n)]) != names:
            await self._client.patch(*stored.address, {"metadata": {"finalizers": kept}})
        elif stored.resource.plural == "namespaces":
            names = (stored.obj.get("spec") or {}).get("finalizers") or []
            if (kept := [name for name in names if name == "kubernetes"]) != names:
                current = await self._client.get(*stored.address)
                current["spec"] = {"finalizers": kept}
                await self._client.update(stored.resource, current, subresource="finalize")

    async def _restore(self, key: str) -> None:
        old, new = self._before[key], self._now.get(key)
        if new is not None and changes.is_terminating(new):
            await self._remove(key)
            return
        if new is None:
            await self._client.create(old.resource, changes.recreated(old))
        elif not await self._update(old, new):
            await self._remove(key)
            return
        self._writes[key] += 1

    async def _update(self, old: Stored, new: Stored) -> bool:
        """Undo a modification; False if the test replaced or froze the object, which must go."""
        current = new._replace(obj=await self._client.get(*new.address))
        try:
            await self._client.update(old.resource, changes.restored(old, current))
        except ApiError as error:
            is_replaced = new.metadata.get("uid") != old.metadata.get("uid")
            if error.status == 422 and (is_replaced or new.obj.get("immutable")):
                return False
            raise
        return True
