"""Client of the v3 resources: validates, fills in defaults, writes by compare-and-swap.

Source: projectcalico/calico libcalico-go/lib/clientv3.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import uuid
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ipam.core.block import ReleaseOptions
from podwire.agents.calico.ipam.core.check import tunnel_addresses
from podwire.agents.calico.ipam.core.model import block_prefix
from podwire.agents.calico.ipam.ipam import Ipam
from podwire.agents.calico.resources.errors import (
    AlreadyExistsError,
    DoesNotExistError,
    ErroredField,
    UpdateConflictError,
    ValidationError,
)
from podwire.agents.calico.resources.kinds import (
    KINDS,
    Resource,
    from_stored,
    key_of_resource,
    name_of,
    namespace_of,
    resource_key,
    resource_prefix,
    spec_of,
    to_stored,
)
from podwire.agents.calico.resources.net import read_cidr, read_ip
from podwire.agents.calico.resources.unenforced import (
    REJECTED,
    reject_restrictions,
    reject_unsupported_rules,
)
from podwire.agents.calico.resources.validation.policy import shown_name, storage_name
from podwire.agents.calico.resources.validation.pool import (
    check_changed_pool,
    check_overlap,
    default_pool_spec,
)
from podwire.agents.calico.resources.validation.resource import prepare
from podwire.agents.calico.store.datastore import Create, Delete, KVPair, Query, Update

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.base.clock import Clock

# Between disabling a pool and releasing its blocks, so that assignments under way can finish.
POOL_DISABLE_WAIT_S: Final = 0.5
# Update conflicts after which ``apply`` gives up (clientv3's maxApplyRetries).
APPLY_RETRIES: Final = 10
_POLICIES: Final = ("NetworkPolicy", "GlobalNetworkPolicy")


class ResourceClient:
    """Create, update, apply, delete, get and list of every kind."""

    def __init__(self, datastore: Datastore, clock: Clock, rng: random.Random) -> None:
        self._datastore = datastore
        self._clock = clock
        self._rng = rng
        self._ipam = Ipam(datastore, clock)

    async def get(self, kind: str, name: str, namespace: str = "") -> Resource:
        """Read one; DoesNotExistError names it as ``Kind(name)``."""
        key = self._key(kind, name, namespace)
        found = (await self._datastore.read(Query(key))).one(0)
        resource = self._from_datastore(found) if found else None
        if resource is None:
            raise DoesNotExistError(_label(kind, name, namespace), "<nil>")
        return resource

    async def list(self, kind: str, namespace: str = "") -> list[Resource]:
        """Read all of a kind, of one namespace if given, sorted by key."""
        prefix = resource_prefix(kind, namespace)
        found = (await self._datastore.read(Query(prefix, prefix=True))).results[0]
        shown = [self._from_datastore(kvp) for kvp in found]
        return [resource for resource in shown if resource is not None]

    async def read_kinds(self, *kinds: str) -> Sequence[Mapping[str, Resource]]:
        """Read all resources of some cluster-wide kinds in one request, each kind by name."""
        queries = (Query(resource_prefix(kind), prefix=True) for kind in kinds)
        return [
            {name_of(each): each for each in map(self._from_datastore, found) if each is not None}
            for found in (await self._datastore.read(*queries)).results
        ]

    async def create(self, resource: Resource) -> Resource:
        """Create a resource; raises AlreadyExistsError, ValidationError."""
        ready = await self._new(resource)
        stored = self._to_datastore(ready)
        try:
            revision = await self._datastore.commit(Create(key_of_resource(stored), stored))
        except AlreadyExistsError:
            raise AlreadyExistsError(_label_of(ready)) from None
        return _with_version(ready, revision)

    async def create_all(self, resources: Iterable[Resource]) -> None:
        """Create all resources with one transaction, or none; raises like ``create``."""
        stored = [self._to_datastore(await self._new(each)) for each in resources]
        await self._datastore.commit(*(Create(key_of_resource(each), each) for each in stored))

    async def _new(self, resource: Resource) -> Resource:
        if resource.get("metadata", {}).get("resourceVersion"):
            raise ValidationError(
                ErroredField(
                    "Metadata.ResourceVersion",
                    "field must not be set for a Create request",
                    resource["metadata"]["resourceVersion"],
                )
            )
        ready = prepare(resource)
        reject_unsupported_rules(ready)
        reject_restrictions(ready)
        if ready["kind"] == "IPPool":
            await self._check_new_pool(ready)
        metadata = ready["metadata"]
        if not metadata.get("creationTimestamp"):
            metadata["creationTimestamp"] = self._clock.rfc3339()
        if not metadata.get("uid"):
            metadata["uid"] = str(uuid.UUID(int=self._rng.getrandbits(128), version=4))
        return ready

    async def update(self, resource: Resource) -> Resource:
        """Replace a resource if its stored version is still ``metadata.resourceVersion``."""
        ready = prepare(resource)
        reject_unsupported_rules(ready)
        version = ready["metadata"].get("resourceVersion")
        if not version:
            raise ValidationError(
                ErroredField(
                    "Metadata.ResourceVersion", "field must be set for an Update request", ""
                )
            )
        label = _label_of(ready)
        if not str(version).isdigit():
            raise UpdateConflictError(label)
        if ready["kind"] == "IPPool":
            old = await self.get("IPPool", name_of(ready))
            check_changed_pool(old, ready)
        elif ready["kind"] in REJECTED:
            reject_restrictions(ready, await self.get(ready["kind"], name_of(ready)))
        stored = self._to_datastore(ready)
        kvp = KVPair(key_of_resource(stored), stored, int(version))
        try:
            revision = await self._datastore.commit(Update(kvp))
        except DoesNotExistError:
            raise DoesNotExistError(label, "<nil>") from None
        except UpdateConflictError:
            raise UpdateConflictError(label) from None
        return _with_version(ready, revision)

    async def exchange(self, old: Resource, new: Resource | None) -> None:
        """Replace or delete a resource in one write, even if its immutable fields change.

        Raises UpdateConflictError or DoesNotExistError if ``old`` is out of date.
        """
        key, revision = key_of_resource(old), int(old["metadata"]["resourceVersion"])
        if new is None:
            await self._datastore.commit(Delete(key, revision))
        else:
            stored = self._to_datastore(prepare(new))
            await self._datastore.commit(Update(KVPair(key, stored, revision)))

    async def apply(self, resource: Resource, *, keep_labels: bool = False) -> Resource:
        """Create a resource, or replace the stored one but for its uid and creation time.

        ``keep_labels`` merges the stored labels and annotations with the new ones, which win.
        """
        kind, name, namespace = resource["kind"], name_of(resource), namespace_of(resource)
        pinned = resource["metadata"].get("resourceVersion")
        for _ in range(APPLY_RETRIES):
            try:
                old = await self.get(kind, name, namespace)
            except DoesNotExistError:
                try:
                    return await self.create(resource)
                except AlreadyExistsError:
                    continue
            try:
                return await self.update(_merge(old, resource, keep_labels=keep_labels))
            except UpdateConflictError, DoesNotExistError:
                if pinned:
                    raise
        raise UpdateConflictError(_label_of(resource))

    async def replace(self, resource: Resource) -> Resource:
        """Replace a stored resource, merging its labels; raises DoesNotExistError."""
        kind, name, namespace = resource["kind"], name_of(resource), namespace_of(resource)
        pinned = resource["metadata"].get("resourceVersion")
        for _ in range(APPLY_RETRIES):
            old = await self.get(kind, name, namespace)
            try:
                return await self.update(_merge(old, resource, keep_labels=True))
            except UpdateConflictError:
                if pinned:
                    raise
        raise UpdateConflictError(_label_of(resource))

    async def delete(
        self, kind: str, name: str, namespace: str = "", *, resource_version: str = ""
    ) -> None:
        """Delete a resource; raises DoesNotExistError, or UpdateConflictError for another version.

        A Node's addresses and node-specific resources are deleted with it.  An IPPool is disabled
        first, and its blocks are released.
        """
        revision = int(resource_version) if resource_version.isdigit() else 0
        if kind == "IPPool":
            await self._release_pool(name, resource_version)
            revision = 0
        elif kind == "Node":
            await self._release_node(name)
        key = self._key(kind, name, namespace)
        try:
            await self._datastore.commit(Delete(key, revision))
        except DoesNotExistError:
            raise DoesNotExistError(_label(kind, name, namespace), "<nil>") from None

    async def _release_pool(self, name: str, resource_version: str) -> None:
        pool = await self.get("IPPool", name)
        if not pool["spec"].get("disabled"):
            pool["spec"]["disabled"] = True
            if resource_version:
                pool["metadata"]["resourceVersion"] = resource_version
            await self.update(pool)
        # A client that read the pool before it was disabled may still write a block of it.
        await asyncio.sleep(POOL_DISABLE_WAIT_S)
        await self._ipam.release_pool_affinities(read_cidr(pool["spec"]["cidr"]))

    async def _release_node(self, name: str) -> None:
        """Release a node's addresses and delete its own resources (clientv3 node.go Delete)."""
        endpoints = [
            each
            for each in await self.list("WorkloadEndpoint")
            if spec_of(each).get("node") == name
        ]
        held = [text for each in endpoints for text in spec_of(each).get("ipNetworks") or ()]
        with contextlib.suppress(DoesNotExistError):
            held += tunnel_addresses(spec_of(await self.get("Node", name)))
        outcome = await self._ipam.release_ips(
            *(ReleaseOptions(read_ip(text.partition("/")[0])) for text in held)
        )
        if outcome.failure is not None:
            raise outcome.failure
        await self._ipam.remove_host(name)
        owned = [("WorkloadEndpoint", each) for each in endpoints]
        for kind in ("BGPPeer", "HostEndpoint"):
            found = await self.list(kind)
            owned += [(kind, each) for each in found if spec_of(each).get("node") == name]
        for kind, each in owned:
            with contextlib.suppress(DoesNotExistError):
                await self.delete(kind, name_of(each), namespace_of(each))
        for kind in ("FelixConfiguration", "BGPConfiguration"):
            with contextlib.suppress(DoesNotExistError):
                await self.delete(kind, f"node.{name}")

    def _key(self, kind: str, name: str, namespace: str) -> str:
        if KINDS[kind].namespaced and not namespace:
            raise ValidationError(
                ErroredField(
                    "Metadata.Namespace", "namespace is not specified on namespaced resource"
                )
            )
        return resource_key(kind, storage_name(name) if kind in _POLICIES else name, namespace)

    def _to_datastore(self, resource: Resource) -> Resource:
        stored = to_stored(resource)
        if resource["kind"] in _POLICIES:
            stored["metadata"]["name"] = storage_name(name_of(resource))
        return stored

    def _from_datastore(self, kvp: KVPair) -> Resource | None:
        resource = from_stored(kvp)
        if resource is None:
            return None
        if resource.get("kind") in _POLICIES:
            resource["metadata"]["name"] = shown_name(name_of(resource))
        elif resource.get("kind") == "IPPool":
            default_pool_spec(resource["spec"])
        return resource

    async def _check_new_pool(self, pool: Resource) -> None:
        """ValidationError if the pool overlaps another one, or blocks of another size."""
        spec = pool["spec"]
        cidr = read_cidr(spec["cidr"])
        pools, blocks = (
            await self._datastore.read(
                Query(resource_prefix("IPPool"), prefix=True),
                Query(block_prefix(cidr.version), prefix=True),
            )
        ).results
        others = (from_stored(kvp) for kvp in pools)
        check_overlap(pool, (other for other in others if other is not None))
        for kvp in blocks:
            block = read_cidr(kvp.key.rpartition("/")[2].replace("-", "/"))
            if block.length != spec["blockSize"] and block.overlaps(cidr):
                raise ValidationError(
                    ErroredField(
                        "IPPool.Spec.BlockSize",
                        "IPPool blocksSize conflicts with existing allocations that use a "
                        "different blockSize",
                        spec["blockSize"],
                    )
                )


def _merge(old: Resource, new: Resource, *, keep_labels: bool) -> Resource:
    """The new resource with the identity (uid, creation time, version) of the old one."""
    merged = copy.deepcopy(new)
    metadata = {**merged["metadata"]}
    for field in ("uid", "creationTimestamp"):
        metadata[field] = old["metadata"].get(field)
    metadata.setdefault("resourceVersion", old["metadata"]["resourceVersion"])
    for field in ("labels", "annotations") if keep_labels else ():
        both = {**(old["metadata"].get(field) or {}), **(metadata.get(field) or {})}
        if both:
            metadata[field] = both
    return {**merged, "metadata": metadata}


def _label(kind: str, name: str, namespace: str) -> str:
    """What errors call a resource: ``Kind(name)`` or ``Kind(namespace/name)``."""
    return f"{kind}({namespace}/{name})" if namespace else f"{kind}({name})"


def _label_of(resource: Resource) -> str:
    return _label(resource["kind"], name_of(resource), namespace_of(resource))


def _with_version(resource: Resource, revision: int) -> Resource:
    resource["metadata"]["resourceVersion"] = str(revision)
    return resource
