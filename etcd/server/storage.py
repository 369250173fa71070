"""The data directory: write-ahead log segments, snapshots, a lock.

``<data_dir>/wal/<first sequence>.wal`` and ``<data_dir>/snap/<next sequence>.snap``.  Every file is
first written and synced as ``.tmp``, then renamed, and the directory synced.  Segments are
preallocated with zeros: overwriting allocated blocks makes fdatasync cheaper, and a full disk is
noticed before the space is needed.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
from time import perf_counter
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, flock
from podwire.emulator.base.files.replace_file import flush_to_disk
from podwire.etcd.core import wal
from podwire.etcd.core.counts import DURATION_BOUNDS_S, Histogram
from podwire.etcd.core.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.etcd.core.engine import Engine

# Bytes preallocated at a time: few at first for a fast start, then enough to amortise the cost.
FIRST_PREALLOCATED_BYTES = 512 * 1024
PREALLOCATED_BYTES = 1024 * 1024
# Zeros are written page by page: Linux caches a large write as one large folio, and every sync of a
# few bytes in it then writes the whole folio to disk (2 MiB instead of 4 KiB, measured on 6.18).
ZERO_PAGE = bytes(4096)
# Preallocated bytes below which more are added.
MIN_PREALLOCATED_BYTES = 128 * 1024
# Preallocated bytes with which a disk that was full counts as usable again.
RESERVE_BYTES = 512 * 1024
# Bytes of a snapshot between two syncs, so that no single sync takes long.
SNAPSHOT_SYNC_BYTES = 4 * 1024 * 1024
_DISK_FULL_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
# Names of the files that a server creates; it never reads or removes others.
_OWN_NAME = re.compile(r"[0-9a-f]{16}\.(wal|snap)(\.tmp)?")


class NoSpaceError(PodwireError):
    """The disk is full; the log is as before the write."""


class StorageError(PodwireError):
    """A write or sync failed: the content of the disk is unknown, so the server must stop."""


def _write_all(fd: int, data: bytes, at: int) -> None:
    view = memoryview(data)
    while view:
        written = os.pwrite(fd, view, at)
        at += written
        view = view[written:]


def _write_zeros(fd: int, at: int, size: int) -> None:
    """Write zeros up to ``at + size`` and the end of its page."""
    chunk = len(ZERO_PAGE)
    if at % chunk:
        _write_all(fd, ZERO_PAGE[at % chunk :], at)
    for start in range(-(-at // chunk) * chunk, at + size, chunk):
        _write_all(fd, ZERO_PAGE, start)


class Storage:
    """The open data directory of one server."""

    def __init__(self, data_dir: str, *, sync: bool) -> None:
        """Open (or create) and lock the directory; UsageError if that fails."""
        self._sync = sync
        self._wal_dir = os.path.join(data_dir, "wal")
        self._snap_dir = os.path.join(data_dir, "snap")
        self._fd = -1
        self._lock_fd = -1
        self._offset = 0
        self._preallocated_end = 0
        self._preallocate_bytes = FIRST_PREALLOCATED_BYTES
        self._writer = wal.FrameWriter(0)
        self._header = wal.FileHeader(0, 0, 0)
        # Size of the log since the newest snapshot, and of that snapshot.
        self.log_bytes = 0
        self.snapshot_size = 0
        # Set when preallocation failed: the disk is full, although this write still succeeded.
        self.disk_full = False
        # Durations of the log's syncs and of whole appends; bytes appended.
        self.fsync_s = Histogram(DURATION_BOUNDS_S)
        self.commit_s = Histogram(DURATION_BOUNDS_S)
        self.written = 0
        try:
            if os.path.isdir(os.path.join(data_dir, "member")):
                raise UsageError(
                    f"{data_dir} holds a real etcd's data (member/); choose another data directory"
                )
            self._reject_foreign_log()
            for path in (data_dir, self._wal_dir, self._snap_dir):
                os.makedirs(path, mode=0o700, exist_ok=True)
            self._lock_fd = os.open(os.path.join(data_dir, "lock"), os.O_RDWR | os.O_CREAT, 0o600)
            flock(self._lock_fd, LOCK_EX | LOCK_NB)
        except BlockingIOError:
            os.close(self._lock_fd)
            raise UsageError(f"{data_dir} is in use by another etcd process") from None
        except OSError as error:
            raise UsageError(f"data directory {data_dir}: {error.strerror}") from None

    def _reject_foreign_log(self) -> None:
        """Raise UsageError for another program's log, such as that in a real etcd's member/."""
        names = os.listdir(self._wal_dir) if os.path.isdir(self._wal_dir) else []
        for name in sorted(names):
            if name.endswith(".wal") and not _OWN_NAME.fullmatch(name):
                raise UsageError(
                    f"{os.path.join(self._wal_dir, name)} was not written by Podwire's etcd; "
                    "choose another data directory"
                )

    def close(self) -> None:
        """Close the files."""
        for fd in (self._fd, self._lock_fd):
            if fd >= 0:
                os.close(fd)
        self._fd = self._lock_fd = -1

    # Recovery ------------------------------------------------------------------------------

    def identity(self) -> tuple[int, int] | None:
        """Return (cluster id, member id) of an existing directory, None for a new one."""
        names = self._names(self._wal_dir, ".wal")
        if not names:
            return None
        path = os.path.join(self._wal_dir, names[0])
        with open(path, "rb") as file:
            data = file.read(wal.FILE_HEADER_BYTES)
        header = wal.FileHeader.parse(data, wal.SEGMENT_MAGIC, path)
        return header.cluster_id, header.member_id

    def load(self, engine: Engine) -> None:
        """Restore the stored state into an empty engine and open the log for appending.

        Raises CorruptionError when acknowledged data are damaged or missing.
        """
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
        else:  # only at the start: later, a snapshot may be in progress
            for directory in (self._wal_dir, self._snap_dir):
                for name in self._names(directory, ".tmp"):
                    os.unlink(os.path.join(directory, name))
        sequence = self._load_snapshot(engine)
        self._header = wal.FileHeader(engine.cluster_id, engine.member_id, 0)
        names = self._names(self._wal_dir, ".wal")
        names = [name for name in names if self._has_frames_from(name, names, sequence)]
        if not names:
            if sequence:
                raise CorruptionError(
                    f"{self._wal_dir}: the log after the snapshot is missing; "
                    "restore the directory from a backup"
                )
            self._writer = wal.FrameWriter(0)
            self._create_segment()
            return
        self._replay(engine, names, sequence)

    def create(self, engine: Engine) -> None:
        """Write an engine's state into a new directory."""
        self._header = wal.FileHeader(engine.cluster_id, engine.member_id, 0)
        # The log begins at 1: a snapshot's number is never 0.
        self._writer = wal.FrameWriter(1)
        for _ in self.write_snapshot(engine.snapshot(self.sequence)):
            pass

    @staticmethod
    def _names(directory: str, suffix: str) -> list[str]:
        names = filter(_OWN_NAME.fullmatch, os.listdir(directory))
        return sorted(name for name in names if name.endswith(suffix))

    @staticmethod
    def _has_frames_from(name: str, names: list[str], sequence: int) -> bool:
        """Whether a segment has frames from ``sequence`` on: the next one starts later."""
        later = names[names.index(name) + 1 :]
        return not later or int(later[0].split(".")[0], 16) > sequence

    def _load_snapshot(self, engine: Engine) -> int:
        names = self._names(self._snap_dir, ".snap")
        if not names:
            return 0
        path = os.path.join(self._snap_dir, names[-1])
        with open(path, "rb") as file:
            data = file.read()
        wal.FileHeader.parse(data, wal.SNAPSHOT_MAGIC, path)
        self.snapshot_size = len(data)
        reader = wal.FrameReader(0)
        return engine.restore((p for _, p in reader.read(data, path, last=False)), path)

    def _replay(self, engine: Engine, names: list[str], sequence: int) -> None:
        self.log_bytes = 0
        first = int(names[0].split(".")[0], 16)
        if first > sequence:
            raise CorruptionError(
                f"{self._wal_dir}: frames {sequence} to {first - 1} are missing; "
                "restore the directory from a backup"
            )
        reader = wal.FrameReader(first)
        end = 0
        for name in names:
            path = os.path.join(self._wal_dir, name)
            with open(path, "rb") as file:
                data = file.read()
            wal.FileHeader.parse(data, wal.SEGMENT_MAGIC, path)
            end = wal.FILE_HEADER_BYTES
            for offset, payload in reader.read(data, path, last=name == names[-1]):
                end = offset
                if reader.sequence > sequence:
                    engine.replay(payload)
            self.log_bytes += end
        self._writer = wal.FrameWriter(reader.sequence, reader.crc or 0)
        path = os.path.join(self._wal_dir, names[-1])
        self._fd = os.open(path, os.O_RDWR)
        # Cut off a torn write, so that its remains can't follow a later frame.
        os.ftruncate(self._fd, end)
        self._offset = self._preallocated_end = end
        self._sync_file(self._fd)

    # Appending -----------------------------------------------------------------------------

    @property
    def sequence(self) -> int:
        """The number of the next frame."""
        return self._writer.sequence

    def append(self, records: list[bytes]) -> None:
        """Make records durable.

        Raises NoSpaceError if the disk is full (the log is as before), StorageError if it failed.
        """
        started_s = perf_counter()
        state = self._writer.sequence, self._writer.crc
        data = self._writer.frame(b"".join(records))
        try:
            self._preallocate(len(data))
            _write_all(self._fd, data, self._offset)
        except OSError as error:
            if error.errno not in _DISK_FULL_ERRORS:
                raise StorageError(f"{self._wal_dir}: write failed: {error.strerror}") from error
            self._writer.sequence, self._writer.crc = state
            self._erase(len(data))
            raise NoSpaceError(f"{self._wal_dir}: {error.strerror}") from error
        self._offset += len(data)
        self.log_bytes += len(data)
        self.written += len(data)
        self._sync_file(self._fd)
        self.commit_s.observe(perf_counter() - started_s)

    def reserve(self) -> bool:
        """Preallocate RESERVE_BYTES for the log; False if the disk is full.

        Raises StorageError if the write fails for another reason.
        """
        end = max(self._preallocated_end, self._offset + RESERVE_BYTES)
        try:
            # One page more, as the disk can be full although enough is preallocated.
            size = end - self._preallocated_end + len(ZERO_PAGE)
            _write_zeros(self._fd, self._preallocated_end, size)
        except OSError as error:
            if error.errno not in _DISK_FULL_ERRORS:
                raise StorageError(f"{self._wal_dir}: write failed: {error.strerror}") from error
            return False
        else:
            self._preallocated_end, self.disk_full = end, False
            return True
        finally:
            # After a failure, too: a restart of the cluster needs the little that was free.
            with contextlib.suppress(OSError):
                os.ftruncate(self._fd, self._preallocated_end)

    def _preallocate(self, size: int) -> None:
        if self._preallocated_end - self._offset >= size + MIN_PREALLOCATED_BYTES:
            self.disk_full = False
            return
        try:
            more = max(self._preallocate_bytes, size)
            _write_zeros(self._fd, self._preallocated_end, more)
            self._preallocated_end += more
            self._preallocate_bytes = PREALLOCATED_BYTES
            self.disk_full = False
        except OSError as error:
            if error.errno not in _DISK_FULL_ERRORS:
                raise
            self._preallocated_end = max(self._preallocated_end, os.fstat(self._fd).st_size)
            self.disk_full = True
            if self._preallocated_end - self._offset < size:
                raise

    def _erase(self, size: int) -> None:
        """Overwrite a partly written frame, so that the next start doesn't report damage."""
        available = max(0, min(size, self._preallocated_end - self._offset))
        with contextlib.suppress(OSError):
            _write_all(self._fd, bytes(available), self._offset)

    def _sync_file(self, fd: int) -> None:
        if not self._sync:
            return
        started_s = perf_counter()
        try:
            getattr(os, "fdatasync", os.fsync)(fd)
        except OSError as error:
            # Linux may drop the dirty pages after a failed fsync, so that a retry would succeed
            # without writing them ("fsyncgate").
            raise StorageError(f"{self._wal_dir}: fsync failed: {error.strerror}") from error
        self.fsync_s.observe(perf_counter() - started_s)

    def _create_segment(self) -> None:
        """Begin a segment at the next sequence number."""
        path = os.path.join(self._wal_dir, f"{self._writer.sequence:016x}.wal")
        fd = os.open(path + ".tmp", os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
        try:
            head = self._header._replace(sequence=self._writer.sequence).emit(wal.SEGMENT_MAGIC)
            _write_all(fd, head, 0)
            _write_zeros(fd, len(head), self._preallocate_bytes)
            self._sync_file(fd)
            os.rename(path + ".tmp", path)
            if self._sync:
                flush_to_disk(self._wal_dir)
        except BaseException:
            os.close(fd)
            # Otherwise each attempt on a full disk would leave a file.
            with contextlib.suppress(OSError):
                os.unlink(path + ".tmp")
            raise
        if self._fd >= 0:
            os.close(self._fd)
        self._fd = fd
        self._offset = wal.FILE_HEADER_BYTES
        self._preallocated_end = self._offset + self._preallocate_bytes

    # Snapshots -----------------------------------------------------------------------------

    def write_snapshot(self, payloads: Iterator[bytes]) -> Iterator[None]:
        """Write a snapshot and begin a new segment; resume the iterator until it ends.

        ``payloads`` is ``Engine.snapshot(storage.sequence)``, called immediately before.  Raises
        NoSpaceError if the disk is full; the old snapshot and log remain valid.
        """
        sequence = self._writer.sequence
        path = os.path.join(self._snap_dir, f"{sequence:016x}.snap")
        try:
            self._create_segment()
            self.log_bytes = 0
            yield
            yield from self._write_frames(path + ".tmp", payloads)
            os.rename(path + ".tmp", path)
            if self._sync:
                flush_to_disk(self._snap_dir)
        except OSError as error:
            with contextlib.suppress(OSError):
                os.unlink(path + ".tmp")
            if error.errno not in _DISK_FULL_ERRORS:
                raise StorageError(f"{path}: {error.strerror}") from error
            raise NoSpaceError(f"{path}: {error.strerror}") from error
        self._remove_before(sequence)

    def _write_frames(self, path: str, payloads: Iterator[bytes]) -> Iterator[None]:
        writer = wal.FrameWriter(0)
        unsynced = 0
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with open(descriptor, "wb", buffering=0) as file:
            file.write(self._header.emit(wal.SNAPSHOT_MAGIC))
            for payload in payloads:
                data = writer.frame(payload)
                view = memoryview(data)
                while view:
                    view = view[file.write(view) :]
                unsynced += len(data)
                if unsynced >= SNAPSHOT_SYNC_BYTES:
                    self._sync_file(file.fileno())
                    unsynced = 0
                yield
            self._sync_file(file.fileno())
            self.snapshot_size = file.tell()

    def _remove_before(self, sequence: int) -> None:
        names = self._names(self._wal_dir, ".wal")
        for name in names:
            if not self._has_frames_from(name, names, sequence):
                os.unlink(os.path.join(self._wal_dir, name))
        for name in self._names(self._snap_dir, ".snap")[:-1]:
            os.unlink(os.path.join(self._snap_dir, name))
