"""Keeps a copy of the API's objects for the map, by watching them."""

from __future__ import annotations

import asyncio
import itertools
import logging
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.diagnosis.gather import (
    FIELD_SELECTORS,
    RESOURCES,
    addon_resources,
    dns_logs,
    list_if_defined,
)
from podwire.emulator.kube.client import resource
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.metallb import kinds as metallb

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.kube.client.rest import RestClient

# The time between two checks that the API server responds, and between two attempts to reach it.
CHECK_INTERVAL_S: Final = 0.4
# After this many checks, it looks for kinds that an add-on has defined since.
CHECKS_PER_DISCOVERY: Final = 10
_log: Final = logging.getLogger("podwire.map.watch")
# The map itself reports an API server that is unavailable.
_log.setLevel(logging.ERROR)


class WatchedObjects:
    """The objects that ``gather`` lists, and the nodes' leases; they outlast the API server."""

    def __init__(
        self, api: RestClient, on_change: Callable[[str], None], slowdown: int = 1
    ) -> None:
        """``on_change`` receives the node of each pod that changes, and "" for other objects."""
        self._api, self._on_change, self._slowdown = api, on_change, slowdown
        self._informers: dict[str, Informer] = {}
        self._objects: dict[str, Sequence[Object]] = {}
        self._changed: set[str] = set()
        self._asked_at: float | None = None
        self._error = ""
        self.tls_failure: TlsFailure | None = None
        self.dns_logs: dict[str, str] = {}
        # Set after the first lists, or the first failure.
        self.has_result = asyncio.Event()

    def objects(self) -> dict[str, Sequence[Object]]:
        """Return the last known objects by kind."""
        for kind in sorted(self._changed & self._informers.keys()):
            found = self._informers[kind].lister.list()
            self._objects[kind] = sorted(found, key=_order)
            self._changed.discard(kind)
        return dict(self._objects)

    def error(self, limit_s: float) -> str:
        """Return why the objects may be out of date, or ""; a response may take ``limit_s``."""
        now = asyncio.get_running_loop().time()
        if not self._error and self._asked_at is not None and now - self._asked_at > limit_s:
            return "the API server does not respond"
        return self._error or ("" if self._informers else "the API server has not responded yet")

    async def run(self, network: str) -> None:
        """Watch until cancelled; start again if the API server fails or its kinds change."""
        while True:
            try:
                await self._watch(network)
            except* (PodwireError, OSError) as errors:
                error = errors.exceptions[0]
                self._error = str(error)
                self.tls_failure = (
                    error.tls_failure if isinstance(error, ApiUnreachableError) else None
                )
            self.has_result.set()
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _watch(self, network: str) -> None:
        api = self._api
        await self._check()
        wanted = {each.kind: (each, "") for each in RESOURCES}
        wanted["ConfigMap"] = (resource.CONFIGMAPS, "kube-system")
        wanted["Lease"] = (resource.LEASES, "kube-node-lease")
        own = networks.find(network).custom_resources() if network else ()
        groups = {each.group for each in own}
        addons = await addon_resources(api, groups)
        for each in (*own, *metallb.RESOURCES, *addons):
            if await list_if_defined(api, each) is not None:
                wanted[f"{each.kind}.{each.group}"] = (each, "")
        informers = {kind: self._informer(kind, *what) for kind, what in wanted.items()}
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(e.run(), name=f"map.watch.{k}") for k, e in informers.items()
            ]
            for informer in informers.values():
                await informer.synced.wait()
            self._informers, self._changed, self._error = informers, set(informers), ""
            self._objects = {}
            for count in itertools.count(1):
                self.dns_logs = await dns_logs(api, self.objects()["Pod"])
                self.has_result.set()
                await asyncio.sleep(CHECK_INTERVAL_S * self._slowdown)
                await self._check()
                if count % CHECKS_PER_DISCOVERY == 0 and addons != await addon_resources(
                    api, groups
                ):
                    break
            for task in tasks:
                task.cancel()

    async def _check(self) -> None:
        """Make one request, because a watch of a server that hangs is merely quiet."""
        self._asked_at = asyncio.get_running_loop().time()
        await self._api.raw("GET", "/version")
        self._asked_at = self.tls_failure = None

    def _informer(self, kind: str, what: resource.Resource, namespace: str) -> Informer:
        def changed(_event: str, old: Object | None, new: Object | None) -> None:
            self._changed.add(kind)
            if kind == "Pod" and (pod := new or old) is not None:
                self._on_change(pod["spec"].get("nodeName", ""))
            elif kind not in ("Lease", "Event") and not _is_heartbeat(kind, old, new):
                self._on_change("")

        chosen = FIELD_SELECTORS.get(what, "")
        informer = Informer(self._api, what, namespace=namespace, field_selector=chosen, log=_log)
        informer.add_handler(changed)
        return informer


def _is_heartbeat(kind: str, old: Object | None, new: Object | None) -> bool:
    """Return True for an update of a node that leaves its spec and conditions as they were."""

    def outline(node: Object) -> object:
        conditions = node.get("status", {}).get("conditions", ())
        return node.get("spec"), [(each["type"], each["status"]) for each in conditions]

    return kind == "Node" and old is not None and new is not None and outline(old) == outline(new)


def _order(obj: Object) -> tuple[str, str]:
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]
