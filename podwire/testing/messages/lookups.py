"""Lists the DNS lookups that fail or are slow, with what has dropped their packets (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.messages.history import LATE_S, Kind, Message
from podwire.testing.messages.streams import remember

if TYPE_CHECKING:
    from podwire.testing.messages.history import History, Loss
    from podwire.testing.messages.pods import Pod

# A lookup takes several round trips, which a delay multiplies; a lost query costs seconds.
SLOW_LOOKUP_S: Final = 25 * LATE_S
# Only the latest so many queries are tracked; drops of older ones are not attributed.
MAX_QUERIES: Final = 1024
HEADER_LEN: Final = 12


class _Query(NamedTuple):
    pod: Pod
    sent_at: float
    losses: dict[Loss, None]


class Lookups:
    """The DNS queries of all observed pods over UDP."""

    def __init__(self, history: History) -> None:
        self._history = history
        # By the ID and the first label of the name, which a reply repeats.
        self._queries: dict[tuple[bytes, bytes], _Query] = {}

    def sent(self, pod: Pod, payload: bytes) -> None:
        """Notice a query; a repetition keeps the losses of the first."""
        known = self._queries.get(key := _key(payload))
        losses = known.losses if known is not None and known.pod is pod else {}
        remember(self._queries, key, _Query(pod, self._history.clock(), losses), MAX_QUERIES)

    def dropped(self, payload: bytes, loss: Loss) -> None:
        """Record the drop of a query, or of the reply to it."""
        if (query := self._queries.get(_key(payload))) is not None:
            query.losses[loss] = None

    def ended(self, pod: Pod, name: str, took_s: float, failure: str) -> None:
        """Add a lookup to the history, unless it has found addresses in time."""
        if failure:
            text = f"lookup of {name} fails after {took_s:.3f}s: {failure}"
        elif took_s > SLOW_LOOKUP_S:
            text = f"lookup of {name} succeeds after {took_s:.3f}s"
        else:
            return
        now = self._history.now()
        message = Message(pod.name, "DNS", text, now, Kind.NOTICE)
        label = name.partition(".")[0].lower().encode(errors="replace")
        for (_, asked), query in self._queries.items():
            # The margin covers the rounding of two clocks.
            is_recent = query.sent_at >= now.at - took_s - LATE_S
            for loss in query.losses if query.pod is pod and asked == label and is_recent else ():
                message.add_loss(loss)
        self._history.add(message)


def _key(payload: bytes) -> tuple[bytes, bytes]:
    question = payload[HEADER_LEN:] or bytes(1)
    return payload[:2], question[1 : 1 + question[0]].lower()
