"""A protocol's channel to a table: received routes, import filter and statistics.

Routes are kept unfiltered (BIRD's ``import table``), so a filter change needs no ROUTE-REFRESH.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import Limit, LimitAction
from podwire.agents.bird.core.filters.evaluation import FilterVerdict, finish, specialise
from podwire.agents.bird.core.filters.language import ACCEPT_ALL, Filter, Source
from podwire.agents.bird.core.messages.attributes import LLGR_STALE, NO_LLGR, has_community
from podwire.agents.bird.core.path import filter_context

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.bird.core.net import Afi
    from podwire.agents.bird.core.path import Path
    from podwire.agents.bird.core.routes.nexthop import Resolver
    from podwire.agents.bird.core.routes.rib import Table
    from podwire.agents.bird.core.tracing import Trace

# Routes that one call of ``flush_some`` removes, so that other tasks get their turn.
SLICE: Final = 20000
# Path identifiers kept of a peer before unused ones are dropped: a peer may use another one for
# each announcement.
MIN_TX_IDS: Final = 1024
# Invalid routes whose reason a channel keeps; diagnosis reads those of a few nodes' blocks.
MAX_INVALID: Final = 256
# The receive limit of a family where none is configured: four times the Internet's IPv4 table of
# today, about a gigabyte.  BIRD has no such limit; the kernel kills it instead.
DEFAULT_RECEIVE_LIMIT: Final = Limit(4_000_000, LimitAction.DISABLE)


@dataclass(slots=True)
class Stats:
    """BIRD's "Route change stats"; updates and withdraws, in and out."""

    imp_updates_received: int = 0
    imp_updates_invalid: int = 0
    imp_updates_filtered: int = 0
    imp_updates_ignored: int = 0
    imp_updates_accepted: int = 0
    imp_withdraws_received: int = 0
    imp_withdraws_invalid: int = 0
    imp_withdraws_ignored: int = 0
    imp_withdraws_accepted: int = 0
    exp_updates_received: int = 0
    exp_updates_rejected: int = 0
    exp_updates_filtered: int = 0
    exp_updates_accepted: int = 0
    exp_withdraws_received: int = 0
    exp_withdraws_accepted: int = 0


class Channel:
    """One protocol instance in one table."""

    def __init__(
        self,
        name: str,
        source: Source,
        table: Table,
        resolver: Resolver,
        import_filter: Filter = ACCEPT_ALL,
        preference: int = 0,
    ) -> None:
        """``preference`` is that of routes of BGP; other protocols' routes have their own."""
        self.name = name
        self.source = source
        self.table = table
        self.resolver = resolver
        self.import_filter = import_filter
        self.preference = preference
        self.stats = Stats()
        # How many of its routes are in the table (kept by the table).
        self.routes = 0
        # Of how many networks its route is the best (kept by the table).
        self.preferred = 0
        # Counts the sessions of the protocol; routes of an older one are stale.
        self.generation = 0
        self.receive_limit: Limit | None = None
        self.import_limit: Limit | None = None
        # The limit that was reached, until the peer has handled it.
        self.limit_hit: Limit | None = None
        # Routes as received, by key, or by path identifier and key where those are in use.
        self.received: dict[bytes, Path] = {}
        # Routes of the session before a graceful restart that the peer has not yet repeated.
        self.stale: dict[bytes, Path] = {}
        # Why the newest announcement of a network was invalid, such as for a loop; for diagnosis.
        self.invalid: dict[bytes, str] = {}
        self.with_path_ids = False
        self.stale_with_path_ids = False
        # What the decision process needs of a BGP peer.
        self.external = False
        self.router_id = 0
        self.neighbor = 0
        # What iBGP sessions put into CLUSTER_LIST when they reflect its routes.
        self.cluster_id = 0
        self.med_metric = False
        self.path_metric = True
        self.prefer_older = False
        self.trace: Trace | None = None
        # The path identifiers that we send to other speakers (RFC 7911), from 1.
        self._tx_ids: dict[int, int] = {}
        self._max_tx_ids = MIN_TX_IDS

    @property
    def is_ibgp_nonclient(self) -> bool:
        """True for an internal peer that is no reflector client: its routes go to clients only."""
        return self.source is Source.BGP and not self.external and not self.cluster_id

    @property
    def afi(self) -> Afi:
        """The address family of the channel's table."""
        return self.table.afi

    def tx_path_id(self, path_id: int) -> int:
        """The path identifier under which a route of this channel is announced."""
        found = self._tx_ids.get(path_id)
        if found is None:
            if len(self._tx_ids) >= self._max_tx_ids:
                in_use = self.table.path_ids(self)
                self._tx_ids = {mine: tx for mine, tx in self._tx_ids.items() if mine in in_use}
                self._max_tx_ids = max(MIN_TX_IDS, 2 * len(self._tx_ids))
            found = self._tx_ids[path_id] = self.table.next_tx_id()
        return found

    def announce(self, keys: Sequence[bytes], path: Path) -> int:
        """Import routes; returns how many of them are in the table now."""
        self.stats.imp_updates_received += len(keys)
        self._forget_invalid(keys)
        if self.with_path_ids:
            head = path.path_id.to_bytes(4, "big")
            self.received.update(dict.fromkeys([head + key for key in keys], path))
        else:
            self.received.update(dict.fromkeys(keys, path))
        return self._import(keys, path)

    def _import(self, keys: Sequence[bytes], path: Path) -> int:
        if self.import_filter.body == ACCEPT_ALL.body:
            return self._add_to_table(keys, path)
        outcome = specialise(self.import_filter, path.attrs, filter_context(path))
        if isinstance(outcome, FilterVerdict):
            return self._apply_verdict(keys, path, outcome)
        groups: dict[int, tuple[FilterVerdict, list[bytes]]] = {}
        for key in keys:
            verdict = finish(outcome, self.afi, key)
            group = groups.get(id(verdict))
            if group is None:
                groups[id(verdict)] = (verdict, [key])
            else:
                group[1].append(key)
        return sum(self._apply_verdict(some, path, verdict) for verdict, some in groups.values())

    def _apply_verdict(self, keys: Sequence[bytes], path: Path, verdict: FilterVerdict) -> int:
        if not verdict.accept:
            self.stats.imp_updates_filtered += len(keys)
            if self.trace is not None:
                for key in keys:
                    self.trace.import_rejected("filtered out", self.afi, key, path)
            done = self.table.update(self, path.path_id, keys, None)
            # The table handles a rejected route as a withdrawn one, as BIRD's does.
            self.stats.imp_withdraws_accepted += done.accepted
            self.stats.imp_withdraws_ignored += done.ignored
            return 0
        if verdict.attrs != path.attrs:
            hop = path.hop
            if hop is not None and verdict.attrs.next_hop != path.attrs.next_hop:
                hop = self.resolver.entry(verdict.attrs.next_hop)
            path = path.with_attrs(verdict.attrs, hop)
        return self._add_to_table(keys, path)

    def _add_to_table(self, keys: Sequence[bytes], path: Path) -> int:
        limit = self.import_limit
        if limit is not None:
            rejected = self._over_limit(limit, self.routes, path.path_id, keys, self._is_in_table)
            if rejected:
                self.stats.imp_updates_ignored += len(rejected)
                self._forget(path.path_id, list(rejected))
                if self.trace is not None:
                    for key in keys:
                        if key in rejected:
                            self.trace.import_rejected("ignored [limit]", self.afi, key, path)
                keys = [key for key in keys if key not in rejected]
                if not keys:
                    return 0
        done = self.table.update(self, path.path_id, keys, path)
        self.stats.imp_updates_accepted += done.accepted
        self.stats.imp_updates_ignored += done.ignored
        return len(keys)

    def set_routes(self, wanted: Mapping[bytes, Path]) -> None:
        """Replace all routes of a protocol without path identifiers."""
        gone = [key for key in self.received if key not in wanted]
        if gone:
            self.withdraw(0, gone)
        for key, path in wanted.items():
            have = self.received.get(key)
            if (
                have is None
                or have.attrs != path.attrs
                or have.dest is not path.dest
                or have.nexthops != path.nexthops
            ):
                self.announce((key,), path)

    def withdraw(self, path_id: int, keys: Sequence[bytes]) -> None:
        """Withdraw routes of the protocol."""
        stats = self.stats
        stats.imp_withdraws_received += len(keys)
        self._forget(path_id, keys)
        done = self.table.update(self, path_id, keys, None)
        stats.imp_withdraws_accepted += done.accepted
        stats.imp_withdraws_ignored += done.ignored

    def treat_as_withdrawn(self, path_id: int, keys: Sequence[bytes], reason: str) -> None:
        """Treat routes as withdrawn (RFC 7606); the statistics do not count that as a withdraw."""
        self._forget(path_id, keys)
        self.invalid.update(dict.fromkeys(keys[: MAX_INVALID - len(self.invalid)], reason))
        self.table.update(self, path_id, keys, None)

    def within_limits(self, path_id: int, keys: Sequence[bytes]) -> Sequence[bytes]:
        """The prefixes that the receive limit allows; sets ``limit_hit`` if there are too many."""
        limit = self.receive_limit or DEFAULT_RECEIVE_LIMIT
        rejected = self._over_limit(limit, len(self.received), path_id, keys, self._was_received)
        if not rejected:
            return keys
        self.stats.imp_updates_received += len(rejected)
        self.stats.imp_updates_invalid += len(rejected)
        return [key for key in keys if key not in rejected]

    def _over_limit(
        self,
        limit: Limit,
        have: int,
        path_id: int,
        keys: Sequence[bytes],
        known: Callable[[int, bytes], bool],
    ) -> frozenset[bytes]:
        """The prefixes beyond a limit; ``known`` reports which are counted in ``have`` already."""
        if have + len(keys) <= limit.count:
            return frozenset()
        new = [key for key in dict.fromkeys(keys) if not known(path_id, key)]
        if have + len(new) <= limit.count:
            return frozenset()
        self.limit_hit = limit
        if limit.action is LimitAction.WARN:
            return frozenset()
        return frozenset(new[max(0, limit.count - have) :])

    def check_limits(self) -> None:
        """Set ``limit_hit`` if there are already more routes than a limit allows."""
        received, limit = self.receive_limit or DEFAULT_RECEIVE_LIMIT, self.import_limit
        if len(self.received) > received.count:
            self.limit_hit = received
        elif limit is not None and self.routes > limit.count:
            self.limit_hit = limit

    def _was_received(self, path_id: int, key: bytes) -> bool:
        return (path_id.to_bytes(4, "big") + key if self.with_path_ids else key) in self.received

    def _is_in_table(self, path_id: int, key: bytes) -> bool:
        return self.table.find(key, self, path_id) is not None

    def _forget_invalid(self, keys: Sequence[bytes]) -> None:
        if self.invalid:
            for key in keys:
                self.invalid.pop(key, None)

    def _forget(self, path_id: int, keys: Sequence[bytes]) -> None:
        self._forget_invalid(keys)
        head = path_id.to_bytes(4, "big")
        received, stale = self.received, self.stale
        if self.with_path_ids:
            for key in keys:
                received.pop(head + key, None)
        else:
            for key in keys:
                received.pop(key, None)
        if stale:
            for key in keys:
                stale.pop(head + key if self.stale_with_path_ids else key, None)

    def _split(self, rkey: bytes, with_ids: bool) -> tuple[int, bytes]:
        return (int.from_bytes(rkey[:4], "big"), rkey[4:]) if with_ids else (0, rkey)

    def mark_stale(self) -> None:
        """Keep the routes of a session that ended, as stale ones to be flushed if not repeated."""
        if self.stale and self.stale_with_path_ids == self.with_path_ids:
            self.stale.update(self.received)
        else:
            self._drop(self._not_repeated(), self.stale_with_path_ids)
            self.stale = self.received
        self.stale_with_path_ids = self.with_path_ids
        self.received, self.invalid = {}, {}
        self.generation += 1

    def mark_long_lived(self) -> None:
        """Keep stale routes as a last resort (RFC 9494 §4.2): tagged, and worse than any other."""
        stale, self.stale = self.stale, {}
        drop: dict[bytes, Path] = {}
        groups: dict[int, tuple[Path, list[bytes]]] = {}
        for rkey, path in stale.items():
            communities = path.attrs.communities
            if has_community(communities, NO_LLGR):
                drop[rkey] = path
            else:
                groups.setdefault(id(path), (path, []))[1].append(rkey)
        self._drop(drop, self.stale_with_path_ids)
        for path, rkeys in groups.values():
            communities = path.attrs.communities
            if not has_community(communities, LLGR_STALE):
                communities += LLGR_STALE.to_bytes(4, "big")
            marked = path.with_attrs(path.attrs._replace(communities=communities), path.hop)
            self.stale.update(dict.fromkeys(rkeys, marked))
            keys = [self._split(rkey, self.stale_with_path_ids)[1] for rkey in rkeys]
            self._import(keys, marked)

    def flush_stale(self) -> None:
        """Drop the routes that a restarted peer did not repeat."""
        left, self.stale = self._not_repeated(), {}
        self._drop(left, self.stale_with_path_ids)

    def _not_repeated(self) -> dict[bytes, Path]:
        """The stale routes that the present session has not repeated."""
        stale, with_ids = self.stale, self.stale_with_path_ids
        if with_ids == self.with_path_ids:
            return {rkey: path for rkey, path in stale.items() if rkey not in self.received}
        left = {}
        for rkey, path in stale.items():
            # Without path identifiers a route is the one that has 0 with them.
            path_id, key = self._split(rkey, with_ids)
            found = self.table.find(key, self, path_id)
            if found is not None and found.stale:
                left[rkey] = path
        return left

    def _drop(self, routes: dict[bytes, Path], with_ids: bool) -> int:
        """Take routes out of the table."""
        by_id: dict[int, list[bytes]] = {}
        for rkey in routes:
            path_id, key = self._split(rkey, with_ids)
            by_id.setdefault(path_id, []).append(key)
        for path_id, keys in by_id.items():
            self.table.update(self, path_id, keys, None)
        return len(routes)

    def flush_some(self) -> bool:
        """Drop up to SLICE routes of a session that ended; False when none are left."""
        self.invalid.clear()
        for routes, with_ids in (
            (self.stale, self.stale_with_path_ids),
            (self.received, self.with_path_ids),
        ):
            if not routes:
                continue
            if len(routes) <= SLICE:
                some = dict(routes)
                routes.clear()
            else:
                some = {}
                for _ in range(SLICE):
                    rkey, path = routes.popitem()
                    some[rkey] = path
            self._drop(some, with_ids)
            break
        else:
            return False
        return bool(self.stale or self.received)

    def refilter(self, import_filter: Filter) -> None:
        """Apply a new import filter to everything received."""
        self.import_filter = import_filter
        groups: dict[int, tuple[Path, list[bytes]]] = {}
        for routes, with_ids in (
            (self.stale, self.stale_with_path_ids),
            (self.received, self.with_path_ids),
        ):
            for rkey, path in routes.items():
                _, key = self._split(rkey, with_ids)
                group = groups.get(id(path))
                if group is None:
                    groups[id(path)] = (path, [key])
                else:
                    group[1].append(key)
        for path, keys in groups.values():
            self._import(keys, path)

    def filtered(self) -> list[tuple[bytes, Path]]:
        """Return the received routes that are not in the table (``show route filtered``)."""
        found = []
        for rkey, path in self.received.items():
            path_id, key = self._split(rkey, self.with_path_ids)
            if not self._is_in_table(path_id, key):
                found.append((key, path))
        return found
