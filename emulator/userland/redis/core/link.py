"""A replica's connection to its master: the handshake, the data, the stream of commands.

Theory of operation: the shell connects, calls ``connected``, then ``receive_data`` with incoming
bytes and sends ``out``.  When the connection closes it calls ``lost`` and tries again after
``RETRY_S``.  Each handshake reply triggers the next request::

    PING → AUTH → REPLCONF port → REPLCONF capabilities → PSYNC → file → stream
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PeerError, WireError
from podwire.emulator.userland.redis.core.log import NOTICE, WARNING
from podwire.emulator.userland.redis.core.rdb import load
from podwire.emulator.userland.redis.core.resp import RequestParser, encode_request
from podwire.emulator.userland.redis.core.store import MAX_MEMORY_BYTES

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.server import Server

# Redis tries once a second.
RETRY_S: Final = 1.0
ACK_MS: Final = 1000
# A file is as long as the keys may be, with some room for its own marks.
MAX_FILE_BYTES: Final = 2 * MAX_MEMORY_BYTES


class LinkError(PeerError):
    """The master rejected a request or sent something wrong; the connection must be closed."""


class Stage(Enum):
    """What the link waits for."""

    CONNECT = "connect"
    PONG = "pong"
    AUTH = "auth"
    PORT = "port"
    CAPABILITIES = "capabilities"
    PSYNC = "psync"
    FILE = "file"
    STREAM = "stream"


class MasterLink:
    """The replica's side of replication; ``host`` and ``port`` are the master's."""

    def __init__(self, server: Server, host: str, port: int) -> None:
        self._server = server
        self.host = host
        self.port = port
        self.out = bytearray()
        self.stage = Stage.CONNECT
        self.last_ms = 0
        self.down_since_ms = 0
        # Whether the server has a replication stream that PSYNC can ask the master to continue.
        self.cached = False
        self._ack_ms = 0
        self._buffer = bytearray()
        self._parser = RequestParser()
        # What the parser has, from the end of the last command on.
        self._raw = bytearray()
        self._size = -1  # of the RDB file in bytes; -1 until its header has arrived

    @property
    def up(self) -> bool:
        """True while commands come."""
        return self.stage is Stage.STREAM

    @property
    def role(self) -> str:
        """What messages call a replica."""
        return "REPLICA" if self._server.version >= (5,) else "SLAVE"

    def connecting(self) -> None:
        """The shell begins to connect."""
        self._server.log(f"Connecting to MASTER {self.host}:{self.port}", NOTICE)
        self._server.log(f"MASTER <-> {self.role} sync started", NOTICE)

    def failed(self, reason: str) -> None:
        """There was no connection."""
        self._server.log(f"Error condition on socket for SYNC: {reason}", WARNING)

    def connected(self, now_ms: int) -> None:
        """Begin the handshake."""
        self._server.log("Non blocking connect for SYNC fired the event.", NOTICE)
        self.last_ms = now_ms
        self._buffer.clear()
        self._request(Stage.PONG, "PING")

    def _request(self, stage: Stage, *words: str) -> None:
        self.out += encode_request([word.encode() for word in words])
        self.stage = stage

    def lost(self, now_ms: int) -> None:
        """The connection has closed."""
        if self.up:
            self._server.log("Connection with master lost.", WARNING)
            self._server.log("Caching the disconnected master state.", NOTICE)
            self.down_since_ms = now_ms
        self.stage = Stage.CONNECT
        self.out.clear()

    def receive_data(self, data: bytes, now_ms: int) -> None:
        """Process what the master sent; raises LinkError."""
        self.last_ms = now_ms
        self._buffer += data
        while self._buffer:
            if self.stage is Stage.STREAM:
                self._apply(now_ms)
                return
            if self.stage is Stage.FILE:
                if not self._receive_file(now_ms):
                    return
                continue
            end = self._buffer.find(b"\n")
            if end < 0:
                return
            line = bytes(self._buffer[:end]).decode("utf-8", "replace").strip()
            del self._buffer[: end + 1]
            # While it prepares the file, the master sends empty lines.
            if line:
                self._handle_reply(line, now_ms)

    def _handle_reply(self, line: str, now_ms: int) -> None:
        server = self._server
        if self.stage is Stage.PONG:
            rejected = line.startswith("-") and not line.startswith(("-NOAUTH", "-NOPERM"))
            if rejected and not line.startswith("-ERR operation not permitted"):
                server.log(f"Error reply to PING from master: '{line}'", WARNING)
                raise LinkError(line)
            server.log("Master replied to PING, replication can continue...", NOTICE)
            password = server.config.get("masterauth")
            if password:
                user = server.config.get("masteruser")
                self._request(Stage.AUTH, "AUTH", *([user] if user else []), password)
                return
        if self.stage is Stage.AUTH and line.startswith("-"):
            server.log(f"Unable to AUTH to MASTER: {line}", WARNING)
            raise LinkError(line)
        if self.stage in (Stage.PONG, Stage.AUTH):
            self._request(Stage.PORT, "REPLCONF", "listening-port", str(server.port))
        elif self.stage is Stage.PORT:
            self._request(Stage.CAPABILITIES, "REPLCONF", "capa", "psync2")
        elif self.stage is Stage.CAPABILITIES:
            self._request_data()
        else:
            self._synchronise(line, now_ms)

    def _request_data(self) -> None:
        stream = self._server.stream
        if self.cached:
            self._server.log(
                f"Trying a partial resynchronization (request {stream.id}:{stream.offset + 1}).",
                NOTICE,
            )
            self._request(Stage.PSYNC, "PSYNC", stream.id, str(stream.offset + 1))
        else:
            self._server.log("Partial resynchronization not possible (no cached master)", NOTICE)
            self._request(Stage.PSYNC, "PSYNC", "?", "-1")

    def _synchronise(self, line: str, now_ms: int) -> None:
        word, *rest = line.split()
        if word == "+FULLRESYNC" and len(rest) == 2 and rest[1].isdigit():
            self._server.log(f"Full resync from master: {rest[0]}:{rest[1]}", NOTICE)
            self._server.stream.restart(rest[0], int(rest[1]))
            self.cached = False
            self.stage, self._size = Stage.FILE, -1
        elif word == "+CONTINUE":
            self._server.log("Successful partial resynchronization with master.", NOTICE)
            if rest and rest[0] != self._server.stream.id:
                stream = self._server.stream
                stream.old_id, stream.old_offset = stream.id, stream.offset + 1
                stream.id = rest[0]
                self._server.log(f"Master replication ID changed to {rest[0]}", NOTICE)
            self._server.log(
                f"MASTER <-> {self.role} sync: Master accepted a Partial Resynchronization.", NOTICE
            )
            self._follow(now_ms)
        else:
            self._server.log(f"Unexpected reply to PSYNC from master: {line}", WARNING)
            raise LinkError(line)

    def _receive_file(self, now_ms: int) -> bool:
        """Take the file; False while it is not there whole."""
        if self._size < 0:
            end = self._buffer.find(b"\n")
            if end < 0:
                return False
            head = bytes(self._buffer[:end]).strip()
            del self._buffer[: end + 1]
            if not head:
                return True
            if head[:1] != b"$" or not head[1:].isdigit() or int(head[1:]) > MAX_FILE_BYTES:
                text = head.decode("utf-8", "replace")
                self._server.log(
                    f"Bad protocol from MASTER, the first byte is not '$' or the file is longer "
                    f"than {MAX_FILE_BYTES} bytes (we received '{text}')",
                    WARNING,
                )
                raise LinkError(text)
            self._size = int(head[1:])
            self._server.log(
                f"MASTER <-> {self.role} sync: receiving {self._size} bytes from master to disk",
                NOTICE,
            )
        if len(self._buffer) < self._size:
            return False
        data = bytes(self._buffer[: self._size])
        del self._buffer[: self._size]
        self._server.log(f"MASTER <-> {self.role} sync: Flushing old data", NOTICE)
        self._server.log(f"MASTER <-> {self.role} sync: Loading DB in memory", NOTICE)
        try:
            self._server.store.replace(load(data))
        except WireError as error:
            self._server.log(
                f"Failed trying to load the MASTER synchronization DB from disk: {error}", WARNING
            )
            raise LinkError(str(error)) from None
        self._server.append_only.invalidate()
        self._server.log(f"MASTER <-> {self.role} sync: Finished with success", NOTICE)
        self._follow(now_ms)
        return True

    def _follow(self, now_ms: int) -> None:
        self.cached = True
        self.stage = Stage.STREAM
        self._parser = RequestParser()
        self._raw.clear()
        self._server.follow()
        self._acknowledge(now_ms)

    def _apply(self, now_ms: int) -> None:
        """Execute the commands that have come whole; their bytes are the server's own stream."""
        self._parser.feed(bytes(self._buffer))
        self._raw += self._buffer
        self._buffer.clear()
        while (words := self._parser.next()) is not None:
            used = len(self._raw) - self._parser.pending
            data = bytes(self._raw[:used])
            del self._raw[:used]
            self._server.apply(words, data, now_ms)

    def _acknowledge(self, now_ms: int) -> None:
        self._ack_ms = now_ms + ACK_MS
        self.out += encode_request([b"REPLCONF", b"ACK", b"%d" % self._server.stream.offset])

    def acknowledge(self, now_ms: int) -> None:
        """Answer REPLCONF GETACK."""
        self._acknowledge(now_ms)

    @property
    def next_ms(self) -> int | None:
        """When ``handle_timer`` has something to do."""
        return self._ack_ms if self.up else None

    def handle_timer(self, now_ms: int) -> None:
        """Acknowledge once a second."""
        if self.up and now_ms >= self._ack_ms:
            self._acknowledge(now_ms)
