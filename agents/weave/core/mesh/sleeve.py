"""Sleeve: frames to a neighbour in UDP datagrams, and the heartbeats that show that they arrive.

A datagram (``emulator/net/wire/sleeve.py``) has up to 100 frames, each with the names of the peer
it entered the mesh at and of the one it is for. Frames without MAC addresses and type are the
protocol's own.  Their acknowledgements come over TCP.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.mesh.ciphers import OVERHEAD, Cipher
from podwire.emulator.net.wire.ethernet import HEADER_LEN
from podwire.emulator.net.wire.sleeve import FRAME_HEADER, NAME_SIZE, MeshFrame, parse_frames

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.timers import Timer, Timers

UDP_IP_HEADERS: Final = 28
SEQUENCE_SIZE: Final = 8

# The tags of replies, which are sent over TCP.
ESTABLISHED, FRAGMENTS_ARRIVE, SIZE_ARRIVES = 1, 2, 3

FAST_HEARTBEAT_S: Final = 0.5
SLOW_HEARTBEAT_S: Final = 10.0
SILENCE_S: Final = 60.0
HEARTBEAT_SIZE: Final = HEADER_LEN + 8
FRAGMENT_TEST_SIZE: Final = 60001
# The smallest MTU that upstream tries, how often, and how long it waits for the first answer.
MIN_MTU: Final = 552
SIZE_TRIES: Final = 8
FIRST_SIZE_WAIT_S: Final = 0.01
REPEAT_SIZE_TEST_S: Final = 300.0

MAX_FRAMES: Final = 100
# Numbers of encrypted datagrams that are remembered; upstream's window is 2^20.  Datagrams that
# overtake more than this many others are lost.
WINDOW: Final = 4096
_DONT_FRAGMENT: Final = 1 << 63
_OWN_HEADER: Final = bytes(HEADER_LEN)


class _Window:
    """A replay window: the recent sequence numbers that have arrived."""

    __slots__ = ("_highest", "_seen")

    def __init__(self) -> None:
        self._highest = -1
        self._seen = 0

    def take(self, number: int) -> bool:
        """Note that a number has arrived; False if it had before, or is too old to check."""
        ahead = number - self._highest
        if ahead > 0:
            self._seen = (self._seen << min(ahead, WINDOW) | 1) & ((1 << WINDOW) - 1)
            self._highest = number
            return True
        if -ahead >= WINDOW:
            return False
        bit = 1 << -ahead
        if self._seen & bit:
            return False
        self._seen |= bit
        return True


class SleeveLink:
    """The data plane of one connection.

    ``reply`` sends a message over TCP, ``on_established`` and ``on_silent`` are called once,
    ``on_output`` when ``take_datagrams`` has something.
    ``address`` is where the neighbour's datagrams come from, None before the first one.
    In a dense mesh, ``patience_s`` is the minimum wait for the reply to a heartbeat or a full-size
    probe; otherwise it is 0.
    """

    def __init__(
        self,
        own: bytes,
        neighbour: bytes,
        *,
        uid: int,
        is_outbound: bool,
        key: bytes | None,
        underlay_mtu: int,
        address: tuple[str, int] | None,
        timers: Timers,
        clock: Callable[[], float],
        reply: Callable[[int, bytes], None],
        on_established: Callable[[], None],
        on_silent: Callable[[], None],
        on_output: Callable[[SleeveLink], None],
        patience_s: float = 0.0,
        on_heartbeat: Callable[[str], None] = lambda kind: None,
    ) -> None:
        self._patience_s, self._on_heartbeat = patience_s, on_heartbeat
        self._own, self._neighbour = own, neighbour
        self._heartbeat = _OWN_HEADER + uid.to_bytes(8, "big")
        self._key = key is not None
        if key is not None:
            self._sender = Cipher(key, by_opener=is_outbound, is_tcp=False)
            self._receiver = Cipher(key, by_opener=not is_outbound, is_tcp=False)
            self._windows = _Window(), _Window()
        self._sent = 0
        self.address = address
        self._timers, self._clock = timers, clock
        self._reply = reply
        self._on_established, self._on_silent = on_established, on_silent
        self._on_output = on_output
        self.is_established = False
        # True once a heartbeat has arrived.
        self.is_heard = False
        self._heard_at = clock()
        self._overhead = UDP_IP_HEADERS + NAME_SIZE + FRAME_HEADER + HEADER_LEN
        if self._key:
            self._overhead += SEQUENCE_SIZE + OVERHEAD
        self._largest_mtu = underlay_mtu - self._overhead
        # The largest packet that fits in a frame to the neighbour.
        self.mtu = self._largest_mtu
        # The size that is being tested, 0 for none; one that arrives and one that does not.
        self._tested_mtu = 0
        self._bounds = (0, 0)
        self._tries = 0
        self._pending: list[bytes] = []
        self._pending_size = 0
        self._datagrams: list[bytes] = []
        self._armed: dict[str, Timer] = {}

    # -- life --------------------------------------------------------------------------------------

    def start(self) -> None:
        """Begin with heartbeats, as soon as the neighbour's address is known."""
        self._heard_at = self._clock()
        self._arm("silence", SILENCE_S, self._check_silence)
        if self.address is not None:
            self._beat()

    def stop(self) -> None:
        """The connection was closed."""
        for timer in self._armed.values():
            timer.cancel()
        self._armed.clear()
        self.address = None

    def sandbox_copy(self, on_output: Callable[[SleeveLink], None]) -> SleeveLink:
        """Return a copy for the sandbox of a diagnosis, without encryption or pending output."""
        link = copy.copy(self)
        link._key, link._on_output = False, on_output
        link._pending, link._pending_size, link._datagrams = [], 0, []
        return link

    def _arm(self, what: str, seconds: float, call: Callable[[], None]) -> None:
        timer = self._armed.get(what)
        if timer is not None:
            timer.cancel()
        self._armed[what] = self._timers.at(self._clock() + seconds, call)

    def _beat(self) -> None:
        self._on_heartbeat("sent")
        self.send(self._own, self._neighbour, self._heartbeat)
        self._arm_heartbeat()
        if self._patience_s and not self._tries:
            # The first probe leaves with the first heartbeat, so that one segment answers both.
            self._bounds, self._tested_mtu = self._widest_bounds, self._largest_mtu
            self._send_probe()

    def _arm_heartbeat(self) -> None:
        wait_s = SLOW_HEARTBEAT_S
        if not self.is_established:
            wait_s = max(FAST_HEARTBEAT_S, self._patience_s)
        elif self._patience_s:
            # On whole seconds, many heartbeats share one wakeup of the sender and of the receiver.
            now = self._clock()
            wait_s = round(now + wait_s) - now
        self._arm("heartbeat", wait_s, self._beat)

    @property
    def expires_at(self) -> float:
        """When the link times out unless a heartbeat arrives."""
        return self._heard_at + SILENCE_S

    def _check_silence(self) -> None:
        left = self.expires_at - self._clock()
        if left > 0:
            self._arm("silence", left, self._check_silence)
        else:
            self._on_silent()

    # -- the MTU -----------------------------------------------------------------------------------

    @property
    def _widest_bounds(self) -> tuple[int, int]:
        return min(MIN_MTU, self._largest_mtu), self._largest_mtu + 1

    def _search_size(self) -> None:
        """Find the largest size that arrives; until it is known the old one is used."""
        self._test_size(*self._widest_bounds, self._largest_mtu)

    def _test_size(self, low: int, high: int, mtu: int) -> None:
        """Find out if ``mtu`` arrives; ``low`` does, ``high`` does not."""
        self._bounds, self._tested_mtu, self._tries = (low, high), mtu, 0
        self._try_size()

    def _try_size(self) -> None:
        if self._tries == SIZE_TRIES:
            self._continue_search(self._bounds[0], self._tested_mtu)
            return
        wait_s = FIRST_SIZE_WAIT_S * 2**self._tries
        if self._tested_mtu == self._largest_mtu:
            wait_s = max(wait_s, self._patience_s)
        self._arm("size", wait_s, self._try_size)
        self._send_probe()

    def _send_probe(self) -> None:
        self._flush()
        frame = bytes(self._tested_mtu + HEADER_LEN)
        self._datagrams.append(self._seal(MeshFrame(self._own, self._neighbour, frame).emit()))
        self._on_output(self)
        self._tries += 1

    def _continue_search(self, low: int, high: int) -> None:
        if high - low > 1:
            self._test_size(low, high, (low + high) // 2)
        else:
            self.mtu, self._tested_mtu = low, 0
            self._arm("size", REPEAT_SIZE_TEST_S, self._search_size)

    # -- answers -----------------------------------------------------------------------------------

    def receive_reply(self, tag: int, message: bytes) -> None:
        """Handle the neighbour's acknowledgement of a datagram, received over TCP."""
        if tag == ESTABLISHED and not self.is_established:
            self.is_established = True
            if self.address is not None:
                self._arm_heartbeat()
                if self._tested_mtu:
                    self._arm("size", self._patience_s, self._try_size)
                else:
                    self._search_size()
            self._on_established()
        elif tag == SIZE_ARRIVES and message == self._tested_mtu.to_bytes(2, "big") != b"\0\0":
            self._continue_search(self._tested_mtu, self._bounds[1])

    # -- datagrams ---------------------------------------------------------------------------------

    def send(self, source: bytes, destination: bytes, frame: bytes) -> None:
        """Send a frame with the next datagram."""
        size = FRAME_HEADER + len(frame)
        limit = self.mtu + FRAME_HEADER + HEADER_LEN
        if self._pending_size + size > limit or len(self._pending) == MAX_FRAMES:
            self._flush()
        self._pending.append(MeshFrame(source, destination, frame).emit())
        self._pending_size += size
        self._on_output(self)

    def _flush(self) -> None:
        if self._pending:
            self._datagrams.append(self._seal(b"".join(self._pending)))
            self._pending.clear()
            self._pending_size = 0

    def _seal(self, frames: bytes) -> bytes:
        if not self._key:
            return self._own + frames
        number = self._sent | _DONT_FRAGMENT
        self._sent += 1
        return self._own + number.to_bytes(8, "big") + self._sender.seal(frames, number)

    def frames_in(self, datagram: bytes) -> list[bytes] | None:
        """Return the frames in a datagram that this link has sent; None for any other."""
        if not datagram.startswith(self._own):
            return None
        frames: bytes | None = datagram[NAME_SIZE:]
        if self._key:
            number = int.from_bytes(datagram[NAME_SIZE : NAME_SIZE + SEQUENCE_SIZE], "big")
            frames = self._sender.open(datagram[NAME_SIZE + SEQUENCE_SIZE :], number)
        return [each.frame for each in parse_frames(frames or b"")] or [_OWN_HEADER]

    def take_datagrams(self) -> list[bytes]:
        """What is to be sent to ``address`` now."""
        self._flush()
        datagrams, self._datagrams = self._datagrams, []
        return datagrams

    def receive_datagram(self, data: bytes, address: tuple[str, int]) -> list[MeshFrame]:
        """Take a datagram with the neighbour's name; returns the frames of pods."""
        frames = data[NAME_SIZE:]
        if self._key:
            number = int.from_bytes(frames[:SEQUENCE_SIZE], "big")
            opened = self._receiver.open(frames[SEQUENCE_SIZE:], number)
            window = self._windows[number >> 63]
            if opened is None or not window.take(number & ~_DONT_FRAGMENT):
                return []
            frames = opened
        found = []
        for each in parse_frames(frames):
            if each.frame.startswith(_OWN_HEADER):
                self._receive_own(each.frame, address)
            else:
                found.append(each)
        return found if self.address is not None else []

    def _receive_own(self, frame: bytes, address: tuple[str, int]) -> None:
        if len(frame) == FRAGMENT_TEST_SIZE:
            self._reply(FRAGMENTS_ARRIVE, b"")
        elif len(frame) != HEARTBEAT_SIZE:
            self._reply(SIZE_ARRIVES, (len(frame) - HEADER_LEN).to_bytes(2, "big"))
        elif frame == self._heartbeat:
            self._on_heartbeat("received")
            was_known, self.address = self.address is not None, address
            self._heard_at = self._clock()
            if not self.is_heard:
                self.is_heard = True
                self._reply(ESTABLISHED, b"")
            if not was_known:
                self._beat()
