"""Keeps a copy of the API's objects for the map, by watching them."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.diagnosis.gather import (
    FIELD_SELECTORS,
    RESOURCES,
    addon_resources,
    dns_logs,
    list_if_defined,
)
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.changes.reading import NO_JOURNAL, read_journal
from podwire.emulator.kube.client import resource
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.metallb import kinds as metallb
from podwire.map.core.lateness import Delay

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.diagnosis.core.model.evidence import Object
    from podwire.emulator.base.tls.failures import TlsFailure
    from podwire.emulator.kube.client.rest import RestClient

# The time between two checks that the API server responds, unless an object changes.
CHECK_INTERVAL_S: Final = 2.0
# The time between two attempts to reach it.
RETRY_S: Final = 0.4
# After an object has changed, the check waits this long for its entry in the journal, and for more.
SETTLE_S: Final = 0.2
# After this many checks, and after a change in the journal, the add-ons' kinds are listed again.
CHECKS_PER_DISCOVERY: Final = 10
_log: Final = logging.getLogger("podwire.map.watch")
# The map itself reports an API server that is unavailable.
_log.setLevel(logging.ERROR)


class WatchedObjects:
    """The objects that ``gather`` lists, and the nodes' leases; they stay during an API outage."""

    def __init__(self, api: RestClient, fixed_interval_s: float | None = None) -> None:
        """Prepare the watches, which ``run`` starts.

        With ``fixed_interval_s``, the API server is checked at that interval, whatever changes.
        """
        self._api = api
        # Receives the node of each pod that changes, and "" for other objects.
        self.on_change: Callable[[str], None] = lambda node: None
        self._fixed_interval_s = fixed_interval_s
        # Set when an object has changed since the last check.
        self._needs_check = asyncio.Event()
        self._informers: dict[str, Informer] = {}
        self._objects: dict[str, Sequence[Object]] = {}
        # The kinds whose lists in ``_objects`` are out of date.
        self._changed: set[str] = set()
        self._check_sent_at: float | None = None
        self._error = ""
        self.tls_failure: TlsFailure | None = None
        # The end of the log of each DNS pod that is not ready, by its name.
        self.dns_logs: dict[str, str] = {}
        self.journal = NO_JOURNAL
        self._journal_read_at = 0.0
        # Set after the first lists, or the first failure.
        self.has_result = asyncio.Event()

    def objects(self) -> dict[str, Sequence[Object]]:
        """Return the last known objects by kind."""
        for kind in sorted(self._changed & self._informers.keys()):
            objects = self._informers[kind].lister.list()
            self._objects[kind] = sorted(objects, key=_namespace_and_name)
            self._changed.discard(kind)
        return dict(self._objects)

    def error(self, limit_s: float) -> str:
        """Return why the objects may be out of date, or ""; a response may take ``limit_s``."""
        if self._error:
            return self._error
        now = asyncio.get_running_loop().time()
        if self._check_sent_at is not None and now - self._check_sent_at > limit_s:
            return "the API server does not respond"
        if not self._informers:
            return "the API server has not responded yet"
        return ""

    @property
    def is_loading(self) -> bool:
        """Whether the first lists have neither arrived nor failed."""
        return not self._informers and not self._error

    @property
    def is_awaited(self) -> bool:
        """Whether a response of the API server is outstanding."""
        return self.is_loading or self._check_sent_at is not None

    def delay(self, limit_s: float, watched_s: float) -> Delay | None:
        """Return the API server's outstanding response, if any; the map is ``watched_s`` old."""
        if self._error:
            return None
        if not self._informers:
            return Delay(watched_s, limit_s, has_responded=False)
        if self._check_sent_at is None:
            return None
        waited_s = asyncio.get_running_loop().time() - self._check_sent_at
        return Delay(waited_s, limit_s, has_responded=True)

    async def run(self, network: str) -> None:
        """Watch until cancelled; start again if the API server fails or its kinds change."""
        while True:
            try:
                await self._watch(network)
            except* (PodwireError, OSError) as errors:
                error = errors.exceptions[0]
                self._set_error(str(error))
                self.tls_failure = None
                if isinstance(error, ApiUnreachableError):
                    self.tls_failure = error.tls_failure
            self.has_result.set()
            await asyncio.sleep(RETRY_S)

    def _set_error(self, error: str) -> None:
        if error != self._error:
            self._error = error
            self.on_change("")

    async def _watch(self, network: str) -> None:
        """Run an informer for each kind, and return when the add-ons' kinds have changed."""
        await self._check()
        of_network = networks.find(network).custom_resources() if network else ()
        network_groups = {custom.group for custom in of_network}
        addons = await addon_resources(self._api, network_groups)
        informers = await self._create_informers((*of_network, *metallb.RESOURCES, *addons))
        async with asyncio.TaskGroup() as group:
            tasks = []
            for kind, informer in informers.items():
                tasks.append(group.create_task(informer.run(), name=f"map.watch.{kind}"))
            for informer in informers.values():
                await informer.synced.wait()
            # Until here, the objects of the previous informers were still shown.
            self._informers = informers
            self._objects = {}
            self._changed = set(informers)
            self.on_change("")
            self._set_error("")
            for count in itertools.count(1):
                await self._read_dns_logs()
                self.has_result.set()
                await self._wait_for_check()
                version = self.journal.version
                await self._check()
                is_discovery_due = count % CHECKS_PER_DISCOVERY == 0
                if self._fixed_interval_s is None and self.journal.version != version:
                    is_discovery_due = True
                if is_discovery_due and await addon_resources(self._api, network_groups) != addons:
                    break
            for task in tasks:
                task.cancel()

    async def _read_dns_logs(self) -> None:
        logs = await dns_logs(self._api, self.objects()["Pod"])
        if logs != self.dns_logs:
            self.dns_logs = logs
            self.on_change("")

    async def _wait_for_check(self) -> None:
        if self._fixed_interval_s is not None:
            await asyncio.sleep(self._fixed_interval_s)
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CHECK_INTERVAL_S):
                await self._needs_check.wait()
                await asyncio.sleep(SETTLE_S)
        self._needs_check.clear()

    async def _create_informers(
        self, custom_resources: Sequence[resource.Resource]
    ) -> dict[str, Informer]:
        """Return informers for the built-in kinds and for the custom ones that exist, by kind."""
        # Each resource with the namespace to watch, or "" for all.
        watched = {built_in.kind: (built_in, "") for built_in in RESOURCES}
        watched["ConfigMap"] = (resource.CONFIGMAPS, "kube-system")
        watched["Lease"] = (resource.LEASES, "kube-node-lease")
        for custom in custom_resources:
            if await list_if_defined(self._api, custom) is not None:
                watched[f"{custom.kind}.{custom.group}"] = (custom, "")
        informers = {}
        for kind, (api_resource, namespace) in watched.items():
            informers[kind] = self._create_informer(kind, api_resource, namespace)
        return informers

    def journal_age_s(self) -> float:
        """Return the seconds since the control plane returned ``journal``."""
        return asyncio.get_running_loop().time() - self._journal_read_at

    async def _check(self) -> None:
        """Read the journal.  That also reveals a server that hangs, whose watches are quiet."""
        self._check_sent_at = asyncio.get_running_loop().time()
        journal = await read_journal(self._api, only_recent=True, known=self.journal)
        if journal.version not in ("", self.journal.version):
            self.journal = journal
            self._journal_read_at = asyncio.get_running_loop().time()
            self.on_change("")
        self._check_sent_at = None
        self.tls_failure = None

    def _create_informer(
        self, kind: str, api_resource: resource.Resource, namespace: str
    ) -> Informer:
        def on_event(_event: str, old: Object | None, new: Object | None) -> None:
            self._changed.add(kind)
            obj = new or old
            if obj is not None and not _is_routine(kind, old, new):
                self._needs_check.set()
                self.on_change(obj["spec"].get("nodeName", "") if kind == "Pod" else "")

        informer = Informer(
            self._api,
            api_resource,
            namespace=namespace,
            field_selector=FIELD_SELECTORS.get(api_resource, ""),
            log=_log,
        )
        informer.add_handler(on_event)
        return informer


def _is_routine(kind: str, old: Object | None, new: Object | None) -> bool:
    """Return whether a change is not worth a poll: a lease or a Node's heartbeat."""
    if kind == "Lease":
        return True
    if kind != "Node" or old is None or new is None:
        return False
    return _without_heartbeat(old) == _without_heartbeat(new)


def _without_heartbeat(node: Object) -> object:
    """Return the content of a Node, without the timestamps of its conditions."""
    metadata, status = node["metadata"], node.get("status", {})
    conditions = [(each["type"], each["status"]) for each in status.get("conditions", ())]
    marks = metadata.get("labels"), metadata.get("annotations")
    return marks, node.get("spec"), {**status, "conditions": conditions}


def _namespace_and_name(obj: Object) -> tuple[str, str]:
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]
