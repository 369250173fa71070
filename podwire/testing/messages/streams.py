"""Follows the messages of TCP connections from one pod's socket to the other's (pure).

Each end knows at which offset of its stream each of its messages ends.  The other end counts the
bytes that have arrived in order, which tells when a message is delivered.  Sequence numbers, which
no NAT changes, join the two ends, and identify the message of a retransmitted or dropped segment.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.net.wire.tcp import SYN
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK
from podwire.testing.messages.history import LATE_S, Kind, Message
from podwire.testing.messages.preview import (
    MAX_HEAD,
    SecretHeaders,
    content_of,
    continues,
    http_role,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.wire.tcp_segment import Segment
    from podwire.testing.messages.history import History, Loss
    from podwire.testing.messages.pods import Pod


# Only the latest so many handshakes, and ends with undelivered messages, get their drops recorded.
MAX_ENDS: Final = 4096
# The undelivered messages of one end; further writes count as part of the last message.
MAX_UNDELIVERED: Final = 10_000
# The same while no pod has accepted the connection, which may lead to the API server.
MAX_WITHOUT_PEER: Final = 8
# A write can continue the previous message within this time.
SAME_MESSAGE_S: Final = 0.001


def remember[K, V](table: dict[K, V], key: K, value: V, limit: int) -> None:
    """Add an item to a table, and remove its oldest item if it then exceeds the limit."""
    table[key] = value
    if len(table) > limit:
        del table[next(iter(table))]


class Streams:
    """The TCP connections of all observed pods."""

    def __init__(self, history: History) -> None:
        self.history = history
        # The clients by their first sequence numbers, and the ends that have undelivered messages.
        self._clients: dict[int, End] = {}
        self.waiting: dict[End, None] = {}

    def connect(self, pod: Pod, address: str, port: int, first_seq: int) -> End:
        """Return the observer of a client's end."""
        now = self.history.now()
        text = f"connect to port {port}"
        handshake = Message(pod.name, "", text, now, Kind.CONNECT, address, now.tick)
        self.history.add(handshake)
        client = End(self, pod, first_seq, handshake, is_client=True)
        remember(self._clients, first_seq, client, MAX_ENDS)
        return client

    def accept(self, pod: Pod, first_seq: int, own_first_seq: int) -> End | None:
        """Return the observer of a server's end; None unless the client is an observed pod."""
        client = self._clients.get(first_seq)
        if client is None:
            return None
        server = End(self, pod, own_first_seq, client.handshake, is_client=False)
        server.peer = client
        client.join(server)
        return server

    def handshake_dropped(self, first_seq: int, loss: Loss) -> None:
        """Record the drop of a SYN, or of the reply to it, unless the client has given up."""
        if (client := self._clients.get(first_seq)) is None:
            return
        failed = client.handshake.failed
        # A reset can reach the client before the drop that has caused it is counted.
        if failed is None or failed.at == self.history.clock():
            client.handshake.add_loss(loss)

    def data_dropped(self, seq: int, size: int, loss: Loss) -> None:
        """Record the drop of a segment with data."""
        for end in self.waiting:
            for write in end.writes_in(seq, size):
                write.message.add_loss(loss)


@dataclass(slots=True)
class _Write:
    """An undelivered message, and its offsets in the stream."""

    message: Message
    start: int
    end: int
    # Its first bytes, to decide whether a write continues it; emptied when the next message begins.
    head: bytes
    retransmitted_at: float = 0.0


class End:
    """One end of a connection; see ``ConnectionObserver``."""

    def __init__(
        self, streams: Streams, pod: Pod, first_seq: int, handshake: Message, *, is_client: bool
    ) -> None:
        self.pod = pod
        self.handshake = handshake
        self.peer: End | None = None
        self._streams = streams
        self._history = streams.history
        self._first_seq = first_seq
        self._is_client = is_client
        self._secrets = SecretHeaders()
        self._writes: deque[_Write] = deque()
        # Its HTTP requests that have no response yet.
        self._requests: deque[Message] = deque(maxlen=MAX_UNDELIVERED)
        # Offsets in the stream that it sends, and in the one that it receives.
        self._written = 0
        self._transmitted = 0
        self._received = 0
        self._syn_count = 0
        # When the client last wrote, if nothing has arrived since.
        self._unanswered_since: float | None = None
        self._is_closed = False
        self._has_ended = False

    def join(self, server: End) -> None:
        """Learn which pod has accepted the client's connection."""
        is_first = self.peer is None
        self.peer = server
        self.handshake.receiver = server.pod.name
        # With SYN cookies, the client can write before the server knows the connection.
        for write in self._writes if is_first else ():
            write.message.receiver = server.pod.name
            self._history.add(write.message)

    def writes_in(self, seq: int, size: int) -> Iterator[_Write]:
        """Yield the undelivered messages of which a segment has bytes."""
        start = self._offset(seq)
        if not 0 <= start < self._transmitted:
            return
        for write in self._writes:
            if write.start >= start + size:
                return
            if write.end > start:
                yield write

    def _offset(self, seq: int) -> int:
        """Return the offset of a sequence number, which wraps around after 4 GiB."""
        behind = (self._first_seq + 1 + self._written - seq) & SEQ_MASK
        return self._written - behind

    def established(self) -> None:
        """Complete the handshake, which is listed only if something has happened to it."""
        if not self._is_client:
            return
        handshake = self.handshake
        handshake.delivered = self._history.now()
        if self.peer is None or not (handshake.is_disturbed or handshake.transit_s > LATE_S):
            self._history.forget(handshake)

    def written(self, data: bytes) -> None:
        """Begin a message, or continue the previous one."""
        start = self._written
        self._written += len(data)
        if not data or self._history.is_closed:
            return
        now = self._history.now()
        head = self._secrets.head_of(data)
        if self._is_client:
            self._unanswered_since = now.at
        if self._continue_last(head, now.at):
            return
        receiver = "" if self.peer is None else self.peer.pod.name
        message = Message(self.pod.name, receiver, content_of(head, len(data)), now)
        message.connection, message.is_request = self.handshake.connection, self._is_client
        role = http_role(head)
        if role == "request":
            self._requests.append(message)
        elif role == "response" and self.peer is not None and self.peer._requests:
            message.request = self.peer._requests.popleft()
        self._writes.append(_Write(message, start, self._written, head))
        remember(self._streams.waiting, self, None, MAX_ENDS)
        if self.peer is not None:
            self._history.add(message)
            message.fail(self.peer._why_gone(), now)

    def _continue_last(self, head: bytes, at: float) -> bool:
        """Add the latest write to the previous message if it belongs there, and return whether."""
        if not self._writes:
            return False
        last = self._writes[-1]
        if at - last.message.sent.at <= SAME_MESSAGE_S and continues(last.head, head):
            last.head = (last.head + head)[:MAX_HEAD]
            last.message.content = content_of(last.head, self._written - last.start)
        elif len(self._writes) < (MAX_WITHOUT_PEER if self.peer is None else MAX_UNDELIVERED):
            last.head = b""
            return False
        last.end = self._written
        return True

    def transmitted(self, segment: Segment) -> None:
        """Count a retransmission for the messages in a segment that has been sent before."""
        if segment.flags & SYN:
            self._syn_count += 1
            if self._is_client:
                self.handshake.retransmissions = self._syn_count - 1
            return
        if not segment.payload:
            return
        start, size = self._offset(segment.seq), len(segment.payload)
        if start < self._transmitted:
            now = self._history.clock()
            for write in self.writes_in(segment.seq, min(size, self._transmitted - start)):
                if write.retransmitted_at != now:  # a long message has several segments
                    write.retransmitted_at = now
                    write.message.retransmissions += 1
        self._transmitted = max(self._transmitted, start + size)

    def received(self, count: int) -> None:
        """Deliver the peer's messages whose last bytes have arrived."""
        self._received += count
        if not count or self.peer is None:
            return
        self._unanswered_since = None
        writes = self.peer._writes
        while writes and writes[0].end <= self._received:
            self.pod.deliver(writes.popleft().message)
        if not writes:
            self._streams.waiting.pop(self.peer, None)

    def closed(self) -> None:
        """Note a client that stops waiting for a reply, as it does after a timeout."""
        if self._has_ended:
            return
        self._note_giving_up()
        self._is_closed = True
        self._fail_incoming()

    def _note_giving_up(self) -> None:
        since, self._unanswered_since = self._unanswered_since, None
        if since is not None and (waited_s := self._history.clock() - since) > LATE_S:
            self._notice(f"closes the connection after {waited_s:.3f}s without a reply")

    def ended(self, error: int) -> None:
        """Record why the handshake or the undelivered messages have failed."""
        if self._has_ended:
            return
        reason = linux.strerror(error).lower() if error else ""
        if self._is_client and self.handshake.delivered is None:
            self.handshake.fail(reason or "the client stopped waiting", self._history.now())
        elif not error:
            self._note_giving_up()
        elif not self._is_closed and self.peer is not None and not self.pod.is_gone:
            self._note_error(reason, self.peer)
        self._has_ended = True
        for write in self._writes:
            write.message.fail("the sender's connection has ended", self._history.now())
        self._fail_incoming()
        if self.peer is None or self.peer._has_ended:
            self._streams.waiting.pop(self, None)
            self._streams.waiting.pop(self.peer or self, None)

    def _note_error(self, reason: str, peer: End) -> None:
        """Note an error that the program sees, unless it only echoes a client's giving up."""
        is_echo = peer._is_client and (peer._is_closed or self.handshake.delivered is None)
        if not is_echo:
            self._notice(f"socket error: {reason}")

    def _why_gone(self) -> str:
        """Return why this end takes no more messages, or ""."""
        if self._is_closed:
            return f"{self.pod.name} has closed the connection"
        return f"{self.pod.name} has lost the connection" if self._has_ended else ""

    def _fail_incoming(self) -> None:
        for write in () if self.peer is None else self.peer._writes:
            write.message.fail(self._why_gone(), self._history.now())

    def _notice(self, text: str) -> None:
        if self.peer is not None:
            now = self._history.now()
            self._history.add(Message(self.pod.name, self.peer.pod.name, text, now, Kind.NOTICE))
