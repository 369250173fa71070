"""Records v1 Events, which ``kubectl describe`` and ``kubectl get events`` show.

A repeated event increases the count of the first one; similar events are combined, and too frequent
ones dropped (k8s.io/client-go/tools/record/events_cache.go).
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.event_correlator import EventCorrelator, EventKey
from podwire.emulator.kube.client.meta import format_micro_time, format_time, object_reference
from podwire.emulator.kube.client.resource import EVENTS

if TYPE_CHECKING:
    from collections.abc import Coroutine, Mapping

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

# Events waiting to be sent; if there are more, the oldest are dropped.  client-go's broadcaster has
# the same limit.
MAX_PENDING = 1000
# Events whose names and counts are cached, in each node's process; client-go has 4096.
MAX_CACHED = 256
# The API server deletes an Event this long after its last change (--event-ttl).
EVENT_TTL_S = 3600.0
# Events of one request; etcd allows 128 operations in a transaction.
MAX_BATCH = 100
# A server that takes longer to answer is busy.  The next event then waits so many times as long for
# others to be sent with it: events are not urgent.  client-go sends 5 a second on average.
BUSY_S = 0.1
REST_FACTOR = 5.0
MAX_REST_S = 1.0


class _Pending(NamedTuple):
    key: EventKey
    reference: Object
    at_s: float
    # For the rate limits, which a jump of the wall clock must not affect.
    monotonic_s: float


class _Sent(NamedTuple):
    name: str
    times: int
    at_s: float


class _Write(NamedTuple):
    """``repeat`` is the patch of an event that was sent before; without it there is none yet."""

    key: EventKey
    namespace: str
    document: Object
    repeat: Object | None
    at_s: float


class EventRecorder:
    """Sends events in the background; ``event`` never waits and never fails."""

    def __init__(
        self,
        client: RestClient,
        clock: Clock,
        component: str,
        *,
        host: str = "",
        action: str = "",
        log: logging.Logger | None = None,
    ) -> None:
        """``component`` is the event's source (``default-scheduler``), ``host`` the node's name.

        With ``action``, events are like those of the newer API events.k8s.io: with one precise time
        instead of a count, listed first by kubectl, and neither aggregated nor limited
        (k8s.io/client-go/tools/events).
        """
        self._client = client
        self._clock = clock
        self._component = component
        self._host = host
        self._action = action
        self._log = log or logging.getLogger("podwire.kubeclient")
        self._pending: asyncio.Queue[_Pending] = asyncio.Queue(MAX_PENDING)
        self._correlator = EventCorrelator()
        self._sent: OrderedDict[int, _Sent] = OrderedDict()  # by digests of keys
        self._last_nanos = 0

    def event(
        self,
        obj: Mapping[str, Any],
        resource: Resource,
        type_: str,
        reason: str,
        message: str,
        *,
        field_path: str = "",
        component: str = "",
    ) -> None:
        """Record an event about ``obj``; ``type_`` is Normal or Warning.

        ``field_path`` names a container (``spec.containers{nginx}``); ``component`` overrides the
        recorder's own.
        """
        reference = object_reference(obj, resource)
        if field_path:
            reference["fieldPath"] = field_path
        self.event_about(reference, type_, reason, message, component=component)

    def event_about(
        self, reference: Object, type_: str, reason: str, message: str, *, component: str = ""
    ) -> None:
        """Record an event about an ObjectReference (for nodes, the uid is the name)."""
        key = EventKey(
            component or self._component,
            self._host,
            reference.get("namespace", ""),
            reference.get("kind", ""),
            reference.get("name", ""),
            reference.get("uid", ""),
            reference.get("fieldPath", ""),
            type_,
            reason,
            message,
        )
        while self._pending.full():
            self._pending.get_nowait()
        clock = self._clock
        self._pending.put_nowait(_Pending(key, reference, clock.time(), clock.monotonic()))

    async def run(self) -> None:
        """Send recorded events; returns only when cancelled."""
        monotonic, took_s = self._clock.monotonic, 0.0
        while True:
            batch = [await self._pending.get()]
            if took_s > BUSY_S:
                await asyncio.sleep(min(REST_FACTOR * took_s, MAX_REST_S))
            while len(batch) < MAX_BATCH and not self._pending.empty():
                batch.append(self._pending.get_nowait())
            began_s = monotonic()
            await self._send(batch)
            took_s = monotonic() - began_s

    async def _send(self, batch: list[_Pending]) -> None:
        """Create the new ones together, then count the others."""
        wanted = [write for pending in batch if (write := self._write(pending)) is not None]
        new: dict[str, list[Object]] = {}
        for write in wanted:
            if write.repeat is None:
                new.setdefault(write.namespace, []).append(write.document)
        for namespace, documents in new.items():
            await self._create(namespace, documents)
        for write in wanted:
            if write.repeat is not None:
                await self._trying(self._repeat(write, write.repeat))

    async def _trying(self, work: Coroutine[Any, Any, object]) -> None:
        try:
            await work
        except (ApiError, ApiUnreachableError) as error:
            self._log.debug("cannot send event: %s", error)

    async def _create(self, namespace: str, documents: list[Object]) -> None:
        if len(documents) > 1:
            try:
                await self._client.create_events(namespace, documents)
            except ApiError as error:
                self._log.debug("sending events individually: %s", error)
            except ApiUnreachableError as error:
                self._log.debug("cannot send events: %s", error)
                return
            else:
                return
        for document in documents:
            await self._trying(self._client.create(EVENTS, document))

    async def _repeat(self, write: _Write, patch: Object) -> None:
        """Note that an event has happened again; create it if it is no longer there."""
        name = write.document["metadata"]["name"]
        try:
            await self._client.patch(EVENTS, write.namespace, name, patch, "merge")
        except ApiError as error:
            if not error.is_not_found:
                raise
            self._cache(write.key, _Sent(name, 1, write.at_s))
            await self._client.create(EVENTS, write.document)

    def _write(self, pending: _Pending) -> _Write | None:
        """What to write for an event; None for nothing, as there are too many."""
        key, message, at_s = pending.key, pending.key.message, pending.at_s
        if not self._action:
            key, message = self._correlator.aggregate(key, pending.monotonic_s)
        namespace = key.namespace or "default"
        sent = self._sent.get(key.digest()) or _Sent(f"{key.name}.{self._nanos(at_s):x}", 0, at_s)
        sent = sent._replace(times=sent.times + 1, at_s=at_s)
        self._cache(key, sent)
        if not self._action and not self._correlator.accept(key, pending.monotonic_s):
            return None
        repeat: Object | None = None
        if sent.times > 1:
            repeat = {
                "count": sent.times,
                "lastTimestamp": format_time(at_s),
                "message": message,
            }
            if self._action:
                seen = format_micro_time(at_s)
                repeat = {"series": {"count": sent.times, "lastObservedTime": seen}}
        document = self._document(pending, message, namespace, sent.name)
        return _Write(key, namespace, document, repeat, at_s)

    def _document(self, pending: _Pending, message: str, namespace: str, name: str) -> Object:
        key = pending.key
        source = {"component": key.source}
        if key.host:
            source["host"] = key.host
        at = format_time(pending.at_s)
        document: Object = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": namespace},
            "involvedObject": pending.reference,
            "reason": key.reason,
            "message": message,
            "reportingComponent": key.source,
            "reportingInstance": key.host,
            "type": key.type,
        }
        if self._action:
            return document | {
                "action": self._action,
                "reportingInstance": key.host or key.source,
                "eventTime": format_micro_time(pending.at_s),
                "source": {},
                "firstTimestamp": None,
                "lastTimestamp": None,
            }
        return document | {
            "source": source,
            "firstTimestamp": at,
            "lastTimestamp": at,
            "count": 1,
            "eventTime": None,
        }

    def _nanos(self, at_s: float) -> int:
        # Events about one object at the same time need different names.
        self._last_nanos = max(int(at_s * 1e9), self._last_nanos + 1)
        return self._last_nanos

    def _cache(self, key: EventKey, sent: _Sent) -> None:
        place = key.digest()
        self._sent[place] = sent
        self._sent.move_to_end(place)
        while (
            len(self._sent) > MAX_CACHED
            or next(iter(self._sent.values())).at_s < sent.at_s - EVENT_TTL_S
        ):
            self._sent.popitem(last=False)
