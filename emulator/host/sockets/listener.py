"""Sockets that listen before their servers run, so that clients wait instead of retrying."""

from __future__ import annotations

import contextlib
import os
import socket
import stat
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, flock
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck

if TYPE_CHECKING:
    from collections.abc import Iterator

# Connections that are not accepted yet: when a large cluster starts each node makes some, all at
# once.  Linux itself stops at net.core.somaxconn, 4096.
BACKLOG: Final = 1024
# A unix socket rejects connections beyond it immediately, whereas TCP clients retry.
UNIX_BACKLOG: Final = 4096


def listen_tcp(
    host: str, port: int, *, guard: PeerUidCheck | None = None, what: str = "a server"
) -> socket.socket:
    """Bind and listen, for a server that starts later; raises OSError for an address in use.

    Without ``guard`` a new one lets only this process's user and root in; for ``what`` see it.
    """
    listener = (guard or PeerUidCheck()).listen(host, port, what)
    try:
        listener.listen(BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


class UnixListener:
    """A listening unix socket and its file."""

    def __init__(self, path: str, mode: int) -> None:
        """Listen at ``path``; a socket left by a process that has exited is replaced.

        Raises UsageError if a running process listens there, another kind of file is there, or the
        path is too long.
        """
        if len(os.fsencode(path)) > MAX_UNIX_PATH:
            raise UsageError(
                f"{path}: too long for a Unix socket path (at most {MAX_UNIX_PATH} bytes)"
            )
        self._path = path
        with _locked(os.path.dirname(path) or "."):
            if _is_in_use(path):
                raise UsageError(
                    f"{path}: another process is listening on this socket; is this component "
                    "already running?"
                )
            with contextlib.suppress(FileNotFoundError):
                if not stat.S_ISSOCK(os.lstat(path).st_mode):
                    raise UsageError(f"{path}: exists and is not a socket; choose another path")
            self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            try:
                self.socket.setblocking(False)
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(path)
                self.socket.bind(path)
                os.chmod(path, mode)
                self._file = os.stat(path)
                self.socket.listen(UNIX_BACKLOG)
            except OSError:
                self.socket.close()
                raise

    def unlink(self) -> None:
        """Remove the file, unless another process has replaced it.

        Call it before closing the socket: until then no other file can get the same inode number.
        """
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(self._path), self._file):
                os.unlink(self._path)


@contextlib.contextmanager
def _locked(folder: str) -> Iterator[None]:
    """Lock the directory: two listeners that start together would not see each other."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        with contextlib.suppress(OSError):  # NFS cannot lock folders
            flock(descriptor, LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _is_in_use(path: str) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(path)
        except BlockingIOError:
            return True  # and has not accepted others yet
        except OSError:
            return False
        return True
