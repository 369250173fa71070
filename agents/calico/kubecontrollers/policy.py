"""The controller that copies Kubernetes' objects into Calico's datastore (shell).

Upstream has a controller for each kind.  Here one task compares all objects on both sides and
writes what differs, each by compare-and-swap, so it does no harm if two of them run.

A change on either side compares only the object that it concerns.  All are compared at the start,
after an error, and periodically.
"""

from __future__ import annotations

import asyncio
import functools
import logging
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.kubecontrollers.core.changes import Changes
from podwire.agents.calico.kubecontrollers.core.mirroring import (
    PREFIXES,
    Cluster,
    Source,
    Writes,
    plan,
)
from podwire.agents.calico.resources.annotations import requested_bgp
from podwire.agents.calico.resources.errors import (
    AlreadyExistsError,
    DatastoreError,
    DoesNotExistError,
)
from podwire.agents.calico.resources.kinds import labels_of, name_of, namespace_of
from podwire.agents.calico.store.datastore import MAX_TXN_OPS
from podwire.agents.calico.store.mirror import Mirror
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.resource import (
    NAMESPACES,
    NETWORKPOLICIES,
    NODES,
    PODS,
    SERVICEACCOUNTS,
)
from podwire.etcd.client import EtcdError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.agents.calico.kubecontrollers.cluster_policies import ClusterPolicies
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.kube.client.informer import SharedInformers

# Wait this long after a change, to handle several together.
BATCH_S: Final = 0.01
# After an update conflict or an error of etcd.
RETRY_S: Final = 0.5
# How often everything is compared without a change (upstream's reconcilerPeriod, 5 minutes).
RESYNC_S: Final = 300.0


class PolicyController:
    """Keeps profiles, policies and labels in sync; ``run`` returns only when cancelled."""

    def __init__(
        self,
        client: ResourceClient,
        datastore: Datastore,
        informers: SharedInformers,
        log: logging.Logger,
        *,
        on_synced: Callable[[], None] = lambda: None,
        cluster_policies: ClusterPolicies | None = None,
    ) -> None:
        """Create it before the informers run; ``on_synced`` is called after the first sync."""
        self._client = client
        self._log = log
        self._informers = informers
        self._on_synced = on_synced
        self._dirty = asyncio.Event()
        self._changes = Changes()
        self._rejected: set[str] = set()
        self._mirror = Mirror(datastore, PREFIXES, self._keys_changed, log)
        # In the order of the fields of ``Cluster``.
        kinds = (NAMESPACES, SERVICEACCOUNTS, NETWORKPOLICIES, PODS, NODES)
        self._listers = {each.kind: informers.informer(each).lister for each in kinds}
        for each in kinds:
            informers.informer(each).add_handler(functools.partial(self._object_changed, each.kind))
        self._converted = cluster_policies.converted if cluster_policies else {}
        if cluster_policies:
            cluster_policies.on_change = self._source_changed

    def _object_changed(
        self, kind: str, event: str, old: dict[str, Any] | None, new: dict[str, Any] | None
    ) -> None:
        # Only labels and BGP annotations matter; a node's status changes all the time.
        if (
            kind == NODES.kind
            and old is not None
            and new is not None
            and labels_of(old) == labels_of(new)
            and requested_bgp(old) == requested_bgp(new)
        ):
            return
        changed = new or old or {}
        self._source_changed(Source(kind, namespace_of(changed), name_of(changed)))

    def _source_changed(self, source: Source) -> None:
        self._changes.note_source(source)
        self._dirty.set()

    def _keys_changed(self, keys: tuple[str, ...]) -> None:
        self._changes.note_keys(self._mirror.items, keys)
        self._dirty.set()

    async def run(self) -> None:
        """Sync after every change until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._mirror.run(), name="kube-controllers.datastore")
            group.create_task(self._sync_loop(), name="kube-controllers.policy")

    async def _sync_loop(self) -> None:
        await self._informers.wait_synced()
        await self._mirror.synced.wait()
        first = True
        while True:
            self._dirty.clear()
            settled = await self._sync()
            self._changes.needs_full_sync |= not settled
            if first and settled:
                first = False
                self._on_synced()
            if not await wait_for_event(self._dirty, RESYNC_S if settled else RETRY_S):
                self._changes.needs_full_sync = True
                continue
            await asyncio.sleep(BATCH_S)

    def _plan(self) -> Writes:
        sources, keys = self._changes.take()
        items = self._mirror.items
        if self._changes.needs_full_sync:
            self._changes.needs_full_sync = False
            everything = [tuple(lister.list()) for lister in self._listers.values()]
            return plan(Cluster._make((*everything, tuple(self._converted.values()))), items)
        changed = []
        for kind, lister in self._listers.items():
            found = (lister.get(each.namespace, each.name) for each in sources if each.kind == kind)
            changed.append(tuple(filter(None, found)))
        converted = tuple(filter(None, map(self._converted.get, sources)))
        return plan(Cluster._make((*changed, converted)), {key: items[key] for key in keys})

    async def _sync(self) -> bool:
        """Write what differs; returns False if a write should be retried."""
        writes = self._plan()
        settled = True
        for start in range(0, len(writes.create), MAX_TXN_OPS):
            settled &= await self._create(writes.create[start : start + MAX_TXN_OPS])
        for resource in writes.update:
            settled &= await self._try(self._client.update, resource)
        for resource in writes.delete:
            settled &= await self._try(self._delete, resource)
        return settled

    async def _create(self, resources: Sequence[Resource]) -> bool:
        """Create resources together, since felix updates the kernel after each transaction."""
        if len(resources) == 1:
            return await self._try(self._client.create, resources[0])
        try:
            await self._client.create_all(resources)
        except AlreadyExistsError:
            return False  # the mirror is behind; its next change starts another sync
        except UsageError, DatastoreError, EtcdError:
            # One bad resource fails the whole transaction, so halving isolates it from the others.
            half = len(resources) // 2
            return await self._create(resources[:half]) & await self._create(resources[half:])
        return True

    async def _try(
        self, write: Callable[[Resource], Awaitable[object]], resource: Resource
    ) -> bool:
        label = f"{resource['kind']} {namespace_of(resource)}/{name_of(resource)}"
        try:
            await write(resource)
        except AlreadyExistsError, DoesNotExistError:
            # The mirror is behind; its next change starts another sync.
            return True
        except UsageError as error:
            # Retrying does not help; logged once for each object.
            if label not in self._rejected:
                self._rejected.add(label)
                self._log.error("cannot write %s: %s", label, error)
            return True
        except (DatastoreError, EtcdError) as error:
            self._log.log(level_of(error, logging.INFO), "%s: %s; retrying", label, error)
            return False
        self._rejected.discard(label)
        return True

    async def _delete(self, resource: Resource) -> None:
        await self._client.delete(
            resource["kind"],
            name_of(resource),
            namespace_of(resource),
            resource_version=resource["metadata"]["resourceVersion"],
        )
