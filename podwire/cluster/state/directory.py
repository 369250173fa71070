"""A cluster's directory: creating, locking and removing it.

The lock file ``.NAME.lock`` beside the directory is held while processes of the cluster run:
exclusively by ``podwire up``, shared by components that are started one by one.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.names import CONTROL_SUFFIX, ROLES, RUN
from podwire.cluster.state.contents import (
    CUTS,
    DISPOSABLE,
    FOLDERS,
    PKI,
    PROCESSES,
    SWITCHES,
    foreign_entry,
    own_entries,
    reject_mounts,
    remove_contents,
)
from podwire.cluster.state.home import cluster_directory, home
from podwire.cluster.state.sockets import (
    create_socket_directory,
    remove_socket_directory,
    socket_directory,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, LOCK_SH, flock
from podwire.emulator.host.watched_process import has_identity, identity

if TYPE_CHECKING:
    import socket
    from collections.abc import Iterable, Iterator
    from pathlib import Path

__all__ = ["CUTS", "DISPOSABLE", "PKI", "PROCESSES", "ClusterDirectory"]

# Processes of a killed supervisor get 3 s to end by themselves.
PROCESSES_END_S: Final = 4.5
LOCK_TRIES: Final = 5
LOCK_PAUSE_S: Final = 0.02


def _locked(lock: int, mode: int, tries: int = LOCK_TRIES) -> bool:
    """Take a lock; returns False if another process holds it.

    Tries again, since ``is_running`` of other processes takes the lock for a moment.
    """
    for left in reversed(range(tries)):
        try:
            flock(lock, mode | LOCK_NB)
        except BlockingIOError:
            if left:
                time.sleep(LOCK_PAUSE_S)
        else:
            return True
    return False


@contextlib.contextmanager
def report_unwritable(directory: Path) -> Iterator[None]:
    """Turn an OSError of the block into a UsageError that names the directory."""
    try:
        yield
    except OSError as error:
        raise UsageError(f"{directory}: cannot be written ({error.strerror})") from None


class ClusterDirectory:
    """The directory of one cluster."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.path = cluster_directory(name)
        self._lock: int | None = None
        self._claim: socket.socket | None = None
        # The directory that ``run`` links to: it must be removed even if the link no longer exists.
        self._sockets: Path | None = None

    def acquire(self, names: Iterable[str] = ROLES) -> None:
        """Lock the directory for a whole cluster and remove the files of an earlier one.

        ``names`` are the cluster's processes.  Raises UsageError as ``lock`` does.
        """
        self.lock()
        self.make(names)

    def lock(self) -> None:
        """Lock the directory for a whole cluster; then use ``make`` or ``reopen``.

        Raises UsageError if the cluster runs already or the directory cannot be written or has
        other files.
        """
        self._reject_other_files()
        stop = f"stop it with 'podwire stop --name {self.name}'"
        if os.path.isdir(self.path / SWITCHES):
            stop = "stop its components in their terminals or containers,"
        self._take_lock(
            LOCK_EX,
            f"cluster {self.name!r} is already running; {stop} or start another with --name",
        )
        self.name_holder()
        self._await_processes()

    def name_holder(self) -> None:
        """Write into the lock's file that this process has it; called again after a fork."""
        assert self._lock is not None
        with contextlib.suppress(OSError):  # a full disk: only ``holder`` needs it
            os.ftruncate(self._lock, 0)
            os.pwrite(self._lock, identity(os.getpid()).encode(), 0)

    def holder(self) -> int | None:
        """The pid of the ``podwire up`` whose cluster is running, if it can be seen from here."""
        with contextlib.suppress(OSError, ValueError):
            found = self._lock_path.read_text()
            pid = int(found.partition(" ")[0])
            if has_identity(pid, found):
                return pid
        return None

    def _await_processes(self) -> None:
        """Wait for the processes of a killed supervisor; raises UsageError if they do not end."""
        try:
            lock = os.open(self.path / PROCESSES, os.O_RDWR)
        except OSError:
            return
        try:
            if not _locked(lock, LOCK_EX, int(PROCESSES_END_S / LOCK_PAUSE_S)):
                raise UsageError(
                    f"cluster {self.name!r} has lost its supervisor, and its other processes have "
                    f"not exited; find them with 'fuser {self.path / PROCESSES}' and kill them"
                )
        finally:
            os.close(lock)

    def lock_for_processes(self) -> int:
        """A descriptor that shows, while any process holds it, that the cluster is still alive."""
        lock = os.open(self.path / PROCESSES, os.O_RDWR | os.O_CREAT, 0o600)
        flock(lock, LOCK_SH)
        return lock

    def make(self, names: Iterable[str] = ROLES) -> None:
        """Recreate the locked directory, without the files of an earlier cluster."""
        with report_unwritable(self.path):
            if os.path.lexists(self.path):
                self._remove_sockets()
                remove_contents(self.path, keep_directory=self.path.exists())
            self._make_folders(names)

    def reopen(self, names: Iterable[str]) -> None:
        """Prepare the locked directory for a cluster that resumes from its files.

        The faults that were stored in it end.
        """
        with report_unwritable(self.path):
            self._remove_run()
            (self.path / CUTS).unlink(missing_ok=True)
            self.keep()
            self._make_folders(names)

    def keep(self) -> None:
        """Protect a cluster that started as disposable from the removal of tests' leftovers."""
        with contextlib.suppress(OSError):
            (self.path / DISPOSABLE).unlink()

    def move_to(self, name: str) -> None:
        """Give the stored cluster in the locked directory an unused name; raises UsageError."""
        target = ClusterDirectory(name)
        target._take_lock(LOCK_EX, f"a cluster called {name!r} has just started")
        try:
            with report_unwritable(self.path):
                self._remove_run()
                self.path.rename(target.path)
        finally:
            with contextlib.suppress(OSError):
                target._lock_path.unlink()
            for descriptor in target.descriptors():
                os.close(descriptor)

    def _remove_run(self) -> None:
        """Remove the sockets that killed processes left."""
        self._remove_sockets()
        run = self.path / RUN
        if run.is_symlink():
            run.unlink()
        elif run.exists():
            shutil.rmtree(run)

    def join(self, names: Iterable[str] = ROLES) -> None:
        """Lock the directory for a single component; others of the cluster can do the same.

        ``names`` are the processes known so far.  Raises UsageError if ``podwire up`` has the
        directory, or it has other files.
        """
        self._reject_other_files()
        self._take_lock(
            LOCK_SH,
            f"cluster {self.name!r} is already running (started by 'podwire up'); give this one "
            "another name with --cluster",
        )
        with report_unwritable(self.path):
            self._make_folders(names)
            # A killed supervisor may have left its socket.  None can run while we hold the lock.
            self.supervisor_socket.unlink(missing_ok=True)

    def _reject_other_files(self) -> None:
        """Raise UsageError if the directory is not a cluster's, which may be removed.

        With ``PODWIRE_HOME=.``, it may be a project's directory that has the cluster's name.
        """
        if os.path.exists(self.path) and not os.path.isdir(self.path):
            raise UsageError(
                f"{self.path}: is not a directory; choose another name for the cluster, or set "
                "PODWIRE_HOME elsewhere"
            )
        # The lock file exists only if an earlier check has passed.
        if not os.path.lexists(self._lock_path) and (name := foreign_entry(self.path)):
            raise UsageError(
                f"{self.path}: contains files that do not belong to a cluster, such as {name!r}; "
                "choose another name for the cluster, or set PODWIRE_HOME elsewhere"
            )

    def _make_folders(self, names: Iterable[str]) -> None:
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        with contextlib.suppress(PermissionError):  # a volume that containers share
            os.chmod(self.path, 0o700)
        for part in FOLDERS:
            (self.path / part).mkdir(mode=0o700, parents=True, exist_ok=True)
        create_socket_directory(self.path / RUN, names)
        self._sockets = self.sockets

    @property
    def sockets(self) -> Path:
        """The directory of the control sockets; raises UsageError if another user has it now."""
        return socket_directory(self.path / RUN)

    @property
    def supervisor_socket(self) -> Path:
        """The supervisor's control socket; only clusters of ``podwire up`` have one."""
        return self.sockets / f"supervisor{CONTROL_SUFFIX}"

    def _take_lock(self, mode: int, conflict: str) -> None:
        """Lock the cluster's name; raises UsageError with the text ``conflict`` if it is locked."""
        while self._lock is None:
            try:
                home().mkdir(mode=0o700, parents=True, exist_ok=True)
                lock = os.open(self._lock_path, os.O_RDWR | os.O_CREAT, 0o600)
            except OSError as error:
                raise UsageError(
                    f"{home()}: cannot be written ({error.strerror}); set PODWIRE_HOME elsewhere"
                ) from None
            if not _locked(lock, mode):
                os.close(lock)
                raise UsageError(conflict)
            self._lock = lock
            # The last holder may have removed the file after we opened it and before we locked it.
            if not self._holds_name():
                os.close(lock)
                self._lock = None

    @property
    def _lock_path(self) -> Path:
        return home() / f".{self.name}.lock"

    def descriptors(self) -> tuple[int, ...]:
        """The lock and the claim of the loopback range; forked children must close them."""
        held = [] if self._lock is None else [self._lock]
        if self._claim is not None:
            held.append(self._claim.fileno())
        return tuple(held)

    def is_running(self) -> bool:
        """True while any process of the cluster holds the lock."""
        return self._is_locked(LOCK_EX, tries=1)

    def is_held_by_up(self) -> bool:
        """True while ``podwire up`` holds the lock, also before it has started any process."""
        return self._is_locked(LOCK_SH, tries=LOCK_TRIES)

    def _is_locked(self, mode: int, tries: int) -> bool:
        """True if another process has a lock that conflicts with ``mode``."""
        try:
            lock = os.open(self._lock_path, os.O_RDWR)
        except FileNotFoundError, NotADirectoryError:
            return False
        except OSError as error:
            raise UsageError(
                f"{self._lock_path}: {error.strerror}; is this another user's PODWIRE_HOME?"
            ) from None
        try:
            return not _locked(lock, mode, tries)
        finally:
            os.close(lock)

    def exists(self) -> bool:
        """False if the lock file, credentials or sockets were removed while the cluster runs.

        Subcommands cannot find the cluster then, and no component can restart.
        """
        assert self._sockets is not None, "acquire() or join() first"
        return self._holds_name() and _exists(self.path / PKI) and _exists(self._sockets)

    def has_files(self) -> bool:
        """False if the cluster's files were removed while it ran."""
        return self._holds_name() and _exists(self.path / PKI)

    def _holds_name(self) -> bool:
        """False if the lock file was removed: another cluster may have taken the name since."""
        if self._lock is None:
            return False
        try:
            return os.path.samestat(os.fstat(self._lock), self._lock_path.stat())
        except FileNotFoundError, NotADirectoryError:
            return False
        except OSError:
            return True  # another error of the file system does not mean that it was removed

    @property
    def kept_logs(self) -> Path:
        """The directory for the logs of a failed cluster; it may not exist."""
        return home() / f".{self.name}.logs"

    def keep_logs(self, last: str) -> Path | None:
        """Move the logs to ``kept_logs``, which ``remove`` does not delete; returns that directory.

        Returns None if the logs were removed before; the directory then has a log with only the
        line ``last``.
        """
        if not self._holds_name():
            return None
        self.remove_kept_logs()
        try:
            return (self.path / "logs").rename(self.kept_logs)
        except OSError:
            with contextlib.suppress(OSError):
                self.kept_logs.mkdir(mode=0o700)
                (self.kept_logs / "supervisor.log").write_text(f"{last}\n")
            return None

    def remove_kept_logs(self) -> None:
        """Remove the logs that ``keep_logs`` saved."""
        shutil.rmtree(self.kept_logs, ignore_errors=True)

    def remove(self) -> None:
        """Remove all files of the cluster, but none of the user's, and release the lock."""
        if self._lock is not None:
            self._remove_sockets()
        if self._holds_name():
            with contextlib.suppress(OSError, UsageError):
                remove_contents(self.path)
            # If the directory remains, so does the lock file; see ``_reject_other_files``.
            if not os.path.lexists(self.path):
                with contextlib.suppress(OSError):
                    self._lock_path.unlink()
        if self._claim is not None:
            self._claim.close()
            self._claim = None
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def leave(self) -> None:
        """Release the lock and the loopback range; the directory stays until ``podwire down``.

        The last component removes the directory that ``run`` links to, which is outside the
        directory.
        """
        if self._claim is not None:
            self._claim.close()
            self._claim = None
        if self._lock is None:
            return
        if _locked(self._lock, LOCK_EX, tries=1):
            self._remove_sockets()
            run = self.path / RUN
            if self._holds_name() and run.is_symlink():
                run.unlink()
        os.close(self._lock)
        self._lock = None

    def remove_leftovers(self) -> None:
        """Remove the files of a dead cluster, unless one of this name has started since.

        Raises UsageError if the directory has other files or cannot be removed.
        """
        self._reject_other_files()
        if not (os.path.lexists(self.path) or self._lock_path.exists()):
            return
        try:
            self._take_lock(LOCK_EX, "")
        except UsageError as error:
            if str(error):
                raise
            return
        self._await_processes()
        self.remove()
        if own_entries(self.path) and not self.is_running():
            reject_mounts(self.path / "nodes")
            raise UsageError(
                f"{self.path}: some files cannot be removed; check their owner and permissions"
            )

    def _remove_sockets(self) -> None:
        """Remove the directory that ``run`` links to now, and the one it linked to at the start."""
        assert self._lock is not None
        folders = [] if self._sockets is None else [self._sockets]
        if self._holds_name():
            with contextlib.suppress(UsageError):
                folders.append(self.sockets)
        for folder in folders:
            remove_socket_directory(folder, os.fstat(self._lock).st_uid)

    def claim_range(self, last: int | None = None) -> int:
        """Claim a free 127.X.0.0/16 for the cluster; raises UsageError if there is none.

        ``last`` is the one it had before, which it gets if possible.
        """
        from podwire.cluster.state import loopback_ranges

        reserved = loopback_ranges.reserved_ranges(self.name)
        loopback_range, self._claim = loopback_ranges.claim_free_range(self.name, last, reserved)
        return loopback_range

    def claim_shared_range(self, loopback_range: int) -> None:
        """Claim the range that the cluster has on its other machines; raises UsageError."""
        from podwire.cluster.state import loopback_ranges

        self._claim = loopback_ranges.claim_given_range(self.name, loopback_range)

    def share_range(self, loopback_range: int) -> None:
        """Share a loopback range with the other components; raises UsageError if it is taken."""
        from podwire.cluster.state import loopback_ranges

        self._claim = loopback_ranges.share_range(loopback_range, self.path)


def _exists(path: Path) -> bool:
    """False only if the file certainly does not exist; other errors count as existing."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    except OSError:
        pass
    return True
