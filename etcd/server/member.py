"""The running member: engine, watch hub and storage.

Requests are applied in memory immediately.  At the end of each event loop iteration their changes
are written and synced together.  Only then does the member send their responses, the responses of
reads that may have seen the changes, and the watch events.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from podwire.emulator.base.cpython.memory import trim
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.single_error import single_error
from podwire.emulator.base.waits import shielded, wait_for_event
from podwire.etcd.core.engine import Engine
from podwire.etcd.core.errors import NO_SPACE, SERVER_STOPPED, EtcdError
from podwire.etcd.core.identity import derive_ids
from podwire.etcd.core.lease import EXPIRY_INTERVAL_S
from podwire.etcd.core.mvcc import COMPACT_SLICE_ROWS
from podwire.etcd.core.pb import rpc_pb2 as pb
from podwire.etcd.core.watch import WatchHub
from podwire.etcd.server.auth import AuthService
from podwire.etcd.server.space import clear_space_alarm_at_start, keep_clearing_space_alarm
from podwire.etcd.server.storage import NoSpaceError, Storage

if TYPE_CHECKING:
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.core.lease import Lease
    from podwire.etcd.core.mvcc import Changes
    from podwire.etcd.server.config import DescribeChange, EtcdConfig
    from podwire.etcd.server.v2 import V2Keys

# Length of a slice of long work, per iteration of the event loop.
WORK_SLICE_S = 0.003
# Pause between slices of a snapshot (about a millisecond each), for other requests.
SNAPSHOT_PAUSE_S = 0.001
# After a compaction a snapshot is worth its time if it frees so many bytes, and this share of the
# last one's.
MIN_LOG_BYTES = 64 * 1024
MIN_LOG_SHARE = 0.1
# The keys by which the emulator's processes find each other.  A real cluster has none of them.
_EMULATOR_PREFIX = b"/podwire/"


class Caller(Protocol):
    """Receives the responses of calls."""

    def send_response(self, call_id: int, payload: bytes, final: bool) -> None:
        """Send a response message; ``final``: it ends the call with status OK."""

    def send_error(self, call_id: int, error: EtcdError) -> None:
        """End a call with an error."""

    def flush(self) -> None:
        """Write the responses to the socket."""


class Work(Protocol):
    """A long task, done in slices, one per iteration of the event loop."""

    def step(self) -> bool:
        """Do one slice; return True if the next one can follow immediately.

        If not, the task is finished or waits for a slow client.
        """


class _Compaction:
    """Continues the store's compaction (``Work``)."""

    def __init__(self, member: Member) -> None:
        self._member = member

    def step(self) -> bool:
        member = self._member
        store, loop = member.engine.store, member.loop
        slice_end_s = loop.time() + WORK_SLICE_S
        while store.compact_step(COMPACT_SLICE_ROWS):
            if loop.time() >= slice_end_s:
                return True
        member.end_work(self)
        member.reclaim_space()
        return False


class Member:
    """See the module."""

    def __init__(self, config: EtcdConfig, env: RoleEnv, loop: asyncio.AbstractEventLoop) -> None:
        """Recover the state from disk; UsageError or CorruptionError if that fails."""
        self.config = config
        self.env = env
        self.loop = loop
        # None: memory only.
        self.storage: Storage | None = None
        if config.durability != "memory":
            self.storage = Storage(config.data_dir, sync=config.durability == "fsync")
        try:
            self.engine = self._recover()
            self.engine.start(now=loop.time())
            if config.enable_v2 or self.engine.v2 is not None:
                self.engine.enable_v2().publish(int(env.clock.time() * 1e9))
            if config.clears_space_alarm:
                clear_space_alarm_at_start(self)
            self._append()
            self.auth = AuthService(self)
        except BaseException:
            self.close_files()
            raise
        self.hub = WatchHub(self.engine.store, lambda rev: self.engine.header_bytes(rev))
        self.client_urls: tuple[str, ...] = config.advertise_client_urls
        # Set when the disk fails; run() raises the exception.
        self.failure: asyncio.Future[None] = loop.create_future()
        # Set by each flush during which an alarm is active.
        self.alarm_raised = asyncio.Event()
        self._waiting: list[tuple[Caller, int, bytes, bool]] = []
        self._to_flush: dict[Caller, None] = {}
        self._flush_scheduled = False
        self._sync_scheduled = False
        self._work: dict[Work, None] = {}
        self._compaction = _Compaction(self)
        self._lease_wake = asyncio.Event()
        # When the expiry task will wake up.
        self._lease_due = float("inf")
        self._snapshot_wanted = asyncio.Event()
        # The log index of this process's last snapshot, and the store's size then.
        self._snapshot_index = self.engine.raft_index
        self._snapshot_store_bytes = self.engine.store.size
        self.stopped = False
        # The keys that expired since the last flush, whose lease has a line in the log already.
        self._expired_keys: set[bytes] = set()
        # The v2 API, if it is enabled.
        self.v2: V2Keys | None = None
        if config.enable_v2:
            from podwire.etcd.server.v2 import V2Keys

            self.v2 = V2Keys(self)

    # Recovery ------------------------------------------------------------------------------

    def _recover(self) -> Engine:
        ids = self.storage.identity() if self.storage is not None else None
        if ids is None:
            ids = derive_ids(self.config.peer_urls, self.config.cluster_token)
        engine = Engine(
            *ids,
            quota_bytes=self.config.quota_bytes,
            max_request_bytes=self.config.max_request_bytes,
            max_txn_ops=self.config.max_txn_ops,
        )
        if self.storage is not None:
            self.storage.load(engine)
        return engine

    def _append(self) -> None:
        records = self.engine.take_records()
        if records and self.storage is not None:
            try:
                self.storage.append(records)
            except NoSpaceError:
                # Only the start record is lost: serve reads, refuse writes.
                self.engine.set_alarm(self.engine.member_id, pb.NOSPACE, active=True)
                self.engine.take_records()
        self.engine.take_commits()

    def close_files(self) -> None:
        """Close the data directory."""
        if self.storage is not None:
            self.storage.close()

    # Responses -----------------------------------------------------------------------------

    def respond(self, caller: Caller, call_id: int, payload: bytes, *, final: bool = True) -> None:
        """Send a response as soon as all changes it may depend on are durable."""
        if self.failure.done():
            # The disk failed: the state in memory may never become durable.
            caller.send_error(call_id, self.stopped_error())
        elif self.engine.dirty:
            self._waiting.append((caller, call_id, payload, final))
            self.schedule_flush()
        else:
            caller.send_response(call_id, payload, final)

    def flush_later(self, caller: Caller) -> None:
        """Call ``caller.flush`` at the end of this loop iteration."""
        self._to_flush[caller] = None
        self.schedule_flush()

    def schedule_flush(self) -> None:
        """Make pending changes durable at the end of this loop iteration."""
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self.loop.call_soon(self.flush_now)

    def flush_now(self) -> None:
        """Make pending changes durable, then send their responses and watch events."""
        self._flush_scheduled = False
        if self.failure.done():
            return
        try:
            self._flush_changes()
        except Exception as error:
            # Changes may be in the log of which watchers will never hear: only a new start, at
            # which they connect again, makes all agree.
            self.failure.set_exception(error)
        if self.engine.alarms:
            self.alarm_raised.set()

    def _flush_changes(self) -> None:
        records = self.engine.take_records()
        waiting, self._waiting = self._waiting, []
        if records and self.storage is not None:
            try:
                self.storage.append(records)
            except NoSpaceError as error:
                self._disk_full(str(error), waiting)
                return
            self._after_append(self.storage)
        for revision, changes in self.engine.take_commits():
            self.hub.notify(revision, changes)
            if self.config.describe_change is not None:
                self._log_changes(changes, self.config.describe_change)
        self._expired_keys.clear()
        if self.engine.store.compacting:
            self.begin_work(self._compaction)
        if records:
            due = self.engine.leases.get_timer()
            if due is not None and due < self._lease_due:
                self._lease_wake.set()
            self.schedule_sync()
        to_flush, self._to_flush = self._to_flush, {}
        # After the watch events: who has written a key finds it changed in what it watches.
        for caller, call_id, payload, final in waiting:
            caller.send_response(call_id, payload, final)
            to_flush[caller] = None
        for caller in to_flush:
            caller.flush()

    def _log_changes(self, changes: Changes, describe: DescribeChange) -> None:
        for change in changes:
            if change.version or change.key not in self._expired_keys:
                lease = self.engine.leases.get(change.lease)
                if event := describe(change, 0 if lease is None else lease.ttl_s):
                    self.env.log_event(*event)

    def reclaim_space(self) -> None:
        """A compaction has ended: free the memory of the history, and the log that has it."""
        trim()
        if (storage := self.storage) is None:
            return
        # The last snapshot may have some of the history, too.
        freed = max(0, self._snapshot_store_bytes - self.engine.store.size)
        if storage.log_bytes + freed > max(MIN_LOG_BYTES, MIN_LOG_SHARE * storage.snapshot_size):
            self._snapshot_wanted.set()

    def _after_append(self, storage: Storage) -> None:
        count = self.config.snapshot_count
        if storage.log_bytes > max(self.config.snapshot_bytes, storage.snapshot_size) or (
            count and self.engine.raft_index - self._snapshot_index > count
        ):
            self._snapshot_wanted.set()
        if storage.disk_full and self.engine.set_alarm(
            self.engine.member_id, pb.NOSPACE, active=True
        ):
            self.env.log.error(
                "%s: disk full, NOSPACE alarm raised; free some disk space%s",
                self.config.data_dir,
                "" if self.config.clears_space_alarm else ", then run 'etcdctl alarm disarm'",
            )
            self.schedule_flush()

    def _disk_full(self, reason: str, waiting: list[tuple[Caller, int, bytes, bool]]) -> None:
        """Return to the state on disk: no sent response depends on the lost changes."""
        self.env.log.error("%s; NOSPACE alarm raised, writes are rejected", reason)
        old = self.engine
        engine = self._recover()
        engine.leases.renew_all(now=self.loop.time())
        for lease in engine.leases:
            former = old.leases.get(lease.id)
            if former is not None:
                lease.expires_at = former.expires_at
        engine.raft_term = old.raft_term
        engine.counts = old.counts
        engine.counts.proposals_failed += len(waiting)
        engine.set_alarm(engine.member_id, pb.NOSPACE, active=True)
        # The alarm may not fit on the disk either: it exists only in this process.
        engine.take_records()
        self.engine = engine
        self.hub.rebase(engine.store)
        if old.v2 is not None:
            old.v2.store.hub.clear()
        for caller, call_id, _, _ in waiting:
            caller.send_error(call_id, EtcdError(*NO_SPACE))
            self.flush_later(caller)
        self.schedule_flush()

    # Unsynced watchers, long work --------------------------------------------------------------

    def begin_work(self, work: Work) -> None:
        """Call ``work.step()`` repeatedly until ``end_work``."""
        self._work[work] = None
        self.schedule_sync()

    def end_work(self, work: Work) -> None:
        """Stop calling ``work.step()``; ignored if it isn't called."""
        self._work.pop(work, None)

    def schedule_sync(self) -> None:
        """Send to unsynced watchers and continue long work, a slice per loop iteration."""
        if not self._sync_scheduled and (self.hub.has_unsynced or self._work):
            self._sync_scheduled = True
            self.loop.call_soon(self._sync)

    def _sync(self) -> None:
        self._sync_scheduled = False
        if self.failure.done():
            return
        try:
            more = self.hub.sync()
            for work in list(self._work):
                more = work.step() or more
        except Exception as error:
            # A watcher may have missed events, or a compaction may have stopped half-way.
            self.failure.set_exception(error)
            return
        if more:
            self.schedule_sync()

    # Background ------------------------------------------------------------------------------

    async def run(self) -> None:
        """Expire leases, send progress, take snapshots; raises StorageError when the disk fails."""
        if self.engine.store.compacting:
            self.begin_work(self._compaction)
        with single_error():
            async with asyncio.TaskGroup() as group:
                group.create_task(self._expire_leases(), name="etcd.leases")
                group.create_task(self._send_progress(), name="etcd.progress")
                group.create_task(self._take_snapshots(), name="etcd.snapshots")
                if self.v2 is not None:
                    group.create_task(self.v2.follow_clock(), name="etcd.v2.clock")
                if self.config.compaction_retention:
                    group.create_task(self._compact(), name="etcd.compaction")
                if self.config.clears_space_alarm:
                    group.create_task(keep_clearing_space_alarm(self), name="etcd.space")
                await shielded(self.failure)

    async def _expire_leases(self) -> None:
        while True:
            due = self.engine.leases.get_timer()
            now = self.loop.time()
            self._lease_due = float("inf") if due is None else due
            if due is None:
                self._lease_wake.clear()
                await self._lease_wake.wait()
            elif due > now:
                self._lease_wake.clear()
                await wait_for_event(self._lease_wake, due - now + EXPIRY_INTERVAL_S / 2)
            else:
                for lease in self.engine.expire(now=now):
                    if lease.keys:
                        self._log_expiry(lease)
                        self._expired_keys.update(lease.keys)
                self.schedule_flush()
                await asyncio.sleep(EXPIRY_INTERVAL_S)

    def _log_expiry(self, lease: Lease) -> None:
        if all(key.startswith(_EMULATOR_PREFIX) for key in lease.keys):
            self.env.log.debug("lease expired: %s", _describe(lease))
        else:
            self.env.log_event("lease expired", _describe(lease))

    async def _send_progress(self) -> None:
        while True:
            # etcd adds up to 10 %, so that servers don't send at the same time.
            jitter = self.env.rng.random() * 0.1
            await asyncio.sleep(self.config.progress_interval_s * (1 + jitter))
            self.hub.progress()

    async def _take_snapshots(self) -> None:
        storage = self.storage
        while storage is not None:
            await self._snapshot_wanted.wait()
            self._snapshot_wanted.clear()
            if self.engine.dirty or self.engine.store.compacting:
                self._snapshot_wanted.set()
                await asyncio.sleep(0)
                continue
            payloads = self.engine.snapshot(storage.sequence)
            self._snapshot_index = self.engine.raft_index
            self._snapshot_store_bytes = self.engine.store.size
            try:
                for _ in storage.write_snapshot(payloads):
                    await asyncio.sleep(SNAPSHOT_PAUSE_S)
            except NoSpaceError as error:
                self.env.log.error("snapshot failed, the log is kept: %s", error)

    async def _compact(self) -> None:
        """Compact by --auto-compaction-mode and -retention."""
        from podwire.etcd.core import compactor

        config, loop = self.config, self.loop
        retention = config.compaction_retention
        mode: compactor.Compactor = (
            compactor.Revision(int(retention), now=loop.time())
            if config.compaction_mode == "revision"
            else compactor.Periodic(retention, self.engine.store.revision, now=loop.time())
        )
        while True:
            await asyncio.sleep(mode.get_timer() - loop.time())
            revision = mode.handle_timer(self.engine.store.revision, now=loop.time())
            if revision is None:
                continue
            with contextlib.suppress(EtcdError):
                # A client may have compacted it already.
                self.engine.compact(pb.CompactionRequest(revision=revision))
                self.env.log.info("finished auto-compaction at revision %d", revision)
                self.schedule_flush()
            mode.compacted(revision, now=loop.time())

    def stop(self) -> None:
        """Make pending changes durable, send their responses, and stop."""
        self.flush_now()
        self.stopped = True
        if self.v2 is not None:
            self.v2.close()
        self.auth.close()
        if not self.failure.done():
            self.failure.cancel()

    def stopped_error(self) -> EtcdError:
        """Return the error that ends open streams at shutdown."""
        return EtcdError(*SERVER_STOPPED)


def server_tls(config: EtcdConfig) -> ssl.SSLContext | None:
    """Return the listener's TLS context, None for plain text; UsageError for bad files.

    With auto_tls ``load_self_signed_certificate`` adds the certificate.
    """
    if not config.auto_tls and (config.cert_file is None or config.key_file is None):
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["h2", "http/1.1"])
    try:
        if config.cert_file is not None:
            context.load_cert_chain(config.cert_file, config.key_file)
        if config.client_ca_file is not None:
            context.load_verify_locations(config.client_ca_file)
            context.verify_mode = ssl.CERT_REQUIRED
    except (OSError, ssl.SSLError) as error:
        raise UsageError(f"TLS files of etcd: {error}") from None
    return context


def load_self_signed_certificate(context: ssl.SSLContext, config: EtcdConfig, now_s: float) -> None:
    """Load the certificate for auto_tls from the data directory, where it is made and renewed."""
    if config.cert_file is not None:
        return
    from podwire.etcd.server.crypto.selfcert import self_signed

    hosts = dict.fromkeys(address.host for address in config.listen_at if address.host)
    directory = Path(config.data_dir, "fixtures", "client")
    try:
        context.load_cert_chain(*self_signed(directory, ("localhost", *hosts), now_s))
    except (OSError, ssl.SSLError) as error:
        raise UsageError(f"--auto-tls: {directory}: {error}") from None


def _describe(lease: Lease) -> str:
    """Return a lease's id as etcdctl shows it, and its deleted keys."""
    first = next(iter(lease.keys)).decode("utf-8", "replace")
    more = f" and {len(lease.keys) - 1} more" if len(lease.keys) > 1 else ""
    return f"{lease.id:016x} (TTL {lease.ttl_s} s), with {first}{more}"
