"""The map from emulated to underlay addresses: every node publishes its entry in etcd.

Key ``/podwire/underlay/<emulated ip>``, value JSON ``{"name", "ip", "mac", "underlay",
"vxlan_port", "carrier_port", "bgp_port"}`` and, with IPv6, ``"ip6"``.  Its lease expires after the
node's process has ended, like a switch port that loses its link.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import json
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import fast_json
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.ticks import until_tick
from podwire.emulator.net.addr import parse_address, parse_ip, parse_mac
from podwire.etcd.client import Code, EtcdError, HistoryReplacedError, list_and_watch

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Collection, Iterable, Mapping
    from contextlib import AbstractAsyncContextManager

    from podwire.etcd.client import EtcdClient

    OnChange = Callable[[list["UnderlayEntry"], list["UnderlayEntry"]], None]

PREFIX: Final = b"/podwire/underlay/"
# Seconds until a dead node's entry expires: more than a restart takes (about 1 s), but few enough
# to see the effect in a demonstration.  It is renewed with every other heartbeat of the kubelet.
LEASE_TTL_S: Final = 30
# While a large cluster starts, a node may wait many seconds for a CPU, and each expired entry would
# wake all other nodes twice.  So for four minutes, renewals come with every heartbeat.
EARLY_RENEWALS: Final = 24
RETRY_S: Final = 0.5
# Logged bytes of an invalid value; entries are shorter.
MAX_LOGGED_BYTES: Final = 200


@dataclass(frozen=True)
class UnderlayEntry:
    """One node's emulated and real addresses, as strings."""

    name: str
    ip: str
    mac: str
    underlay: str
    vxlan_port: int
    carrier_port: int
    # Port of its BGP speaker; 0 if it has none.
    bgp_port: int = 0
    # Its IPv6 address; empty without IPv6.
    ip6: str = ""

    @functools.cached_property
    def ip6_number(self) -> int:
        """``ip6``, parsed, or 0; UsageError if it is invalid."""
        if self.ip6 != "" and ":" not in self.ip6:
            raise UsageError(f"{self.ip6!r} is not an IPv6 address")
        return parse_address(self.ip6) if self.ip6 else 0

    @functools.cached_property
    def ip_number(self) -> int:
        """``ip``, parsed; UsageError if it is invalid."""
        return parse_ip(self.ip)

    @functools.cached_property
    def mac_bytes(self) -> bytes:
        """``mac``, parsed; UsageError if it is invalid."""
        return parse_mac(self.mac)

    def value(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":")).encode()

    @classmethod
    def parse(cls, value: bytes) -> UnderlayEntry:
        """Parse a value; UsageError if it is invalid."""
        try:
            entry = cls(**fast_json.loads(value))
            _ = entry.ip_number, entry.ip6_number, entry.mac_bytes, parse_ip(entry.underlay)
            vxlan, carrier, bgp = entry.vxlan_port, entry.carrier_port, entry.bgp_port
            if not type(vxlan) is type(carrier) is type(bgp) is int:
                raise ValueError("ports must be numbers")
        except (ValueError, TypeError, AttributeError, RecursionError, UsageError) as error:
            raise UsageError(f"underlay entry {value[:MAX_LOGGED_BYTES]!r}: {error}") from None
        if not (0 < vxlan < 65536 and 0 < carrier < 65536 and 0 <= bgp < 65536):
            raise UsageError(f"underlay entry {value!r}: ports must be 1 to 65535")
        return entry


# By their values: the entries of the cluster that this process, or its parent, has planned last.
_expected: Final[dict[bytes, UnderlayEntry]] = {}


def expect(entries: Iterable[UnderlayEntry]) -> None:
    """Before a fork: nodes share these entries, and need not parse their values."""
    _expected.clear()
    for entry in entries:
        _ = entry.ip_number, entry.ip6_number, entry.mac_bytes
        _expected[entry.value()] = entry


def socket_of(entry: UnderlayEntry) -> tuple[str, int]:
    """Return the host address and port that identify a machine as a sender."""
    return entry.underlay, entry.carrier_port


def advertised_address(entry: UnderlayEntry, *, shared_host: bool) -> str:
    """Return the address that identifies a node in a membership protocol.

    That is the real one, so that programs on the host can join, unless all nodes have the same.
    """
    return entry.ip if shared_host and entry.underlay else entry.underlay


def changes(
    old: Mapping[bytes, UnderlayEntry], new: Mapping[bytes, UnderlayEntry]
) -> tuple[list[UnderlayEntry], list[UnderlayEntry]]:
    """Return the (updated, removed) entries that turn ``old`` into ``new``.

    Entries that share a socket always count as updated, because their order decides who has it.
    """
    claims = collections.Counter(socket_of(entry) for entry in new.values())
    updated = [
        each for key, each in new.items() if old.get(key) != each or claims[socket_of(each)] > 1
    ]
    removed = [entry for key, entry in old.items() if key not in new]
    return updated, removed


def _without_stale(
    entries: Mapping[bytes, UnderlayEntry], planned: Collection[UnderlayEntry]
) -> dict[bytes, UnderlayEntry]:
    """Drop the entries that give a planned machine another socket, or its socket to another."""
    sockets = {each.name: socket_of(each) for each in planned}
    owners = {socket: name for name, socket in sockets.items()}
    return {
        key: each
        for key, each in entries.items()
        if sockets.get(each.name, socket_of(each)) == socket_of(each)
        and owners.get(socket_of(each), each.name) == each.name
    }


class UnderlayMap:
    """Publishes this node's entry and calls ``on_change(updated, removed)`` for the others'."""

    def __init__(
        self,
        client: EtcdClient,
        own: UnderlayEntry,
        on_change: OnChange,
        log: logging.Logger,
        reading_nodes: Callable[[], AbstractAsyncContextManager[object]] = contextlib.nullcontext,
        *,
        in_large_cluster: bool = False,
        planned: Iterable[UnderlayEntry] = (),
    ) -> None:
        """For ``reading_nodes`` see ``StartupBarrier``.

        Entries that contradict the ``planned`` ones at the start are left from an earlier run.
        """
        self._planned = tuple(planned)
        self._reading_nodes = reading_nodes
        self._early_renewals = EARLY_RENEWALS if in_large_cluster else 0
        self._client = client
        self._own = own
        self._on_change = on_change
        self._log = log
        self._entries: dict[bytes, UnderlayEntry] = {}
        self.published = asyncio.Event()

    async def run(self) -> None:
        """Publish and watch until cancelled; retry while etcd is unreachable."""
        while True:
            # Other data lacks this node's entry or its lease.
            with contextlib.suppress(HistoryReplacedError):
                async with self._client.history.unbroken(), asyncio.TaskGroup() as group:
                    group.create_task(self._publish(), name="underlay.publish")
                    group.create_task(self._follow(), name="underlay.follow")

    async def _publish(self) -> None:
        key = PREFIX + self._own.ip.encode()
        lease = 0
        failing = False
        while True:
            try:
                if not lease:
                    granted = await self._client.lease_grant(LEASE_TTL_S)
                    await self._client.put(key, self._own.value(), lease=granted.id)
                    lease = granted.id
                    self.published.set()
                else:
                    await self._client.lease_keep_alive_once(lease)
                failing = False
                thirds = 1 if self._early_renewals else 2
                self._early_renewals = max(0, self._early_renewals - 1)
                await until_tick(LEASE_TTL_S * thirds / 3)
            except (EtcdError, OSError) as error:
                # Keep the lease: it may still exist when etcd works again.
                if isinstance(error, EtcdError) and error.code is Code.NOT_FOUND:
                    lease = 0
                elif not failing:
                    failing = True
                    self._log.log(
                        level_of(error), "cannot publish the underlay entry yet: %s", error
                    )
                await asyncio.sleep(RETRY_S)

    async def _follow(self) -> None:
        await list_and_watch(
            self._list,
            self._watch,
            retry=BackoffPolicy(RETRY_S, RETRY_S),
            on_error=self._log_watch_error,
            on_compacted=lambda error: None,
        )

    def _log_watch_error(self, error: Exception) -> None:
        self._log.log(level_of(error), "cannot watch the underlay map: %s", error)

    async def _list(self) -> int:
        async with self._reading_nodes():
            listed = await self._client.get(PREFIX, prefix=True)
            oldest_first = sorted(listed.kvs, key=lambda kv: kv.mod_revision)
            self._resync({kv.key: kv.value for kv in oldest_first})
        return listed.revision

    async def _watch(self, revision: int) -> None:
        async with self._client.watch(PREFIX, prefix=True, start_revision=revision) as batches:
            async for batch in batches:
                updated: dict[bytes, UnderlayEntry] = {}
                removed = []
                for event in batch.events:
                    key = event.kv.key
                    entry = self._parse_other(event.kv.value) if event.kind == "PUT" else None
                    old = self._entries.pop(key, None)
                    is_pending = updated.pop(key, None) is not None
                    if entry is not None:
                        if is_pending or entry != old or self._is_claimed(socket_of(entry)):
                            updated[key] = entry
                        self._entries[key] = entry
                    elif old is not None:
                        removed.append(old)
                self._notify(list(updated.values()), removed)

    def _is_claimed(self, socket: tuple[str, int]) -> bool:
        return any(socket_of(each) == socket for each in self._entries.values())

    def _resync(self, values: Mapping[bytes, bytes]) -> None:
        read = {key: self._parse_other(value) for key, value in values.items()}
        entries = {key: entry for key, entry in read.items() if entry is not None}
        if self._planned:
            entries, self._planned = _without_stale(entries, self._planned), ()
        updated, removed = changes(self._entries, entries)
        self._entries = entries
        self._notify(updated, removed)

    def _parse_other(self, value: bytes) -> UnderlayEntry | None:
        """Parse another node's entry; return None for our own and for invalid ones."""
        try:
            entry = _expected.get(value) or UnderlayEntry.parse(value)
        except UsageError as error:
            self._log.warning("ignored: %s", error)
            return None
        if entry.ip != self._own.ip:
            return entry
        if entry.name != self._own.name:
            self._log.error("node %s also claims this node's address %s", entry.name, entry.ip)
        return None

    def _notify(self, updated: list[UnderlayEntry], removed: list[UnderlayEntry]) -> None:
        if updated or removed:
            self._on_change(updated, removed)
