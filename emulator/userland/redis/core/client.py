"""A connection to the server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.resp import ReplyTooLongError, RequestParser, encode

if TYPE_CHECKING:
    import re

    from podwire.emulator.userland.redis.core.call import Args, Blocked
    from podwire.emulator.userland.redis.core.resp import Reply

# While as much waits to be sent, no further request is executed.
PAUSE_BYTES: Final = 1024 * 1024


class Waiting:
    """A command that waits for keys to change."""

    __slots__ = ("keys", "offset", "otherwise", "until_ms", "words")

    def __init__(self, words: Args, blocked: Blocked) -> None:
        self.words = words
        self.keys = blocked.keys
        self.until_ms = blocked.until_ms
        self.otherwise = blocked.otherwise
        self.offset = blocked.offset


class Replica:
    """A client that is a replica; ``online`` once it has the data."""

    __slots__ = ("acked", "acked_ms", "online", "port", "version_2")

    def __init__(self) -> None:
        self.port = 0
        self.version_2 = False
        self.online = False
        self.acked = 0
        self.acked_ms = 0


class Client:
    """One connection and what Redis remembers of it.

    ``master`` is True for the pseudo client whose commands come from this server's master.
    """

    __slots__ = (
        "address", "authenticated", "channels", "closing", "created_ms", "db", "id", "last_command",
        "last_ms", "local", "master", "monitors", "name", "out", "parser", "patterns", "protocol",
        "queue", "queue_failed", "queued_bytes", "replica", "shortest", "silent", "stale",
        "waiting", "watched",
    )  # fmt: skip

    def __init__(
        self, number: int, address: str, local: str, now_ms: int, *, master: bool = False
    ) -> None:
        self.id = number
        self.address = address
        self.local = local
        self.created_ms = self.last_ms = now_ms
        self.master = master
        self.parser = RequestParser()
        self.out = bytearray()
        self.closing = False
        self.shortest = False
        self.last_command = ""
        self.replica: Replica | None = None
        self.waiting: Waiting | None = None
        self.channels: dict[bytes, None] = {}
        self.patterns: dict[bytes, re.Pattern[bytes]] = {}
        self.reset()
        self.authenticated = master

    def reset(self) -> None:
        """The state of a new connection."""
        self.db = 0
        self.name = ""
        self.protocol = 2
        self.authenticated = False
        self.monitors = False
        # CLIENT REPLY: "" answers, "skip" leaves out the next answer, "off" all.
        self.silent = ""
        self.channels.clear()
        self.patterns.clear()
        self.end_transaction()

    def end_transaction(self) -> None:
        """Forget MULTI and WATCH."""
        self.queue: list[Args] | None = None
        self.queue_failed = False
        self.queued_bytes = 0
        self.watched: dict[tuple[int, bytes], None] = {}
        # True if a watched key has changed.
        self.stale = False

    @property
    def subscriptions(self) -> int:
        """Channels and patterns."""
        return len(self.channels) + len(self.patterns)

    def send(self, reply: Reply) -> None:
        """Queue a reply; a client that has too much pending output is disconnected."""
        if self.master or self.closing:
            return
        try:
            encode(reply, self.out, protocol=self.protocol, shortest=self.shortest)
        except ReplyTooLongError:
            self.out.clear()
            self.closing = True
