"""The BFD sessions of a speaker and their timer; subclasses carry the packets."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.events import BfdUnwanted, BfdWanted
from podwire.agents.bird.core.monitoring.bfd import BfdPacket, BfdPacketError, BfdSession
from podwire.agents.bird.ctl.core.show_daemon import BfdRow
from podwire.emulator.base.silence import Countdown, SilenceLog
from podwire.emulator.host.gate import Gate
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable, Iterator

    from podwire.agents.bird.core.events import Event

# RFC 5881 §5: the TTL packets are sent with; over one hop others are not accepted.
TTL: Final = 255
# RFC 5881 §4: source ports are from this range.
SOURCE_PORTS: Final = range(49152, 65536)
# Neighbours of one node: as many as a mesh has nodes.  BIRD has no limit.
MAX_SESSIONS: Final = 4096
# A packet is missing after this many intervals.
OVERDUE_INTERVALS: Final = 1.75


class BfdSessions:
    """Watches the neighbours that a speaker requests with ``BfdWanted``."""

    def __init__(
        self,
        rng: random.Random,
        log: logging.Logger,
        on_down: Callable[[int], None],
        gate: Gate | None,
        describe: Callable[[int], str],
        interface_to: Callable[[int], str],
    ) -> None:
        self._rng = rng
        self._log = log
        self._on_down = on_down
        self._gate = gate or Gate()
        self._describe = describe
        self._interface_to = interface_to
        self._silence = SilenceLog(log, "BFD detection timer", "the BGP session closes")
        # By (neighbour, multihop), and by our discriminator.
        self._sessions: dict[tuple[int, bool], BfdSession] = {}
        self._by_number: dict[int, tuple[int, bool]] = {}
        self._users: dict[str, tuple[int, bool]] = {}
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Open the sockets; UsageError if a port is taken."""
        raise NotImplementedError

    def close(self) -> None:
        """End all sessions; no packet is sent, since neighbours notice the end of BGP."""
        if self._timer is not None:
            self._timer.cancel()
        self._sessions.clear()
        self._by_number.clear()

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
                "" if multihop else self._interface_to(neighbor),
                session.state.text,
                session.since,
                session.interval_s,
                session.timeout_s,
            )
            for (neighbor, multihop), session in self._sessions.items()
        )

    # -- packets -----------------------------------------------------------------------------------

    def _send(self, neighbor: int, multihop: bool, data: bytes) -> None:
        raise NotImplementedError

    def _read_all(self) -> None:
        """Pass each packet that has arrived to ``_received``."""
        raise NotImplementedError

    def _readable(self) -> None:
        self._read_all()
        self._after_input()

    def _received(self, data: bytes, neighbor: int | None, multihop: bool, now: float) -> None:
        try:
            packet = BfdPacket.parse(data)
        except BfdPacketError as error:
            self._log.debug("bfd: from %s: %s", format_ip(neighbor or 0), error)
            return
        key = self._by_number.get(packet.your_discriminator)
        if not packet.your_discriminator:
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
                overdue_at = expires_at - session.timeout_s + OVERDUE_INTERVALS * interval_s
                yield Countdown(self._describe(neighbor), overdue_at, expires_at)
