"""Looks up the journal's objects in the built-in API server's cache."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.registry.conversion import seen
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from podwire.agents.apiserver.config import StorageRoot, UserInfo
    from podwire.agents.apiserver.journal.core.document import Found, Kind
    from podwire.agents.apiserver.journal.core.entries import Address
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.emulator.kube.apimachinery.resources import Registry

    # ``Gate.may``.
    Authorize = Callable[[UserInfo, dict[str, str]], tuple[bool, str]]


class CachedObjects:
    """``CurrentObjects`` of the watch cache."""

    def __init__(
        self,
        lister: Lister,
        registry: Registry,
        roots: Mapping[str, StorageRoot],
        authorize: Authorize,
    ) -> None:
        self._lister = lister
        self._registry = registry
        # The kinds below a root that are not served are recorded in the version of their program.
        self._roots = {root.api_version: root.root for root in roots.values()}
        self._authorize = authorize

    async def readable(self, user: UserInfo, addresses: Collection[Address]) -> set[Address]:
        """See ``CurrentObjects``."""
        readable = set()
        for address in addresses:
            is_allowed, _ = self._authorize(user, attributes_of(address))
            if is_allowed:
                readable.add(address)
        return readable

    async def find(self, kind: Kind, addresses: Collection[Address]) -> Found | None:
        """See ``CurrentObjects``."""
        await self._lister.cache.fresh()
        resource = self._registry.find(*kind)
        if resource is not None:
            directory = resource.directory
        elif root := self._roots.get(f"{kind.group}/{kind.version}"):
            directory = root + kind.plural
        else:
            return None
        entries, found = self._lister.cache.bucket(directory).entries, {}
        try:
            for address in addresses:
                key = f"{address.namespace}/{address.name}".removeprefix("/")
                if entry := entries.get(key):
                    found[address] = await seen(resource, entry.obj) if resource else entry.obj
        except StatusError:
            return None
        return found


def attributes_of(address: Address) -> dict[str, str]:
    """Return the request that reads an object, with the names that a SubjectAccessReview has."""
    return {
        "verb": "get",
        "group": address.group,
        "resource": address.plural,
        "namespace": address.namespace,
        "name": address.name,
    }
