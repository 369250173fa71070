"""One TCP connection to a peer, from the first octet to the last."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.mesh.features import Introduction
from podwire.agents.weave.core.mesh.messages import Tag
from podwire.agents.weave.core.mesh.outbox import Outbox
from podwire.agents.weave.core.mesh.wire import Wire

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.weave.core.channel import Peer
    from podwire.agents.weave.core.mesh.sleeve import SleeveLink
    from podwire.emulator.net.stack.timers import Timer, Timers

# The timeout for the header, from the moment the TCP connection opens.
HEADER_S: Final = 10.0
HEARTBEAT_S: Final = 30.0
# The connection is closed after this time without a message.
SILENCE_S: Final = 60.0


class FinalError(MeshError):
    """A permanent error: every attempt would fail, so the address is not retried."""


class Owner(Protocol):
    """What a connection needs of its mesh."""

    now: float
    timers: Timers
    # Called with "sent" or "received", the peer's nickname, and a message with its tag.
    watchers: list[Callable[[str, str, bytes], None]]

    def introduced(self, connection: Connection, introduction: Introduction) -> None:
        """The peer has identified itself; raises MeshError if the connection is not wanted."""

    def received(self, connection: Connection, tag: int, body: bytes) -> None:
        """A message has arrived; raises MeshError."""

    def has_output(self, connection: Connection) -> None:
        """``data_to_send`` has something, or the connection is closed."""

    def ended(self, connection: Connection, error: MeshError) -> None:
        """The connection is closed; called once."""


class Connection:
    """``address`` is the other end's; ``peer`` is None until it has introduced itself.

    ``accepts_any_peer`` is False for an address that only other peers have named.  ``uid`` is the
    same at both ends once they have introduced themselves.
    """

    def __init__(
        self,
        owner: Owner,
        own: Introduction,
        address: str,
        *,
        is_outbound: bool,
        accepts_any_peer: bool,
        password: bytes | None,
        private_key: bytes,
    ) -> None:
        self._owner = owner
        self.address = address
        self.is_outbound = is_outbound
        self.accepts_any_peer = accepts_any_peer
        self.uid = own.connection_id
        self.trusts_peer = own.trusts_us
        self.wire = Wire(
            own.emit(), is_outbound=is_outbound, password=password, private_key=private_key
        )
        self.outbox = Outbox(own.peer.name)
        self.peer: Peer | None = None
        self.sleeve: SleeveLink | None = None
        # Where the peer's datagrams are expected from, if that is known.
        self.datagram_address: tuple[str, int] | None = None
        self.is_encrypted = False
        self.is_established = False
        self.close_reason = ""
        # True once the TCP connection is open.
        self.is_open = False
        self._heard_at = 0.0
        self._timers: list[Timer] = []

    @property
    def is_closed(self) -> bool:
        """True if the TCP connection is to be reset."""
        return bool(self.close_reason)

    @property
    def expires_at(self) -> float:
        """When the connection closes if nothing arrives, over TCP or over UDP."""
        at = self._heard_at + SILENCE_S
        return min(at, self.sleeve.expires_at) if self.sleeve else at

    # -- what the shell calls ----------------------------------------------------------------------

    def opened(self, *, now: float, datagram_address: tuple[str, int] | None = None) -> None:
        """Start the handshake, because the TCP connection has opened."""
        self._owner.now = now
        self.is_open = True
        self._heard_at = now
        self.datagram_address = datagram_address
        self._after(HEADER_S, self._check_header)
        self._after(SILENCE_S, self._check_silence)
        self._owner.has_output(self)

    def failed(self, reason: str, *, now: float) -> None:
        """The TCP connection could not be opened, or was closed."""
        self._owner.now = now
        self.close(MeshError(reason))

    def receive_data(self, data: bytes, *, now: float) -> None:
        """Process data that was received over TCP."""
        if self.is_closed:
            return
        self._owner.now = now
        try:
            for frame in self.wire.receive_data(data):
                self._heard_at = now
                if self.peer is None:
                    self._owner.introduced(self, Introduction.parse(frame))
                    self._after(HEARTBEAT_S, self._beat)
                elif frame:
                    self.notify("received", frame)
                    self._owner.received(self, frame[0], frame[1:])
                if self.close_reason:
                    # The previous message has closed the connection.
                    return
        except MeshError as error:
            self.close(error)
        self._owner.has_output(self)

    def data_to_send(self) -> bytes:
        """The next octets; call it again when the socket takes more, until there are none."""
        if not self.is_open or self.is_closed:
            return b""
        out = self.wire.take_output()
        if out or self.peer is None:
            return out
        try:
            for message in (messages := self.outbox.take()):
                self.notify("sent", message)
            return b"".join(map(self.wire.emit, messages))
        except MeshError as error:
            self.close(error)
            return b""

    # -- what the mesh calls -----------------------------------------------------------------------

    def send(self, tag: Tag, body: bytes = b"") -> None:
        """Queue a message."""
        self.put(bytes((tag,)) + body)

    def put(self, message: bytes) -> None:
        """Queue a message that has its tag."""
        try:
            self.outbox.put(message)
        except MeshError as error:
            self.close(error)
        self._owner.has_output(self)

    def notify(self, kind: str, message: bytes = bytes((Tag.HEARTBEAT,))) -> None:
        """Call the mesh's ``watchers``."""
        for watcher in self._owner.watchers:
            watcher(kind, self.peer.nickname if self.peer else "", message)

    def close(self, error: MeshError) -> None:
        """Close the connection."""
        if self.is_closed:
            return
        self.close_reason = str(error) or "closed"
        for timer in self._timers:
            timer.cancel()
        if self.sleeve is not None:
            self.sleeve.stop()
        self._owner.ended(self, error)
        self._owner.has_output(self)

    # -- timers ------------------------------------------------------------------------------------

    def _after(self, seconds: float, call: Callable[[], None]) -> None:
        self._timers = [timer for timer in self._timers if timer.call is not None]
        self._timers.append(self._owner.timers.at(self._owner.now + seconds, call))

    def _beat(self) -> None:
        self.send(Tag.HEARTBEAT)
        self._after(HEARTBEAT_S, self._beat)

    def _check_header(self) -> None:
        if not self.wire.has_header:
            self.close(MeshError(f"no protocol header within {HEADER_S:.0f} s"))

    def _check_silence(self) -> None:
        left = self._heard_at + SILENCE_S - self._owner.now
        if left > 0:
            self._after(left, self._check_silence)
        else:
            self.close(MeshError(f"nothing received for {SILENCE_S:.0f} s"))
