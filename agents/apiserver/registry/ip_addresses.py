"""Maintains the default ServiceCIDR, and an IPAddress for each cluster IP.

A new Service and its IPAddress are written in one transaction.  Other changes follow the Service's
write; ``repair`` completes interrupted ones and adds the objects that releases before 0.3.0
did not store.
"""

from __future__ import annotations

import contextlib
import itertools
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.registry.services import cluster_ips
from podwire.agents.apiserver.storage.cache import object_key
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.kinds.networking import ipaddress, servicecidr
from podwire.emulator.kube.apimachinery.lifecycle import new_uid, prepare_create
from podwire.emulator.kube.apimachinery.objects import dig, dump_json
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable

    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.entries import Entry
    from podwire.agents.apiserver.storage.store import Store, Written
    from podwire.emulator.kube.apimachinery.objects import Object

# Keys of one transaction; etcd's --max-txn-ops is 128.
MAX_BATCH: Final = 100
_DIRECTORY: Final = ipaddress.KIND.directory


class IpAddresses:
    """Writes the objects that show which cluster IPs are taken."""

    def __init__(
        self, cache: Cache, store: Store, now: Callable[[], float], rng: random.Random
    ) -> None:
        self._cache = cache
        self._store = store
        self._now = now
        self._rng = rng

    def is_taken(self, address: int) -> bool:
        """Whether an address has an IPAddress, which users may create to reserve it."""
        return format_ip(address) in self._cache.bucket(_DIRECTORY).entries

    async def create_service(self, key: bytes, value: bytes, service: Object) -> Written | None:
        """Write a new Service with its IPAddress; None if it has none, or if either exists."""
        if addresses := [self._item(address, service) for address in _addresses(service)]:
            written = await self._store.create_all([*addresses, (key, value)])
            if written.done:
                return written
        return None

    async def follow(self, old: Object, new: Object | None) -> None:
        """After a Service was changed or deleted; a failure is left to ``repair``."""
        had, has = _addresses(old), _addresses(new or {})
        if had == has:
            return
        with contextlib.suppress(StatusError):
            await self._cache.fresh()
            entries = self._cache.bucket(_DIRECTORY).entries
            released = [entries[each] for each in had - has if each in entries]
            await self._remove([each for each in released if self._is_leaked(each)])
            await self._create(self._item(each, old) for each in has - had)

    async def repair(self, cidrs: Iterable[str]) -> None:
        """Create what is missing, and remove the IPAddresses of Services that no longer exist."""
        await self._cache.fresh()
        services = (entry.obj for entry in self._cache.snapshot(SERVICE.directory))
        wanted = {address: each for each in services for address in _addresses(each)}
        entries = self._cache.bucket(_DIRECTORY).entries
        missing = [self._item(*each) for each in wanted.items() if each[0] not in entries]
        others = (entry for name, entry in entries.items() if name not in wanted)
        await self._remove([entry for entry in others if self._is_leaked(entry)])
        await self._create(missing)
        await self._keep_range([*cidrs])

    def _is_leaked(self, entry: Entry) -> bool:
        parent = dig(entry.obj, "spec", "parentRef") or {}
        key = f"{parent.get('namespace')}/{parent.get('name')}"
        service = self._cache.bucket(SERVICE.directory).entries.get(key)
        is_used = service is not None and entry.key in _addresses(service.obj)
        return ipaddress.is_allocated(entry.obj) and not is_used

    async def _keep_range(self, cidrs: list[str]) -> None:
        kind, spec = servicecidr.KIND, {"cidrs": cidrs}
        found = self._cache.bucket(kind.directory).entries.get(servicecidr.DEFAULT)
        if found is not None and found.obj.get("spec") == spec:
            return
        obj: Object = {"metadata": {"name": servicecidr.DEFAULT}, "spec": spec}
        prepare_create(kind, obj, namespace="", now=self._now(), rng=self._rng)
        obj["status"] = servicecidr.ready_status(obj["metadata"]["creationTimestamp"])
        key, value = object_key(kind.directory, "", servicecidr.DEFAULT), dump_json(obj)
        if found is None:
            self._note(await self._store.create(key, value))
        else:
            self._note(await self._store.replace(key, value, found.revision))

    def _item(self, address: str, service: Object) -> tuple[bytes, bytes]:
        obj = ipaddress.of_service(address, service, new_uid(self._rng), rfc3339(self._now()))
        return object_key(_DIRECTORY, "", address), dump_json(obj)

    async def _create(self, items: Iterable[tuple[bytes, bytes]]) -> None:
        rest = iter(items)
        while batch := list(itertools.islice(rest, MAX_BATCH)):
            self._note(await self._store.create_all(batch))

    async def _remove(self, entries: list[Entry]) -> None:
        for entry in entries:
            key = object_key(_DIRECTORY, "", entry.key)
            self._note(await self._store.remove(key, entry.revision))

    def _note(self, written: Written) -> None:
        if written.done:
            self._cache.wrote(written.revision)


def _addresses(service: Object) -> set[str]:
    return {format_ip(address) for address in cluster_ips(service)}
