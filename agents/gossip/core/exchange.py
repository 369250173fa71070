"""One TCP connection between two members: each sends one message at most."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.gossip.core.errors import GossipMessageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.gossip.core.streams import StreamMessage, StreamReader

    # Takes the received message and the time, and returns the reply.
    StreamHandler = Callable[[StreamMessage, float], bytes]


class Exchange:
    """``answer`` takes the peer's message and the time, and returns the reply."""

    def __init__(
        self,
        reader: StreamReader,
        answer: StreamHandler,
        reject: Callable[[str], bytes],
        first: bytes = b"",
    ) -> None:
        self._reader = reader
        self._answer = answer
        self._reject = reject
        self._out = first
        # True once nothing more is to be read.
        self.is_done = False
        # True if the other end has sent a message.
        self.is_answered = False

    def receive_data(self, data: bytes, *, now: float) -> None:
        """Process received data; ``data`` is empty when the peer has closed the connection."""
        if self.is_done:
            return
        try:
            if not data:
                raise GossipMessageError("the connection was closed in the middle of a message")
            message = self._reader.receive_data(data)
        except GossipMessageError as error:
            self._out += self._reject(str(error))
            self.is_done = True
            return
        if message is not None:
            self.is_answered = True
            self._out += self._answer(message, now)
            self.is_done = True

    def data_to_send(self) -> bytes:
        """What to send now."""
        data, self._out = self._out, b""
        return data
