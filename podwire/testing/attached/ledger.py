"""Records an attached run's faults on disk, so that a later run can undo them.

An attached cluster outlives its tests, and a killed test cannot heal its faults.  Each run
therefore has a *ledger*: a directory with one file for each fault, locked while the run lives.

The kernel releases the lock when the process dies, and shows that to all containers that share the
cluster's directory.  A process ID would mean nothing there.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import json
import os
import shutil
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.contents import ATTACHED_CLIENT, ATTACHED_RUN
from podwire.cluster.state.directory import report_unwritable
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN, flock
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.kube.changes.runs import process_of
from podwire.testing.attached.entries import from_json, to_json
from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from pathlib import Path

    from podwire.testing.attached.entries import Entry

MAX_ENTRIES: Final = 50_000
# Another run's cleanup may wait for a node to restart, and then for its objects to disappear.
TURN_TIMEOUT_S: Final = 180.0
POLL_S: Final = 0.02
_DETACHED: Final = "detached"
_NUMBERS: Final = itertools.count(1)


class Ledger:
    """The entries of one run, by arbitrary keys."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.run = path.name.removeprefix(ATTACHED_RUN)
        self.entries: dict[str, Entry] = {}
        # Only the live run knows whether it has sent a write to the API server.
        self.may_have_written = False
        self._lock: int | None = None

    @classmethod
    def begin(cls, directory: Path) -> Ledger:
        """Create the ledger of a new, live run; the caller must have ``exclusive_turn``."""
        ledger = cls(directory / f"{ATTACHED_RUN}{_process_id(os.getpid())}-{next(_NUMBERS)}")
        with report_unwritable(directory):
            ledger.path.mkdir(mode=0o700)
            ledger._lock = os.open(ledger.path, os.O_RDONLY)
            flock(ledger._lock, LOCK_EX)
        return ledger

    @classmethod
    def read_all(cls, directory: Path) -> tuple[list[Ledger], list[Ledger]]:
        """Return the ledgers of the live runs, and of those that have ended."""
        live: list[Ledger] = []
        ended: list[Ledger] = []
        for ledger in map(cls, directory.glob(f"{ATTACHED_RUN}*")):
            # In this order, no entry of an ended run is missed.
            (live if ledger._is_locked() else ended).append(ledger)
            for file in ledger.path.glob("*.json"):
                # A live run removes files, and a crash of the host can leave empty ones.
                with contextlib.suppress(FileNotFoundError, ValueError, LookupError, TypeError):
                    ledger.entries[file.stem] = from_json(json.loads(file.read_bytes()), ledger.run)
        return live, ended

    def _is_locked(self) -> bool:
        try:
            probe = os.open(self.path, os.O_RDONLY)
        except FileNotFoundError:
            return False
        try:
            return not _try_lock(probe, LOCK_SH)
        finally:
            os.close(probe)

    def write(self, entry: Entry, key: str = "") -> str:
        """Add an entry, or replace the one with ``key``; return its key."""
        if key not in self.entries and len(self.entries) >= MAX_ENTRIES:
            raise PodwireError(
                f"an attached run can have at most {MAX_ENTRIES} faults and settings; end some"
            )
        key = key or os.urandom(8).hex()
        data = json.dumps(to_json(entry)).encode()
        with report_unwritable(self.path):
            outside_pods().run(replace_file, self.path / f"{key}.json", data)
        self.entries[key] = entry
        return key

    def erase(self, key: str) -> None:
        """Remove an entry, if it exists."""
        if self.entries.pop(key, None) is not None:
            outside_pods().run((self.path / f"{key}.json").unlink, missing_ok=True)

    @property
    def is_untouched(self) -> bool:
        """Whether a live run has nothing to undo, and does not keep an ended one waiting."""
        others = Ledger.read_all(self.path.parent)[1]
        return not (self.entries or self.may_have_written or self._clients() or others)

    def _clients(self) -> list[Path]:
        """Return the kubeconfigs of all runs of this run's process."""
        return [*self.path.parent.glob(f"{ATTACHED_CLIENT}{process_of(self.run)}-*")]

    def note_detached(self) -> None:
        """Record that the run was not killed, and that the rest only waits for other runs."""
        with contextlib.suppress(OSError):  # without the note, a cleanup only keeps more
            (self.path / _DETACHED).touch()

    @property
    def has_detached(self) -> bool:
        """Whether ``note_detached`` was called, in any process."""
        return (self.path / _DETACHED).exists()

    def end(self) -> None:
        """Release the lock, so that any cleanup may undo the entries."""
        lock, self._lock = self._lock, None
        if lock is not None:
            _unlock(lock)

    def remove(self, *, with_clients: bool) -> None:
        """Delete the directory; ``with_clients``, also another process's kubeconfigs."""
        shutil.rmtree(self.path, ignore_errors=True)
        if with_clients and process_of(self.run) != _process_id(os.getpid()):
            for file in self._clients():
                file.unlink(missing_ok=True)
            # Release 0.7.0 kept the credentials of its proxies in these.
            for directory in self.path.parent.glob("children-*"):
                shutil.rmtree(directory, ignore_errors=True)


@functools.cache
def _process_id(pid: int) -> str:
    """Return an ID that no process in another container has, and no forked one."""
    return os.urandom(4).hex()


@contextlib.asynccontextmanager
async def exclusive_turn(directory: Path, mode: int = LOCK_EX) -> AsyncGenerator[None]:
    """Keep other runs from beginning or cleaning up; blocks with ``LOCK_SH`` can overlap."""
    with report_unwritable(directory):
        os.makedirs(directory, mode=0o700, exist_ok=True)
        lock = os.open(directory, os.O_RDONLY)
    now = asyncio.get_running_loop().time
    deadline = now() + TURN_TIMEOUT_S
    try:
        while not _try_lock(lock, mode):
            if now() > deadline:
                raise PodwireError(
                    f"another attached run has locked {directory} for {TURN_TIMEOUT_S:.0f} s; "
                    "resume or stop it"
                )
            await asyncio.sleep(POLL_S)
        yield
    finally:
        _unlock(lock)


def _try_lock(descriptor: int, mode: int) -> bool:
    try:
        flock(descriptor, mode | LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _unlock(descriptor: int) -> None:
    flock(descriptor, LOCK_UN)  # a forked child may have a copy of the descriptor
    os.close(descriptor)
