"""What this peer knows of all peers, and how records that arrive are merged.

Only a peer itself changes its record, and each change has a greater version.  So in whatever order
records arrive, and however often, all peers end with the same ones.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.weave.core.channel import Connections, MeshError, Peer, PeerConnection
from podwire.agents.weave.core.mesh.records import (
    DEFINITIONS,
    MAX_PEERS,
    SHORT_ID_BITS,
    emit_record,
    parse_payload,
)

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable, Mapping, Set

    from podwire.agents.weave.core.mesh.records import Encoded

# Tries to hit a free short ID by chance before all free ones are listed.
_GUESSES: Final = 10


class Merged(NamedTuple):
    """The names of all peers in a payload, and of those whose records were new."""

    named: Set[int]
    new: Set[int]


class Topology:
    """The records of all peers; implements ``channel.Peers``."""

    def __init__(self, own: Peer, rng: random.Random) -> None:
        self._rng = rng
        self._name = own.name
        self._records: dict[int, Peer] = {own.name: own}
        self._links: dict[int, PeerConnection] = {link.peer: link for link in own.connections}
        # Encoded records, as far as they were needed.
        self._encoded: dict[int, Encoded] = {}
        self._full: bytes | None = None
        # What was written last of some records: several neighbours get the same.
        self._part: tuple[Set[int], bytes] | None = None

    # -- reading -----------------------------------------------------------------------------------

    @property
    def own(self) -> Peer:
        """This peer."""
        return self._records[self._name]

    @property
    def records(self) -> Mapping[int, Peer]:
        """All records by name, always current."""
        return self._records

    def get(self, name: int) -> Peer | None:
        """See ``channel.Peers``."""
        return self._records.get(name)

    def all(self) -> list[Peer]:
        """See ``channel.Peers``."""
        return [self._records[name] for name in sorted(self._records)]

    def emit(self, names: Iterable[int]) -> bytes:
        """The payload with the records of these peers, without those that are gone."""
        records: list[bytes] = []
        for name in sorted(names):
            peer = self._records.get(name)
            if peer is not None:
                if name not in self._encoded:
                    self._encoded[name] = emit_record(peer)
                records += self._encoded[name]
        return DEFINITIONS + b"".join(records)

    def emit_part(self, names: Set[int]) -> bytes:
        """The same, remembered until something changes."""
        if self._part is None or self._part[0] != names:
            self._part = names, self.emit(names)
        return self._part[1]

    def emit_all(self) -> bytes:
        """The payload with all records."""
        if self._full is None:
            self._full = self.emit(self._records)
        return self._full

    # -- the own record ----------------------------------------------------------------------------

    def set_connection(self, link: PeerConnection) -> None:
        """Add or change a connection of this peer."""
        self._links[link.peer] = link
        self._change_own()

    def drop_connection(self, peer: int) -> None:
        """Remove a connection of this peer."""
        del self._links[peer]
        self._change_own()

    def _change_own(self, *, version: int = 0, short_id: int | None = None) -> None:
        own = self.own
        self._store(
            own._replace(
                version=version or own.version + 1,
                short_id=own.short_id if short_id is None else short_id,
                connections=Connections(map(self._links.__getitem__, sorted(self._links))),
            )
        )

    def _store(self, peer: Peer, encoded: Encoded | None = None) -> None:
        self._records[peer.name] = peer
        self._full = self._part = None
        if encoded is None:
            self._encoded.pop(peer.name, None)
        else:
            self._encoded[peer.name] = encoded

    # -- merging -----------------------------------------------------------------------------------

    def introduce(self, peer: Peer) -> None:
        """Add a peer that has identified itself, unless it is known."""
        if peer.name not in self._records:
            self._check_capacity(1)
            self._store(peer)

    def merge(self, payload: bytes) -> Merged:
        """Merge received records.  If this peer's name is among the new, its record has changed.

        Raises MeshError.
        """
        if payload == self._full:
            return Merged(frozenset(self._records), frozenset())
        named, found = parse_payload(payload, self._is_newer, self._encoded)
        unknown = {peer.name for peer, _ in found}
        unknown.update(*[Connections.of(peer.connections).names for peer, _ in found])
        unknown -= self._records.keys()
        self._check_capacity(len(unknown))
        new: set[int] = set()
        for peer, encoded in found:
            if not self._is_newer(peer):
                # The payload has the same peer twice.
                continue
            if peer.name == self._name:
                # The record is from before this peer restarted; the current one must supersede it.
                self._change_own(version=peer.version + 1)
            else:
                self._store(peer, encoded)
            new.add(peer.name)
        for name in unknown - new:
            # Another peer is connected to it; its record will follow.
            self._store(Peer(name))
        return Merged(named, new)

    def _is_newer(self, peer: Peer) -> bool:
        known = self._records.get(peer.name)
        if known is None:
            return True
        if peer.name == self._name:
            return peer.uid != known.uid and peer.version >= known.version
        theirs, ours = (peer.version, peer.uid), (known.version, known.uid)
        if theirs == ours:
            return known.short_id is None and peer.short_id is not None
        return theirs > ours

    def _check_capacity(self, more: int) -> None:
        if len(self._records) + more > MAX_PEERS:
            raise MeshError(f"topology: more than {MAX_PEERS} peers")

    def forget_all_but(self, reachable: Set[int]) -> list[Peer]:
        """Forget peers; returns them."""
        gone = [peer for name, peer in self._records.items() if name not in reachable]
        for peer in gone:
            del self._records[peer.name]
            self._encoded.pop(peer.name, None)
            self._full = self._part = None
        return gone

    # -- short IDs ---------------------------------------------------------------------------------

    def settle_short_id(self) -> bool:
        """Take another short ID if a peer with a lower name has the same; True if it changed."""
        own = self.own
        taken = {peer.short_id for name, peer in self._records.items() if name != self._name}
        rivals = (
            peer.name < own.name and peer.short_id == own.short_id
            for peer in self._records.values()
        )
        if own.short_id not in taken or not any(rivals):
            return False
        for _ in range(_GUESSES):
            number = self._rng.getrandbits(SHORT_ID_BITS)
            if number not in taken:
                break
        else:
            free = [number for number in range(1 << SHORT_ID_BITS) if number not in taken]
            if not free:
                return False
            number = self._rng.choice(free)
        self._change_own(short_id=number)
        return True
