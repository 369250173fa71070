"""``podwire etcd snapshot restore``: creates a data directory from a database file of etcd.

The file is a snapshot by ``etcdctl snapshot save``, or the database of a stopped real etcd
(``member/snap/db``), whose data directory may be given instead.
"""

from __future__ import annotations

import contextlib
import hashlib
import mmap
import os
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_NB, LOCK_SH, flock
from podwire.etcd.core import backup
from podwire.etcd.core.encoding import bbolt
from podwire.etcd.core.engine import Engine
from podwire.etcd.core.identity import derive_ids
from podwire.etcd.server.storage import Storage

if TYPE_CHECKING:
    from collections.abc import Iterator

_HASH_BLOCK_BYTES = 1024 * 1024
# A database file consists of whole sectors; 32 more bytes are a checksum (etcdutl snapshot).
_SECTOR_BYTES = 512


def restore_snapshot(
    file: str, data_dir: str, *, skip_hash_check: bool, ids: tuple[int, int] | None = None
) -> str:
    """Create ``data_dir``; return a summary of its content.

    ``ids`` are those of the cluster and the member, by default etcd's.

    Raises UsageError for an unusable file or directory, CorruptionError for a damaged file.
    """
    with contextlib.suppress(FileNotFoundError):
        if os.listdir(data_dir):
            raise UsageError(f"data directory {data_dir} is not empty; choose another")
    live = os.path.isdir(file)
    path = os.path.join(file, "member", "snap", "db") if live else file
    with _mapped(path) as data:
        size = len(data)
        if size % _SECTOR_BYTES == backup.SHA256_BYTES:
            size -= backup.SHA256_BYTES
            if not skip_hash_check and _sha256(data[:size]) != data[size:]:
                raise UsageError(
                    f"{path}: expected sha256 {data[size:].hex()}, got "
                    f"{_sha256(data[:size]).hex()}; the file is damaged, take the snapshot again "
                    "(or use --skip-hash-check)"
                )
        elif not live and not skip_hash_check:
            raise UsageError(
                f"{path} has no trailing sha256, so it was not written by 'etcdctl snapshot "
                "save'; use --skip-hash-check to restore it anyway"
            )
        engine = Engine(*(ids or derive_ids()))
        backup.load(bbolt.Database(data[:size], path), engine, path)
    storage = Storage(data_dir, sync=True)
    try:
        storage.create(engine)
    finally:
        storage.close()
    return (
        f"restored {len(engine.store)} keys at revision {engine.store.revision} and "
        f"{len(engine.leases)} leases from {path} into {data_dir}"
    )


@contextlib.contextmanager
def _mapped(path: str) -> Iterator[memoryview]:
    """Map a file that no other process has open for writing."""
    try:
        fd = os.open(path, os.O_RDONLY)
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror}") from None
    try:
        # bbolt holds this lock while it has a database open.
        flock(fd, LOCK_SH | LOCK_NB)
        # The mapping ends with its last memoryview.
        yield memoryview(mmap.mmap(fd, 0, access=mmap.ACCESS_READ))
    except BlockingIOError:
        raise UsageError(
            f"{path} is in use by a running etcd; stop it, or use 'etcdctl snapshot save'"
        ) from None
    except ValueError as error:
        raise UsageError(f"{path}: {error}") from None
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror}") from None
    finally:
        os.close(fd)


def _sha256(data: memoryview) -> bytes:
    digest = hashlib.sha256()
    for start in range(0, len(data), _HASH_BLOCK_BYTES):
        digest.update(data[start : start + _HASH_BLOCK_BYTES])
    return digest.digest()
