"""Creates a member's TCP exchanges, with its keys and label."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.events import MessageRejected, StreamWanted
from podwire.agents.gossip.core.exchange import Exchange
from podwire.agents.gossip.core.messages import ErrorResponse
from podwire.agents.gossip.core.streams import StreamReader, emit_stream

if TYPE_CHECKING:
    from collections import deque
    from collections.abc import Callable, Sequence

    from podwire.agents.gossip.core.events import Event
    from podwire.agents.gossip.core.keyring import KeyRing
    from podwire.agents.gossip.core.streams import StreamMessage

    # Takes the message that has arrived and the time, and returns the reply, if there is one.
    Responder = Callable[[StreamMessage, float], StreamMessage | None]


class Connections:
    """``notify`` is called with "sent" or "received", the peer's address, and the message."""

    def __init__(
        self,
        events: deque[Event],
        notify: Callable[[str, int, Sequence[object]], None],
        *,
        keys: KeyRing | None,
        label: bytes,
    ) -> None:
        self._events = events
        self._notify = notify
        self._keys = keys
        self._label = label

    def open(self, ip: int, port: int, first: StreamMessage, respond: Responder) -> Exchange:
        """Request a connection to another member, which starts with the message ``first``."""

        def reject(reason: str) -> bytes:
            self._events.append(MessageRejected(ip, port, reason))
            return b""

        self._notify("sent", ip, (first,))
        exchange = self._exchange(ip, respond, reject, self._emit(first))
        self._events.append(StreamWanted(exchange, ip, port))
        return exchange

    def accept(self, ip: int, port: int, respond: Responder) -> Exchange:
        """Serve a connection that another member has opened."""

        def reject(reason: str) -> bytes:
            self._events.append(MessageRejected(ip, port, reason))
            return self._emit(ErrorResponse(reason))

        return self._exchange(ip, respond, reject, b"")

    def _exchange(
        self, ip: int, respond: Responder, reject: Callable[[str], bytes], first: bytes
    ) -> Exchange:
        def answer(message: StreamMessage, now: float) -> bytes:
            self._notify("received", ip, (message,))
            reply = respond(message, now)
            if reply is None:
                return b""
            self._notify("sent", ip, (reply,))
            return self._emit(reply)

        return Exchange(StreamReader(keys=self._keys, label=self._label), answer, reject, first)

    def _emit(self, message: StreamMessage) -> bytes:
        return emit_stream(message, keys=self._keys, label=self._label)
