"""The links of one interconnect, and the choice of a link for each other machine.

Every machine dials the first.  Two others link directly at their first packet if one can dial the
other; until then, and otherwise, the first machine relays between them.  It also reports to them
which machines it has links to.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.link.dialer import dial, parse_address
from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.sockets.peer_uid import is_loopback

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.cluster.multihost.core.messages import LinkStatus
    from podwire.cluster.multihost.link.identity import Identity
    from podwire.cluster.multihost.link.link import Link
    from podwire.cluster.spec.roster import Member, Roster
    from podwire.emulator.host.role import RoleEnv

# The back-off between attempts to dial the first machine, and another one.
FIRST_RETRY: Final = BackoffPolicy(0.1, 2.0, jitter=Jitter(least=0.5, spread=0.5))
DIRECT_RETRY: Final = BackoffPolicy(1.0, 60.0)
# Of two machines, the one with the greater name waits this long, so that they rarely both dial.
YIELD_S: Final = 0.1
# How long a new stream waits for the first attempt at a direct link, which outlives the relay.
DIRECT_WAIT_S: Final = 0.3
# When the relay is lost, two machines have this long to link before they report each other as lost.
HANDOVER_S: Final = 2.0
# How often the first machine repeats its report, which includes round-trip times.
REPORT_S: Final = 10.0
# The limit of ``Mesh.held_until``: no faults can arrive while the first machine is unreachable.
MAX_HOLD_S: Final = 2 * FIRST_RETRY.max_s


@dataclass(eq=False)
class Peer:
    """Another machine."""

    member: Member
    # When it was last heard from, if there is no link.
    heard_at: float = field(default_factory=time.monotonic)
    # The open links, by whether this machine dialed them.  If both machines dial, both are kept.
    links: dict[bool, Link] = field(default_factory=dict)
    # The first machine's round-trip time to it; None if that has no link to it.
    relay_trip_s: float | None = None
    # The running attempt at a direct link, and the monotonic time before which no other starts.
    dialing: asyncio.Task[None] | None = None
    retry_at: float = 0.0
    backoff: Backoff = field(default_factory=lambda: Backoff(DIRECT_RETRY))
    # Set once an attempt has ended, or a link has been established.
    was_dialed: asyncio.Event = field(default_factory=asyncio.Event)
    # Only between the loss of the relay and a direct link, for at most HANDOVER_S.
    handover: asyncio.Event | None = None
    # Dropped datagrams by reason, without those that the open links count.
    drops: Counter[str] = field(default_factory=Counter)

    @property
    def link(self) -> Link | None:
        return next(iter(self.links.values()), None)

    def allow_dialing(self) -> None:
        """Forget the failed attempts, so that the next one needs no delay."""
        self.retry_at = 0.0
        self.backoff.reset()


class Mesh:
    """Keeps the links to the machines of a roster."""

    def __init__(
        self,
        identity: Identity,
        first_address: tuple[str, int] | None,
        env: RoleEnv,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None] | None],
    ) -> None:
        """``first_address`` is None on the first machine; ``spawn`` starts a task."""
        self._identity = identity
        self._first_address = first_address
        self._env = env
        self._spawn = spawn
        self.name = identity.name
        self.is_first = first_address is None
        self.peers: dict[str, Peer] = {}
        # None on the first machine.
        self.first: Peer | None = None
        # Called with each new link, before its first frame.
        self.on_link: Callable[[Link], None] = lambda link: None
        self.on_change: Callable[[], None] = lambda: None
        # Nodes apply faults to what they send, and a member without links has missed changes.  When
        # it returns, its packets are dropped until its supervisor releases them, or until then.
        self.held_until = 0.0
        self._report_is_due = asyncio.Event()
        # The first machine's last report, which can precede the roster that names a machine.
        self._relay_trips: dict[str, float] = {}

    def apply(self, roster: Roster) -> None:
        """Follow the roster; the links of removed machines and replaced certificates are closed."""
        for name, peer in [*self.peers.items()]:
            member = roster.by_name.get(name)
            if member is None or member.fingerprint != peer.member.fingerprint:
                for link in [*peer.links.values()]:
                    link.close("its certificate is no longer valid")
            if member is None:
                del self.peers[name]
                continue
            if (member.address, member.fingerprint) != (
                peer.member.address,
                peer.member.fingerprint,
            ):
                peer.allow_dialing()
            peer.member = member
        for member in roster.members:
            if member.name != self.name and member.name not in self.peers:
                self.peers[member.name] = Peer(
                    member, relay_trip_s=self._relay_trips.get(member.name)
                )
        self.first = self.peers.get(roster.first.name)
        self._changed()

    def is_known(self, name: str, fingerprint: str) -> bool:
        """Return whether a certificate is the valid one of another machine."""
        peer = self.peers.get(name)
        return peer is not None and peer.member.fingerprint == fingerprint

    def close(self) -> None:
        for peer in self.peers.values():
            for link in [*peer.links.values()]:
                link.close("the gateway has stopped")

    # -- routes ------------------------------------------------------------------------------------

    def route(self, peer: Peer) -> Link | None:
        """Return the link for traffic to a machine; None if it is lost."""
        link = peer.link
        if link is None and self.first is not None and peer is not self.first:
            self.want_direct(peer)
            # The relay is tried even if its report is not here yet.
            return self.first.link
        return link

    async def stream_route(self, peer: Peer) -> Link | None:
        """Like ``route``, but briefly wait for a direct link that has not been tried yet."""
        if peer.handover is not None:
            await peer.handover.wait()
        elif self.route(peer) is not peer.link and peer.relay_trip_s is not None:
            await wait_for_event(peer.was_dialed, DIRECT_WAIT_S if peer.dialing else 0)
        return self.route(peer)

    def want_direct(self, peer: Peer) -> None:
        """Dial a machine, unless there is a link or an attempt has failed recently."""
        if peer.links or peer.dialing or self._first_address is None or peer is self.first:
            return
        if peer.member.address and time.monotonic() >= peer.retry_at:
            peer.dialing = self._spawn(self._dial_direct(peer))

    async def _dial_direct(self, peer: Peer) -> None:
        assert self._first_address is not None
        name = peer.member.name
        try:
            address = parse_address(peer.member.address)
            # A machine that joined through a tunnel is known by the tunnel's end.
            if is_loopback(address[0]) and not is_loopback(self._first_address[0]):
                return
            await asyncio.sleep(YIELD_S if self.name > name else 0)
            if not peer.links:
                await self._dial(address, name)
        except (OSError, UsageError) as error:
            self._env.log.debug("no direct link to machine %s: %s", name, error)
        finally:
            peer.dialing = None
            peer.was_dialed.set()
            if not peer.links:
                peer.retry_at = time.monotonic() + peer.backoff.next_delay_s()

    # -- links -------------------------------------------------------------------------------------

    async def dial_first(self) -> Link | None:
        """Try once to link to the first machine; raises Rejected."""
        assert self._first_address is not None
        assert self.first is not None
        try:
            return await self._dial(self._first_address, self.first.member.name)
        except OSError as error:
            self._env.log.debug("cannot reach the first machine: %s", error)
            return None

    async def keep_first(self, link: Link | None) -> None:
        """Dial the first machine again whenever its link has closed; raises Rejected."""
        backoff = Backoff(FIRST_RETRY, self._env.rng)
        while True:
            if link is not None:
                await link.wait_closed()
                link = None
                backoff.reset()
            await asyncio.sleep(backoff.next_delay_s())
            link = await self.dial_first()
            if link is None:
                # Without the first machine's reports, only a link shows that a machine is alive.
                for peer in self.peers.values():
                    self.want_direct(peer)

    def accepted(self, link: Link) -> None:
        """Add a link that another machine has dialed."""
        self._add(link, is_dialed=False)

    async def _dial(self, address: tuple[str, int], name: str) -> Link:
        return await dial(
            address,
            self._identity,
            lambda found, fingerprint: found == name and self.is_known(name, fingerprint),
            lambda link: self._add(link, is_dialed=True),
        )

    def _add(self, link: Link, *, is_dialed: bool) -> None:
        if not self.is_known(link.peer, link.fingerprint):  # it was removed during the handshake
            link.close("its certificate is no longer valid")
            return
        peer = self.peers[link.peer]
        if not self.is_first and not any(each.links for each in self.peers.values()):
            self.held_until = time.monotonic() + MAX_HOLD_S
        if (old := peer.links.get(is_dialed)) is not None:
            old.close("it has dialed again")
        elif not peer.links:
            self._env.log_event("machine is linked", link.peer)
        peer.links[is_dialed] = link
        peer.allow_dialing()
        peer.was_dialed.set()
        if peer.handover is not None:
            peer.handover.set()
        self.on_link(link)
        self._spawn(self._forget_when_closed(peer, link, is_dialed))
        self._changed()

    async def _forget_when_closed(self, peer: Peer, link: Link, is_dialed: bool) -> None:
        reason = await link.wait_closed()
        peer.drops += link.drops
        if peer.links.get(is_dialed) is not link:
            return
        del peer.links[is_dialed]
        if peer.links:
            return
        peer.heard_at = time.monotonic() - link.silent_s
        self._env.log_event("link is lost", f"machine {link.peer}: {reason}")
        if peer is self.first:
            self._relay_trips = {}
            for other in self.peers.values():
                if other.relay_trip_s is not None:
                    other.relay_trip_s, other.heard_at = None, peer.heard_at
                    other.allow_dialing()
                    self.want_direct(other)
                    if not other.links and other.handover is None:
                        other.handover = asyncio.Event()
                        self._spawn(self._end_handover(other, other.handover))
        self._changed()

    async def _end_handover(self, peer: Peer, handover: asyncio.Event) -> None:
        await wait_for_event(handover, HANDOVER_S)
        peer.handover = None
        handover.set()
        self._changed()

    def _changed(self) -> None:
        self._report_is_due.set()
        self.on_change()

    # -- reports -----------------------------------------------------------------------------------

    def broadcast(self, note: dict[str, Any]) -> None:
        """Send a note to each machine that has a link."""
        for peer in self.peers.values():
            if (link := peer.link) is not None and not link.is_closed:
                link.send_note(note)

    async def report_links(self) -> None:
        """On the first machine: report to the others which machines it reaches."""
        while True:
            await wait_for_event(self._report_is_due, REPORT_S)
            self._report_is_due.clear()
            now = time.monotonic()
            trips = {
                name: peer.link.round_trip_s or 0.0
                for name, peer in self.peers.items()
                if peer.link is not None
            }
            lost = {name: now - peer.heard_at for name, peer in self.peers.items() if not peer.link}
            self.broadcast({"links": trips, "lost": lost})

    def take_report(self, note: dict[str, Any]) -> None:
        """Apply a note of ``report_links``; raises KeyError, TypeError or ValueError."""
        now = time.monotonic()
        self._relay_trips = {name: float(trip_s) for name, trip_s in dict(note["links"]).items()}
        for name, trip_s in self._relay_trips.items():
            if (peer := self.peers.get(name)) is not None:
                if peer.relay_trip_s is None:
                    peer.allow_dialing()
                peer.relay_trip_s = trip_s
        for name, silent_s in dict(note["lost"]).items():
            if (peer := self.peers.get(name)) is not None:
                peer.relay_trip_s, peer.heard_at = None, now - float(silent_s)
        self.on_change()

    def status(self) -> list[LinkStatus]:
        """Return the state of each other machine."""
        return [self._status_of(peer) for peer in self.peers.values()]

    def _status_of(self, peer: Peer) -> LinkStatus:
        drops = sum((link.drops for link in peer.links.values()), peer.drops)
        status: LinkStatus = {
            "machine": peer.member.name,
            "route": "down",
            "silent_s": time.monotonic() - peer.heard_at,
            "round_trip_s": None,
            "drops": dict(drops),
        }
        relay = self.first.link if self.first is not None else None
        if (link := peer.link) is not None:
            status["route"], status["silent_s"] = "direct", link.silent_s
            status["round_trip_s"] = link.round_trip_s
        elif relay is not None and peer.relay_trip_s is not None:
            status["route"], status["silent_s"] = "relayed", relay.silent_s
            status["round_trip_s"] = (relay.round_trip_s or 0.0) + peer.relay_trip_s
        elif peer.handover is not None:
            status["route"] = "relayed"
        return status
