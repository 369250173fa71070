"""The kinds that the API server serves.

They change with CustomResourceDefinitions, and with the APIServices of other servers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.context import adds_to
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.discovery import deletable, discover
from podwire.emulator.kube.client.resource import APISERVICES, DEFINITIONS

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Informer, SharedInformers
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient


MANAGED: Final = "kube-aggregator.kubernetes.io/automanaged"


class Kinds:
    """Every kind that can be listed, watched and deleted, in order of discovery."""

    def __init__(
        self,
        client: RestClient,
        informers: SharedInformers,
        served: Iterable[Resource],
        log: logging.Logger,
    ) -> None:
        """``served`` is the result of discovery at the start."""
        self._client = client
        self._informers = informers
        # (group, kind) → where it is kept; an owner may be named by any version of its group.
        self._served = {(r.group, r.kind): r for r in served}
        # Groups whose servers do not answer: what they had is still there.
        self._silent: frozenset[str] = frozenset()
        # Controllers keep these informers, so they continue while a definition is missing.
        self._kept: set[Resource] = set()
        self._on_kind: list[Callable[[Resource], None]] = []
        self._on_gone: list[Callable[[Resource], None]] = []
        self.controller = Controller("kinds", self._reconcile, log=log)
        """Follows the definitions; it must run together with the queues of the controllers."""
        if any(resource == DEFINITIONS for resource in self._served.values()):
            self.metadata(DEFINITIONS).add_handler(adds_to(self.controller.queue, lambda _: "all"))
        if any(resource == APISERVICES for resource in self._served.values()):
            self.metadata(APISERVICES).add_handler(self._on_service)

    def _on_service(self, event: str, old: Object | None, new: Object | None) -> None:
        """The API server has an APIService for each built-in group, with this label."""
        if MANAGED not in (((new or old or {}).get("metadata") or {}).get("labels") or {}):
            self.controller.queue.add("all")

    def all(self) -> list[Resource]:
        """What is served now."""
        return [each for each in self._served.values() if each.group not in self._silent]

    def find(self, api_version: str, kind: str) -> Resource | None:
        """The resource of an owner reference, None if its kind is not served."""
        return self._served.get((api_version.rpartition("/")[0], kind))

    def metadata(self, resource: Resource) -> Informer:
        """The informer of any kind; its objects have metadata and may lack everything else."""
        return self._informers.informer(resource, metadata_only=True)

    def objects(self, resource: Resource, field_selector: str = "") -> Informer:
        """Return the informer of an optional kind; call it before any controller ``follow``s."""
        self._kept.add(resource)
        return self._informers.informer(resource, field_selector=field_selector)

    def follow(
        self, on_kind: Callable[[Resource], None], on_gone: Callable[[Resource], None]
    ) -> None:
        """Call ``on_kind`` for every kind, now and later, and ``on_gone`` for removed ones.

        Informers of a kind that is gone end, except for those of ``objects``.
        """
        self._on_kind.append(on_kind)
        self._on_gone.append(on_gone)
        for resource in self.all():
            on_kind(resource)

    async def _reconcile(self, _: str) -> float | None:
        discovered = await discover(self._client)
        known, self._silent = self._served, discovered.silent
        found = {key: each for key, each in known.items() if each.group in self._silent}
        found |= {(r.group, r.kind): r for r in deletable(discovered.served)}
        self._served = found
        for key, resource in known.items():
            if found.get(key) != resource:
                if resource not in self._kept:
                    self._informers.drop(resource)
                for notify in self._on_gone:
                    notify(resource)
        for key, resource in found.items():
            if known.get(key) != resource:
                for notify in self._on_kind:
                    notify(resource)
        return None
