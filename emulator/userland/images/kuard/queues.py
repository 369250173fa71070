"""kuard's queues in memory, below ``/memq/server``."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable

# The program itself has no limits; with these it takes no more than 16 MB.
MAX_QUEUES: Final = 64
MAX_MESSAGES: Final = 10_000
MAX_BYTES: Final = 16 * 1024 * 1024


class QueueError(Exception):
    """A request that cannot be done: status 400 with this text."""


@dataclass(slots=True)
class _Queue:
    enqueued: int = 0
    dequeued: int = 0
    drained: int = 0
    messages: deque[dict[str, str]] = field(default_factory=deque)


class Queues:
    """All queues; ``new_message`` makes a message of a text."""

    def __init__(self, new_message: Callable[[str], dict[str, str]]) -> None:
        self._queues: dict[str, _Queue] = {}
        self._new_message = new_message
        self._bytes = 0

    def create(self, name: str) -> None:
        """Make an empty queue."""
        if name in self._queues:
            raise QueueError("already exists")
        if len(self._queues) >= MAX_QUEUES:
            raise QueueError(f"there are {MAX_QUEUES} queues already")
        self._queues[name] = _Queue()

    def delete(self, name: str) -> None:
        """Remove a queue and its messages."""
        self.drain(name)
        del self._queues[name]

    def drain(self, name: str) -> None:
        """Drop all messages."""
        queue = self._find(name)
        queue.drained += len(queue.messages)
        self._bytes -= sum(len(each["body"]) for each in queue.messages)
        queue.messages.clear()

    def put(self, name: str, body: str) -> dict[str, str]:
        """Add a message."""
        queue = self._find(name)
        if len(queue.messages) >= MAX_MESSAGES or self._bytes + len(body) > MAX_BYTES:
            raise QueueError(f"more than {MAX_MESSAGES} messages, or {MAX_BYTES} bytes")
        message = self._new_message(body)
        queue.messages.append(message)
        queue.enqueued += 1
        self._bytes += len(body)
        return message

    def take(self, name: str) -> dict[str, str] | None:
        """The oldest message, or None."""
        queue = self._find(name)
        if not queue.messages:
            return None
        queue.dequeued += 1
        message = queue.messages.popleft()
        self._bytes -= len(message["body"])
        return message

    def stats(self) -> dict[str, Any]:
        """The numbers of all queues."""
        queues = [
            {
                "name": name,
                "depth": len(queue.messages),
                "enqueued": queue.enqueued,
                "dequeued": queue.dequeued,
                "drained": queue.drained,
            }
            for name, queue in self._queues.items()
        ]
        return {"kind": "stats", "queues": queues}

    def _find(self, name: str) -> _Queue:
        if name not in self._queues:
            raise QueueError("does not exist")
        return self._queues[name]
