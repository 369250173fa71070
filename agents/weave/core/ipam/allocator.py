"""Allocates addresses to containers, and ranges to peers: the channel ``IPallocation``.

A request that cannot be served immediately waits for a ring, a vote or a peer, and is retried when
a ring arrives and every 5 s.  Results are delivered to the caller's callback.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.gob import GobError
from podwire.agents.weave.core.ipam.first_ring import FirstRing
from podwire.agents.weave.core.ipam.holdings import Holdings
from podwire.agents.weave.core.ipam.messages import (
    AddressRange,
    GossipState,
    NodeId,
    UnicastKind,
    emit_range,
    emit_state,
    parse_range,
    parse_state,
)
from podwire.agents.weave.core.ipam.payloads import Payloads
from podwire.agents.weave.core.ipam.requests import AddressError, Allocation, Claim, Request
from podwire.agents.weave.core.ipam.ring import Ring, RingError
from podwire.agents.weave.core.ipam.storage import Address, Stored, emit_stored, parse_stored
from podwire.agents.weave.core.ipam.vote import Vote
from podwire.agents.weave.core.mesh.names import find_name, format_name
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.core.channel import ChannelSender
    from podwire.agents.weave.core.ipam.messages import NodeClaims
    from podwire.agents.weave.core.ipam.requests import ResultCallback

CHANNEL: Final = "IPallocation"
# The interval at which pending requests are retried.
RETRY_S: Final = 5.0
# The limit of pending requests: a node has at most a few hundred pods.  Upstream has no limit.
MAX_WAITING: Final = 1024
# How often the owner of a claimed address may be out of reach.
MAX_CLAIM_TRIES: Final = 5
# With a seed: how often a request without a response is repeated before another donor is drawn.
REPEATS: Final = 2
# Nicknames to remember, beyond those of peers with addresses.
MAX_NICKNAMES: Final = 4096
# Containers without an ID are known by their address.
ANONYMOUS: Final = "_"


class Allocator(Holdings):
    """The addresses of one peer; see ``Channel`` for the methods that the mesh calls."""

    def __init__(
        self,
        node: NodeId,
        nickname: str,
        pool: Prefix,
        *,
        quorum: int,
        rng: random.Random,
        wall_time: Callable[[], float],
        save: Callable[[str], None],
        stored: str | None = None,
        is_seeded: bool = False,
        soon: Callable[[Callable[[], None]], None] = lambda call: call(),
    ) -> None:
        """``quorum`` nodes make the first ring; with 0 this one does not vote, it waits for a ring.

        ``save`` stores a text, and ``stored`` is the last one.  Raises UsageError if that is
        damaged, or of another peer or range.  ``soon`` calls a function within moments: what
        changes in the vote until then is sent once.  With ``is_seeded``, a lost message changes
        neither the donor that ``rng`` has drawn nor what it donates.
        """
        super().__init__()
        self.pool = pool
        self._node = node
        self._range = AddressRange(pool.network, pool.broadcast + 1)
        self._rng, self._is_seeded = rng, is_seeded
        self._wall_time = wall_time
        self._payloads = Payloads(wall_time)
        self._save = save
        self._sender: ChannelSender | None = None
        self.ring = Ring(self._range, node.name)
        self._first = FirstRing(self, Vote(node, quorum) if quorum else None, soon)
        self.nicknames = {node.name: nickname}
        # Why the last ring of a peer could not be merged; "" if it could.
        self.conflict = ""
        # What waits for an address, and claims that wait for its owner.
        self.waiting: list[Allocation] = []
        self.claims: list[Claim] = []
        # The requests of ``prime``, which wait for the first ring.
        self._primes: list[Request] = []
        # Ranges requested from an owner, until it donates, denies the request, or times out.
        self._requested: set[AddressRange] = set()
        # For each of them, the donor once for every repetition that is left.
        self._repeats: dict[AddressRange, list[int]] = {}
        self._on_heard: list[Callable[[], None]] = []
        # Peers without a ring that have just been sent one.
        self._responded: set[int] = set()
        self._saved: Stored | None = None
        if stored is not None:
            self._restore(parse_stored(stored, node.name, self._range), quorum)

    def _restore(self, stored: Stored, quorum: int) -> None:
        if quorum:
            self._first.vote = Vote(stored.voter, quorum, stored.vote)
        self.ring.entries = [*stored.ring.entries]
        self.ring.seeds = stored.ring.seeds
        self.space.set_ranges(self.ring.owned_by(self._node.name))
        self.restore(stored.owned)

    def connect(self, sender: ChannelSender) -> None:
        """Set how to reach other peers; required before anything else."""
        self._sender = sender

    @property
    def _mesh(self) -> ChannelSender:
        assert self._sender is not None, "the allocator is not connected"
        return self._sender

    # -- requests of this node ---------------------------------------------------------------------

    def allocate(self, ident: str, subnet: Prefix, callback: ResultCallback) -> Allocation:
        """Give ``ident`` an address in a subnet, unless it has one; ``lookup`` then has it."""
        request = Allocation(ident, callback, "Allocate", subnet)
        self._begin(request, self.waiting, self._try_allocation)
        return request

    def claim(
        self,
        ident: str,
        address: Address,
        callback: ResultCallback,
        *,
        later: bool = False,
    ) -> Claim:
        """Give ``ident`` this address; with ``later`` it succeeds before the owner agrees."""
        request = Claim(ident, callback, "Claim", address, later)
        self._begin(request, self.claims, self._try_claim)
        return request

    def can_give(self, ip: int) -> bool:
        """Whether a claim of this address would succeed immediately."""
        return self.ring.owner(ip) == self._node.name and self.holder(ip) is None

    def reaches_all_donors(self) -> bool:
        """Whether there is a ring, and all peers with free addresses are reachable."""
        donors = (entry.peer for entry in self.ring.entries if entry.free)
        return self.has_ring and all(map(self._mesh.peers.get, donors))

    def prime(self, callback: ResultCallback) -> Request:
        """Complete the request as soon as there is a ring."""
        request = Request("", callback, "Prime")
        self._begin(request, self._primes, self._try_prime)
        return request

    def when_heard(self, call: Callable[[], None]) -> None:
        """Call a function after the next state of a peer: it may have a ring, or a proposal."""
        self._on_heard.append(call)

    def _begin[R: Request](
        self, request: R, waiting: list[R], attempt: Callable[[R], bool]
    ) -> None:
        if not attempt(request):
            if len(waiting) < MAX_WAITING:
                waiting.append(request)
            else:
                request.finish(AddressError(f"{MAX_WAITING} requests are waiting"))
        self._store()

    def cancel(self, request: Request) -> None:
        """Cancel a request; unless it has completed, it fails with an error."""
        for waiting in (self.waiting, self.claims, self._primes):
            if request in waiting:
                waiting.remove(request)  # type: ignore[arg-type]
        request.finish(AddressError("cancelled"))
        self._store()

    def delete(self, ident: str) -> None:
        """Free all addresses of ``ident``; raises AddressError if it has none."""
        super().delete(ident)
        self._try_waiting()
        self._store()

    def free(self, ident: str, ip: int) -> None:
        """Free one address; raises AddressError if ``ident`` does not have it."""
        super().free(ident, ip)
        self._try_waiting()
        self._store()

    def _grant(self, request: Request, address: Address) -> None:
        if request.ident == ANONYMOUS:
            request.ident = format_ip(address.ip)
        self.give(request.ident, address)
        request.finish()

    # -- attempts: False if they have to be repeated -----------------------------------------------

    def _try_prime(self, request: Request) -> bool:
        self._establish_ring()
        if self.ring.entries:
            request.finish()
        return request.is_answered

    def _try_allocation(self, request: Allocation) -> bool:
        subnet = request.subnet
        if self.lookup(request.ident, subnet):
            request.finish()
            return True
        self._establish_ring()
        # Neither the subnet's own address nor its broadcast address.
        ip = self.space.lowest_free(AddressRange(subnet.network + 1, subnet.broadcast))
        wanted = AddressRange(subnet.network, subnet.broadcast + 1)
        if ip is not None:
            self._requested.discard(wanted)
            self._repeats.pop(wanted, None)
            self._grant(request, Address(ip, subnet.length))
            return True
        if wanted not in self._requested:
            self._request_space(wanted)
        return False

    def _request_space(self, wanted: AddressRange) -> None:
        repeats = self._repeats.get(wanted)
        is_repeated = bool(repeats)
        for donor in [repeats.pop()] if repeats else self.ring.donors(wanted, self._rng):
            if self._is_seeded and self.ring.owned_by(self._node.name):
                # The donor must know that they are in use; see ``_share``.
                self._store()
                self.send_ring(donor)
            if self._send(donor, UnicastKind.SPACE_REQUEST, emit_range(wanted)):
                self._requested.add(wanted)
                if self._is_seeded and not is_repeated:
                    self._repeats[wanted] = [donor] * REPEATS
                return

    def _try_claim(self, request: Claim) -> bool:
        ip = request.address.ip
        holder = self.holder(ip)
        if ip not in self.pool:
            # The ring does not cover this address, so no peer is asked for it.
            if holder not in (None, request.ident):
                request.finish(AddressError(f"address {format_ip(ip)} already in use by {holder}"))
            elif holder is None:
                self._grant(request, request.address)
            else:
                request.finish()
            return True
        self._establish_ring()
        owner = self.ring.owner(ip)
        wanted = AddressRange(ip, ip + 1)
        if owner is None:
            error = AddressError(
                f"{format_ip(ip)} is in the range {self.pool}, but the allocator is not "
                "initialized yet"
            )
            request.finish(None if request.later else error)
            return not request.later
        if owner == self._node.name:
            self._requested.discard(wanted)
            if holder is None:
                self._grant(request, request.address)
            elif holder == request.ident:
                request.finish()
            else:
                self.reject(request, f"address {format_ip(ip)} is already owned by {holder}")
            return True
        if wanted not in self._requested:
            if self._send(owner, UnicastKind.SPACE_REQUEST, emit_range(wanted)):
                self._requested.add(wanted)
            else:
                request.tries += 1
                if request.tries > MAX_CLAIM_TRIES:
                    self._deny(request, owner)
                    return True
        if request.later:
            request.finish()
        return False

    def _deny(self, request: Claim, owner: int) -> None:
        nickname = f" ({self.nicknames[owner]})" if owner in self.nicknames else ""
        ip, peer = format_ip(request.address.ip), format_name(owner)
        self.reject(request, f"address {ip} is owned by other peer {peer}{nickname}")

    def _try_waiting(self) -> None:
        """Retry all pending requests; claims go first, as they need particular addresses."""
        self._primes = [request for request in self._primes if not self._try_prime(request)]
        self.claims = [request for request in self.claims if not self._try_claim(request)]
        self.waiting = [request for request in self.waiting if not self._try_allocation(request)]

    # -- the first ring ----------------------------------------------------------------------------

    @property
    def vote(self) -> Vote | None:
        """The vote on the first ring; None for a peer that waits for a ring."""
        return self._first.vote

    @property
    def is_voting(self) -> bool:
        """True while a local request waits for the first ring."""
        return self._first.is_wanted

    @property
    def has_ring(self) -> bool:
        """See ``first_ring.Owner``."""
        return bool(self.ring.entries)

    @property
    def peer_count(self) -> int:
        """See ``first_ring.Owner``."""
        return len([*self._mesh.peers.all()])

    def _establish_ring(self) -> None:
        """Begin the vote on the first ring, if there is none."""
        if not self.has_ring:
            self._first.want()

    def send_claims(self, peer: int, claims: Mapping[NodeId, NodeClaims]) -> bool:
        """See ``first_ring.Owner``; what is sent is on the disk by then."""
        self._store()
        names = {self._node.name: self.nicknames[self._node.name]}
        state = GossipState(int(self._wall_time()), names, claims, None)
        return self._send(peer, UnicastKind.RING_UPDATE, emit_state(state))

    def found_ring(self, peers: tuple[int, ...]) -> None:
        """See ``first_ring.Owner``."""
        self.ring.found(peers)
        self._ring_changed()
        self.announce()
        self._try_waiting()
        self._store()

    def _ring_changed(self) -> None:
        self._first.is_wanted = False
        self.space.set_ranges(self.ring.owned_by(self._node.name))

    # -- disk --------------------------------------------------------------------------------------

    def _store(self) -> None:
        self.ring.report_free(self.space.free_addresses)
        voter, vote = self._node, None
        if self.vote is not None and not self.ring.entries:
            voter, vote = self.vote.node, self.vote.own
        stored = Stored(self.ring.state(), self.owned.copy(), voter, vote)
        if stored != self._saved:
            self._saved = stored
            self._save(emit_stored(stored))

    def retry(self) -> None:
        """Retry pending requests, because messages can be lost and peers can return.

        Call it every RETRY_S.
        """
        self._requested.clear()
        if not self.waiting:
            self._repeats.clear()
        self._responded.clear()
        if self.is_voting:
            self._first.retry()
        if not self.is_voting:
            self._try_waiting()
        self._store()

    # -- other peers -------------------------------------------------------------------------------

    def _send(self, peer: int, kind: UnicastKind, rest: bytes) -> bool:
        return self._mesh.unicast(peer, bytes([kind]) + rest)

    def send_ring(self, peer: int) -> None:
        """Send the ring to one peer, if there is a route to it."""
        self._send(peer, UnicastKind.RING_UPDATE, self.full_state())

    def announce(self) -> None:
        """Store the state on disk, and then broadcast it."""
        self._store()
        self._mesh.broadcast(self.full_state())

    def full_state(self) -> bytes:
        """The ring, or the vote on it; a node that does not vote has neither at first."""
        ring = self.ring.state() if self.ring.entries else None
        votes = self.vote.claims if self.vote is not None and ring is None else None
        return self._payloads.emit(self.nicknames, votes, ring)

    def merge_waiting(self, waiting: bytes, newer: bytes) -> bytes:
        """Return the newer state, which includes the older one."""
        return newer

    def merge_gossip(self, data: bytes, *, now: float) -> None:
        """Merge a neighbour's state; peers send their own, so nothing is relayed."""
        self._learn(None, data)

    def merge_broadcast(self, sender: int, data: bytes, *, now: float) -> bytes | None:
        """Merge a state, and return this peer's own state to relay, which then includes it."""
        self._learn(sender, data)
        if not self._mesh.passes_on(sender):
            return None
        return self._payloads.to_pass_on(self.full_state())

    def receive_unicast(self, sender: int, data: bytes, *, now: float) -> None:
        """Handle a request for space, its denial, or a ring."""
        try:
            kind = UnicastKind(data[0])
            requested = None if kind is UnicastKind.RING_UPDATE else parse_range(data[1:])
        except IndexError, ValueError:
            raise MeshError(f"IPallocation: unknown message {data[:1].hex()!r}") from None
        except GobError as error:
            raise MeshError(f"IPallocation: {error}") from None
        if requested is None:
            self._learn(sender, data[1:])
        elif not requested.start < requested.end:
            raise MeshError("IPallocation: a request for an empty range")
        elif kind is UnicastKind.SPACE_REQUEST:
            self._share(requested, sender)
        else:
            self._denied(requested, sender)
        self._store()

    def _learn(self, sender: int | None, data: bytes) -> None:
        """Merge a peer's state; the sender of gossip is unknown."""
        if self._payloads.knows_ring(data):
            return
        try:
            received = parse_state(data)
        except GobError as error:
            raise MeshError(f"IPallocation: {error}") from None
        names = received.nicknames or {}
        if received.ring is not None:
            nicknames = {**self.nicknames, **names}
            try:
                changed = self.ring.merge(received.ring, self.space.is_used, nicknames)
            except RingError as error:
                self.conflict = str(error)
                raise
            self.conflict = ""
            if changed:
                self._ring_changed()
                self.lose(self.outside_own_ranges(self.pool))
            self._payloads.ring_merged(data)
            self._try_waiting()
        elif self.ring.entries:
            if sender is not None and sender not in self._responded:
                self._responded.add(sender)
                self._send(sender, UnicastKind.RING_UPDATE, self.full_state())
        elif self.vote is not None and received.votes is not None:
            self._first.learn(self.vote, received.votes)
        elif self.vote is not None and sender is not None:
            # It does not vote itself, and needs a ring.
            self._establish_ring()
        self._learn_nicknames(names)
        self._store()
        for call in self._on_heard:
            call()
        self._on_heard.clear()

    def _learn_nicknames(self, names: Mapping[int, str]) -> None:
        owners = self.ring.peers()
        for peer, nickname in names.items():
            if peer in owners or len(self.nicknames) < MAX_NICKNAMES:
                self.nicknames[peer] = nickname

    def _share(self, requested: AddressRange, peer: int) -> None:
        """Give a peer a part of the free addresses in a range, and the ring in any case."""
        if not self.ring.entries:
            # It will ask again.
            return
        if self._is_seeded and self.ring.has_unused_range(peer, requested):
            # It repeats its request, because it has not heard of that range yet.
            self.send_ring(peer)
            return
        given = self.space.share(requested)
        if given is None:
            self._send(peer, UnicastKind.SPACE_REQUEST_DENIED, emit_range(requested))
        else:
            self.ring.give(given, peer)
            self._ring_changed()
            self.announce()
        self._send(peer, UnicastKind.RING_UPDATE, self.full_state())

    def _denied(self, requested: AddressRange, peer: int) -> None:
        self._requested.discard(requested)
        self._repeats.pop(requested, None)
        for request in [claim for claim in self.claims if claim.address.ip in range(*requested)]:
            self._deny(request, peer)
            self.claims.remove(request)

    # -- peers that are gone -----------------------------------------------------------------------

    def take_over(self, peer: str) -> int:
        """Take over a dead peer's ranges, by name or nickname; return how many addresses are free.

        If the peer is alive, or another peer also takes over, addresses are allocated twice until
        their rings are merged.
        """
        nicknames = {each.name: each.nickname for each in self._mesh.peers.all()} | self.nicknames
        name, own = find_name(peer, nicknames), self._node.name
        before = self.space.free_addresses(self._range)
        if name is None or name == own or not self.ring.transfer(name, own):
            return 0
        self._ring_changed()
        self.announce()
        self._try_waiting()
        self._store()
        return self.space.free_addresses(self._range) - before

    def leave(self) -> None:
        """Give all own ranges to a peer, one that can be reached if there is any."""
        for request in [*self.waiting, *self.claims, *self._primes]:
            self.cancel(request)
        owners = [entry.peer for entry in self.ring.entries]
        others = [peer for peer in (*owners, *self.nicknames) if peer != self._node.name]
        recipients = [peer for peer in others if self._mesh.peers.get(peer)] or others
        if recipients and self.ring.transfer(self._node.name, recipients[0]):
            self._ring_changed()
            self.lose([*self.owned])
            self.announce()
        self._store()
