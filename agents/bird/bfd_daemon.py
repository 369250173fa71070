"""The I/O of BFD: UDP sockets on the node's loopback address, and one session per neighbor.

``resolve`` maps a neighbor's emulated address to its real one.  No privileges are needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.events import BfdUnwanted, BfdWanted
from podwire.agents.bird.core.monitoring.bfd import (
    MULTIHOP_PORT,
    SINGLE_HOP_PORT,
    BfdPacket,
    BfdPacketError,
    BfdSession,
)
from podwire.agents.bird.ctl.core.show_daemon import BfdRow
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.silence import Countdown, SilenceLog
from podwire.emulator.host.gate import Gate
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.udp.held_ports import HeldPorts

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable, Iterator

    from podwire.agents.bird.core.events import Event
    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck, Senders

# RFC 5881 §5: the TTL packets are sent with; over one hop others are not accepted.
TTL: Final = 255
# RFC 5881 §4: source ports are from this range.
SOURCE_PORTS: Final = range(49152, 65536)
_TRIES: Final = 64
# Neighbours of one node: as many as a mesh has nodes.  BIRD has no limit.
MAX_SESSIONS: Final = 4096
# The highest priority that needs no privilege; BIRD sets 7, which needs root.
PRIORITY: Final = 6
TOS_CONTROL: Final = 0xC0
# A packet is missing after this many intervals.
_OVERDUE_INTERVALS: Final = 1.75
_PACKET: Final = 128
_IP_RECVTTL: Final = 12
_INT: Final = struct.Struct("i")


class BfdDaemon:
    """Watches the neighbours that a speaker requests with ``BfdWanted``."""

    def __init__(
        self,
        host: str,
        rng: random.Random,
        log: logging.Logger,
        *,
        resolve: Callable[[int], str | None],
        name_of: Callable[[str], int | None],
        on_down: Callable[[int], None],
        ports: tuple[int, int] = (SINGLE_HOP_PORT, MULTIHOP_PORT),
        nic: str = "eth0",
        guard: PeerUidCheck = FOR_ALL,
        is_node: Callable[[str], bool] = lambda host: False,
        gate: Gate | None = None,
        describe: Callable[[int], str] = format_ip,
    ) -> None:
        """``host`` is our sockets' address; ``on_down`` is called with a neighbour that failed.

        ``ports`` are those of one hop and of several, ``nic`` where neighbours of one hop are.
        ``guard`` drops packets of other users of the machine; for ``is_node`` see its ``senders``.
        """
        self._gate = gate or Gate()
        self._describe = describe
        self._silence = SilenceLog(log, "BFD detection timer", "the BGP session closes")
        self._guard = guard
        self._is_node = is_node
        self._senders: dict[bool, Senders | None] = {}
        self._held: HeldPorts | None = None
        self._nic = nic
        self._host = host
        self._rng = rng
        self._log = log
        self._resolve = resolve
        self._name_of = name_of
        self._on_down = on_down
        self._ports = dict(zip((False, True), ports, strict=True))
        # By (neighbour, multihop), and by our discriminator.
        self._sessions: dict[tuple[int, bool], BfdSession] = {}
        self._by_number: dict[int, tuple[int, bool]] = {}
        self._users: dict[str, tuple[int, bool]] = {}
        self._listeners: dict[bool, socket.socket] = {}
        self._sender: socket.socket | None = None
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Open the sockets; UsageError if a port is taken."""
        try:
            self._sender = self._make_sender()
            for multihop in self._ports:
                self._listen(multihop)
        except UsageError:
            self.close()
            raise

    # -- requests of the speaker -----------------------------------------------------------------

    def event(self, event: Event) -> None:
        """Handle the speaker's requests; other events are ignored."""
        match event:
            case BfdWanted(peer=peer, neighbor=neighbor, multihop=multihop):
                key = (neighbor, multihop)
                self._users[peer] = key
                if key not in self._sessions and len(self._sessions) < MAX_SESSIONS:
                    number = self._new_number()
                    now = asyncio.get_running_loop().time()
                    self._sessions[key] = BfdSession(number, event.options, self._rng, now=now)
                    self._by_number[number] = key
            case BfdUnwanted(peer=peer):
                unwanted = self._users.pop(peer, None)
                if unwanted is not None and unwanted not in self._users.values():
                    session = self._sessions.pop(unwanted, None)
                    if session is not None:
                        del self._by_number[session.discriminator]
            case _:
                return
        self._after_input()

    def _new_number(self) -> int:
        while True:
            number = self._rng.randrange(1, 1 << 32)
            if number not in self._by_number:
                return number

    def rows(self) -> tuple[BfdRow, ...]:
        """For ``show bfd sessions``."""
        return tuple(
            BfdRow(
                format_ip(neighbor),
                "" if multihop else self._nic,
                session.state.text,
                session.since,
                session.interval_s,
                session.timeout_s,
            )
            for (neighbor, multihop), session in self._sessions.items()
        )

    def close(self) -> None:
        """Close the sockets; no packet is sent, since neighbours notice the end of BGP."""
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        for listener in self._listeners.values():
            loop.remove_reader(listener)
            listener.close()
        if self._sender is not None:
            self._sender.close()
        if self._held is not None:
            self._held.close()
        self._sessions.clear()
        self._by_number.clear()

    # -- sockets -----------------------------------------------------------------------------------

    def _listen(self, multihop: bool) -> None:
        port = self._ports[multihop]
        listener = self._guard.udp_socket()
        try:
            listener.setsockopt(socket.IPPROTO_IP, _IP_RECVTTL, 1)
            listener.bind((self._host, port))
        except OSError as error:
            listener.close()
            raise UsageError(
                f"BFD cannot listen on {self._host}:{port}: {error.strerror or error}"
            ) from None
        self._listeners[multihop] = listener
        self._senders[multihop] = self._guard.senders(self._host, port, "BFD", self._is_node)
        asyncio.get_running_loop().add_reader(listener, self._readable)

    def _make_sender(self) -> socket.socket:
        sender = self._guard.udp_socket()
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, TTL)
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, TOS_CONTROL)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PRIORITY)
        for _ in range(_TRIES):
            port = self._rng.choice(SOURCE_PORTS)
            with contextlib.suppress(OSError):
                self._held = HeldPorts.hold_for(sender, self._host, port)
                sender.bind((self._host, port))
                return sender
        sender.close()
        raise UsageError(f"BFD found no free source port on {self._host}")

    def _readable(self) -> None:
        self._read_all()
        self._after_input()

    def _read_all(self) -> None:
        now = asyncio.get_running_loop().time()
        for multihop, listener in self._listeners.items():
            senders = self._senders.get(multihop)
            while True:
                try:
                    data, ancillary, _, address = listener.recvmsg(_PACKET, 64)
                except (BlockingIOError, InterruptedError):
                    break
                except OSError as error:
                    # An ICMP error of something sent earlier.
                    self._log.debug("bfd: %s", error)
                    continue
                if senders is not None and not senders.admits(address):
                    continue
                if multihop or _ttl(ancillary) == TTL:
                    self._received(data, address[0], multihop, now)

    def _received(self, data: bytes, host: str, multihop: bool, now: float) -> None:
        try:
            packet = BfdPacket.parse(data)
        except BfdPacketError as error:
            self._log.debug("bfd: from %s: %s", host, error)
            return
        key = self._by_number.get(packet.your_discriminator)
        if not packet.your_discriminator:
            try:
                neighbor = self._name_of(host)
            except UsageError:
                neighbor = None
            key = (neighbor, multihop) if neighbor is not None else None
        session = self._sessions.get(key) if key is not None else None
        if session is not None and key is not None and key[1] is multihop:
            session.receive(packet, now=now)

    # -- turns -------------------------------------------------------------------------------------

    def _after_input(self) -> None:
        if self._gate.holds(self._after_input):
            return
        failed = [key for key, session in self._sessions.items() if session.failed]
        for (neighbor, multihop), session in list(self._sessions.items()):
            for data in session.datagrams_to_send():
                self._send(neighbor, multihop, data)
        for key in failed:
            self._sessions[key].failed = False
        self._arm()
        for neighbor, _ in failed:
            self._log.info("bfd: session to %s down", format_ip(neighbor))
            self._on_down(neighbor)

    def _send(self, neighbor: int, multihop: bool, data: bytes) -> None:
        host = self._resolve(neighbor)
        if host is None or self._sender is None:
            return
        # A full buffer or a refused port is a lost packet, which is what BFD is about.
        with contextlib.suppress(OSError):
            self._sender.sendto(data, (host, self._ports[multihop]))

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        timers = [session.get_timer() for session in self._sessions.values()]
        due = [at for at in timers if at is not None]
        if due:
            self._timer = asyncio.get_running_loop().call_at(min(due), self._fire)

    def _fire(self) -> None:
        self._timer = None
        # If this loop was late, the neighbour's packets may wait to be read: do that first.
        self._read_all()
        now = asyncio.get_running_loop().time()
        for session in self._sessions.values():
            at = session.get_timer()
            if at is not None and at <= now:
                session.handle_timer(now=now)
        if self._gate.is_open:
            self._silence.check(self._detection_timers(), now)
        self._after_input()

    def _detection_timers(self) -> Iterator[Countdown]:
        for (neighbor, _), session in self._sessions.items():
            if (expires_at := session.expires_at) is not None:
                interval_s = session.timeout_s / session.remote_multiplier
                overdue_at = expires_at - session.timeout_s + _OVERDUE_INTERVALS * interval_s
                yield Countdown(self._describe(neighbor), overdue_at, expires_at)


def _ttl(ancillary: list[tuple[int, int, bytes]]) -> int:
    for level, kind, value in ancillary:
        if level == socket.IPPROTO_IP and kind == socket.IP_TTL:
            return int(_INT.unpack_from(value)[0])
    return 0
