"""Aggregates similar events and drops too frequent ones (pure).

Like k8s.io/client-go/tools/record/events_cache.go: the aggregator combines events that differ only
in their message, and the spam filter limits the rate of events for each source and object.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable


# Cached groups and objects: those of some 60 pods that started last.  client-go has 4096, but here
# every node has its recorder in its own process.
MAX_CACHED = 256
# From the tenth different message on, similar events are combined into one; after ten minutes
# without such an event, counting starts again.
MAX_SIMILAR = 10
GROUP_INTERVAL_S = 600.0
AGGREGATED_PREFIX = "(combined from similar events): "
# Events that one source may send about one object: a burst of 25, then one every five minutes.
SPAM_BURST = 25
SPAM_REFILL_S = 300.0


class EventKey(NamedTuple):
    """The fields that identify an event; equal ones only increase its count."""

    source: str
    host: str
    namespace: str
    kind: str
    name: str
    uid: str
    field_path: str
    type: str
    reason: str
    message: str

    def digest(self) -> int:
        """What caches remember instead of the key, whose texts take a kilobyte.

        Two of a thousand events have the same digest once in 10^13 times.
        """
        return hash(self)


class Correlated(NamedTuple):
    """The key of an event after aggregation, and its message."""

    key: EventKey
    message: str


class _Group(NamedTuple):
    """The digests of its last messages, and when the last one came."""

    messages: tuple[int, ...]
    last_s: float


class EventCorrelator:
    """The aggregator and spam filter of one recorder; times are seconds of any clock."""

    def __init__(self) -> None:
        # By digests of keys.
        self._groups: OrderedDict[int, _Group] = OrderedDict()
        # source and object -> (tokens left, time of the last update)
        self._buckets: OrderedDict[int, tuple[float, float]] = OrderedDict()

    def aggregate(self, event: EventKey, now: float) -> Correlated:
        """Count an event; from the tenth different message on, all share one key."""
        # Group events by object and reason, whatever their container and message.
        similar = event._replace(field_path="", message="")
        place, message = similar.digest(), hash(event.message)
        group = self._groups.pop(place, None)
        if group is None or now - group.last_s > GROUP_INTERVAL_S:
            group = _Group((), now)
        messages = group.messages
        if message not in messages:
            messages += (message,)
        is_combined = len(messages) >= MAX_SIMILAR
        self._groups[place] = _Group(messages[1:] if is_combined else messages, now)
        if len(self._groups) > MAX_CACHED:
            self._groups.popitem(last=False)
        _drop_first(self._groups, lambda oldest: now - oldest.last_s > GROUP_INTERVAL_S)
        if is_combined:
            return Correlated(similar, AGGREGATED_PREFIX + event.message)
        return Correlated(event, event.message)

    def accept(self, event: EventKey, now: float) -> bool:
        """Whether the spam filter accepts an event; takes a token if so."""
        place = event._replace(field_path="", type="", reason="", message="").digest()
        left, since = self._buckets.pop(place, (float(SPAM_BURST), now))
        left = min(left + (now - since) / SPAM_REFILL_S, float(SPAM_BURST))
        allowed = left >= 1
        self._buckets[place] = (left - 1 if allowed else left, now)
        if len(self._buckets) > MAX_CACHED:
            self._buckets.popitem(last=False)
        # A bucket that is full again is like a new one.
        _drop_first(
            self._buckets, lambda old: old[0] + (now - old[1]) / SPAM_REFILL_S >= SPAM_BURST
        )
        return allowed


def _drop_first[T](entries: OrderedDict[int, T], is_over: Callable[[T], bool]) -> None:
    """Remove the entries that are over from the beginning on, where the oldest are."""
    while entries and is_over(next(iter(entries.values()))):
        entries.popitem(last=False)
