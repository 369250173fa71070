"""The octets of a TCP connection between peers: a header, perhaps keys, then frames.

Protocol version 2.  Both ends begin without waiting.  The first frame has the sender's features.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh.ciphers import KEY_SIZE, Cipher, public_key_of, session_key

if TYPE_CHECKING:
    from collections.abc import Callable

PROTOCOL: Final = b"weave"
MIN_VERSION: Final = 1
MAX_VERSION: Final = 2
# Upstream's maxTCPMsgSize, for both directions.
MAX_FRAME: Final = 10 << 20
# The first frame, from a peer that is not identified yet; upstream's has some 250 octets.
MAX_FIRST_FRAME: Final = 1 << 14

HEADER_SIZE: Final = len(PROTOCOL) + 2
LENGTH_SIZE: Final = 4


class Wire:
    """One end; ``private_key`` must be new for each connection, and is used with a password only.

    ``session_key`` is None without a password, and until the other end has sent its public key.
    """

    def __init__(
        self, features: bytes, *, is_outbound: bool, password: bytes | None, private_key: bytes
    ) -> None:
        self._features = features
        self._is_outbound = is_outbound
        self._password = password
        self._private_key = private_key
        self._buffer = bytearray()
        self._read: Callable[[list[bytes]], bool] = self._read_header
        self._limit = MAX_FIRST_FRAME
        self._out = PROTOCOL + bytes((MIN_VERSION, MAX_VERSION))
        self._out += b"\0" if password is None else b"\1" + public_key_of(private_key)
        self._sender: Cipher | None = None
        self._receiver: Cipher | None = None
        self._sent = self._received = 0
        self.session_key: bytes | None = None
        # True once the other end has sent a header that is accepted.
        self.has_header = False
        if password is None and is_outbound:
            # This saves a round trip, and the first UDP heartbeat cannot overtake the features.
            self._out += self.emit(features)

    def take_output(self) -> bytes:
        """The handshake that this end sends before it can send frames."""
        out, self._out = self._out, b""
        return out

    def receive_data(self, data: bytes) -> list[bytes]:
        """Process received data, and return the complete frames.  Raises MeshError."""
        self._buffer += data
        frames: list[bytes] = []
        while self._read(frames):
            pass
        return frames

    def emit(self, body: bytes) -> bytes:
        """Write a frame; with a password, the other end must have sent its key."""
        if self._sender is not None:
            body = self._sender.seal(body, self._sent)
            self._sent += 1
        if len(body) > MAX_FRAME:
            raise MeshError(f"outgoing message exceeds maximum size: {len(body)} > {MAX_FRAME}")
        return len(body).to_bytes(LENGTH_SIZE, "big") + body

    def _take(self, size: int) -> bytes:
        taken = bytes(self._buffer[:size])
        del self._buffer[:size]
        return taken

    def _read_header(self, frames: list[bytes]) -> bool:
        start = bytes(self._buffer[: len(PROTOCOL)])
        if not PROTOCOL.startswith(start):
            raise MeshError(f"remote protocol header not recognised: {start!r}")
        if len(self._buffer) < HEADER_SIZE:
            return False
        least, most = self._take(HEADER_SIZE)[len(PROTOCOL) :]
        version = min(most, MAX_VERSION)
        if max(least, MIN_VERSION) > version:
            raise MeshError(
                f"remote version range [{least},{most}] is incompatible with ours "
                f"[{MIN_VERSION},{MAX_VERSION}]"
            )
        if version < MAX_VERSION:
            raise MeshError(
                f"remote supports only protocol version {most}, which is not implemented"
            )
        self.has_header = True
        self._read = self._read_flag
        return True

    def _read_flag(self, frames: list[bytes]) -> bool:
        if not self._buffer:
            return False
        flag = self._take(1)[0]
        if flag > 1:
            raise MeshError(f"Bad encryption flag {flag}")
        if flag and self._password is None:
            # Upstream's spelling.
            raise MeshError("no password specificed, but peer requested an encrypted connection")
        if not flag and self._password is not None:
            raise MeshError("password specified, but peer requested an unencrypted connection")
        self._read = self._read_key if flag else self._read_frame
        if not flag and not self._is_outbound:
            self._out += self.emit(self._features)
        return True

    def _read_key(self, frames: list[bytes]) -> bool:
        if len(self._buffer) < KEY_SIZE:
            return False
        assert self._password is not None
        key = session_key(self._private_key, self._take(KEY_SIZE), self._password)
        if key is None:
            raise MeshError("the peer's public key is invalid")
        self.session_key = key
        self._sender = Cipher(key, by_opener=self._is_outbound, is_tcp=True)
        self._receiver = Cipher(key, by_opener=not self._is_outbound, is_tcp=True)
        self._read = self._read_frame
        self._out += self.emit(self._features)
        return True

    def _read_frame(self, frames: list[bytes]) -> bool:
        if len(self._buffer) < LENGTH_SIZE:
            return False
        size = int.from_bytes(self._buffer[:LENGTH_SIZE], "big")
        if size > self._limit:
            raise MeshError(f"incoming message exceeds maximum size: {size} > {self._limit}")
        if len(self._buffer) < LENGTH_SIZE + size:
            return False
        body: bytes | None = self._take(LENGTH_SIZE + size)[LENGTH_SIZE:]
        if self._receiver is not None and body is not None:
            body = self._receiver.open(body, self._received)
            self._received += 1
        if body is None:
            raise MeshError("a message cannot be decrypted: the passwords differ")
        self._limit = MAX_FRAME
        frames.append(body)
        return True
