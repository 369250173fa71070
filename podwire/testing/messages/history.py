"""The recorded messages of one run, within a limit (pure)."""

from __future__ import annotations

import bisect
import enum
import math
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.testing.messages.preview import preview

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

# About 20 MB.  Beyond it, old messages that are far from any fault are discarded.
MAX_MESSAGES: Final = 20_000
MAX_CHANGES: Final = 1000
# A healthy message takes less than a millisecond.  One that takes this much longer is late.
LATE_S: Final = 0.02


class Moment(NamedTuple):
    """A point in the run; ``tick`` also orders those with the same Unix time."""

    tick: int
    at: float


class Kind(enum.Enum):
    """What a ``Message`` stands for."""

    # Bytes of a TCP connection, or a UDP datagram.
    DATA = enum.auto()
    # An attempt to connect; it is delivered when the client's handshake completes.
    CONNECT = enum.auto()
    # Something that only the sender experiences, such as a reset or a failed lookup.
    NOTICE = enum.auto()


class Loss(NamedTuple):
    """Why a packet has not continued on its way."""

    cause: str
    # If the packet only waits for an address resolution that was dropped: its protocol, as "ARP".
    awaited: str = ""


@dataclass(slots=True, eq=False)
class Message:
    """One message, and what has happened to it so far."""

    sender: str
    # A pod's name; "" until the message or its connection has reached one.
    receiver: str
    # Its description, or its bytes: most tests pass, and never need their previews.
    content: str | bytes
    sent: Moment
    kind: Kind = Kind.DATA
    # The IP address that the sender has used, such as that of a Service.
    address: str = ""
    # Identifies its TCP connection, whose client sends the requests.
    connection: int = 0
    is_request: bool = False
    # In HTTP, the request that it answers.
    request: Message | None = None
    losses: tuple[Loss, ...] = ()
    retransmissions: int = 0
    # When its last byte reached the receiver's socket, and if not, why that is no longer expected.
    delivered: Moment | None = None
    failure: str = ""
    # When it failed, or when its frozen receiver was killed.
    failed: Moment | None = None
    # Whether the receiver was frozen at the delivery, and when it resumed.
    is_held: bool = False
    resumed: Moment | None = None
    # How many messages between the previous one and this one the history has discarded.
    discarded_before: int = 0

    @property
    def text(self) -> str:
        """Its description in one line."""
        content = self.content
        return content if isinstance(content, str) else preview(content, len(content))

    @property
    def transit_s(self) -> float:
        """The time until the delivery; infinity without one."""
        return math.inf if self.delivered is None else self.delivered.at - self.sent.at

    @property
    def is_disturbed(self) -> bool:
        """Whether it was dropped, retransmitted, held or not delivered."""
        return bool(self.losses or self.retransmissions or self.is_held or self.delivered is None)

    def fail(self, reason: str, moment: Moment) -> None:
        """Record why it is no longer expected, unless there is no reason or an earlier one."""
        if reason and not self.failure:
            self.failure, self.failed = reason, moment

    def add_loss(self, loss: Loss) -> None:
        """Record that one of its packets was dropped, or waits because of a drop."""
        if self.delivered is None and loss not in self.losses:
            self.losses += (loss,)


class ContainerEvent(NamedTuple):
    """The start or the exit of a container."""

    moment: Moment
    pod: str
    text: str
    # Whether it has exited because its pod is deleted.
    is_deleted: bool = False


class Mark(NamedTuple):
    """The start or the end of a fault or block.

    A fault is recorded when it is in place, so effects at its instant can have earlier ticks.
    """

    moment: Moment
    text: str
    begins_fault: bool = False


class History:
    """Messages in the order in which they were sent; ``spans`` has each fault's start and end."""

    def __init__(
        self,
        clock: Callable[[], float],
        spans: Iterable[Sequence[float]],
        limit: int = MAX_MESSAGES,
    ) -> None:
        self.clock = clock
        self.spans = spans
        self.changes: deque[ContainerEvent] = deque(maxlen=MAX_CHANGES)
        self.marks: deque[Mark] = deque(maxlen=MAX_CHANGES)
        self.is_closed = False
        self._limit = limit
        self._messages: dict[Message, None] = {}
        self._ticks = 0

    @property
    def messages(self) -> list[Message]:
        """The messages that are kept."""
        return sorted(self._messages, key=lambda each: each.sent.tick)

    def now(self) -> Moment:
        """Return a moment that is later than all earlier results."""
        self._ticks += 1
        return Moment(self._ticks, self.clock())

    def add(self, message: Message) -> None:
        """Keep a message, which the caller continues to update."""
        if self.is_closed:
            return
        self._messages[message] = None
        if len(self._messages) > self._limit:
            self._thin()

    def forget(self, message: Message) -> None:
        """Remove a message that has turned out to be of no interest."""
        if not message.discarded_before:
            self._messages.pop(message, None)

    def add_change(self, pod: str, text: str, *, is_deleted: bool = False) -> None:
        """Record the start or the exit of a container."""
        if not self.is_closed:
            self.changes.append(ContainerEvent(self.now(), pod, text, is_deleted))

    def add_mark(self, at: float, text: str, *, begins_fault: bool) -> None:
        """Record a line of the fault timeline."""
        self.marks.append(Mark(Moment(self.now().tick, at), text, begins_fault))

    def close(self) -> None:
        """Accept nothing new; the messages in flight are still updated."""
        self.is_closed = True

    def _thin(self) -> None:
        """Keep the newest quarter, and a quarter that is nearest to faults and their effects."""
        messages = self.messages
        quarter = self._limit // 4
        old = messages[:-quarter]
        distances = self._distances(old)
        nearest = set(sorted(range(len(old)), key=lambda index: distances[index])[:quarter])
        self._messages = {}
        discarded = 0
        for index, message in enumerate(messages):
            if index < len(old) and index not in nearest:
                discarded += 1 + message.discarded_before
                continue
            message.discarded_before += discarded
            discarded = 0
            self._messages[message] = None

    def _distances(self, messages: Sequence[Message]) -> list[float]:
        """Return for each message how many others lie between it and a fault or an effect."""
        times = [each.sent.at for each in messages]
        fault_times = [at for span in self.spans for at in span if at < math.inf]
        fault_times += [each.moment.at for each in self.changes]
        distances = [math.inf] * len(messages)

        def set_at(at: float, distance: float) -> None:
            index = min(bisect.bisect_left(times, at), len(messages) - 1)
            distances[index] = min(distances[index], distance)

        for at in fault_times:
            set_at(at, 0)
        for index, message in enumerate(messages):
            if message.is_disturbed or message.transit_s > LATE_S:
                # There can be more of these than the limit, so the faults come first.
                distances[index] = min(distances[index], 1)
                if outcome := message.resumed or message.delivered:
                    set_at(outcome.at, 2)
        for index in range(1, len(messages)):
            distances[index] = min(distances[index], distances[index - 1] + 1)
        for index in reversed(range(len(messages) - 1)):
            distances[index] = min(distances[index], distances[index + 1] + 1)
        return distances
