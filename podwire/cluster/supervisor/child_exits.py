"""Lets a process without an event loop wait for a request or for the exit of a child."""

from __future__ import annotations

import os
import select
import signal
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import socket
    from collections.abc import Iterator


class ChildExits:
    """Handles SIGCHLD, which it turns into a readable pipe."""

    def __init__(self) -> None:
        self._read, self._write = os.pipe()
        os.set_blocking(self._write, False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(self._write, warn_on_full_buffer=False)

    def wait(self, *sockets: socket.socket, timeout_s: float | None = None) -> bool:
        """Wait for a signal or a readable socket; return whether a socket is readable."""
        descriptors = [each.fileno() for each in sockets]
        readable, _, _ = select.select([self._read, *descriptors], [], [], timeout_s)
        if self._read in readable:
            os.read(self._read, select.PIPE_BUF)
        return any(each in readable for each in descriptors)

    def reap(self) -> Iterator[tuple[int, int]]:
        """Yield the pid and the wait status of each child that has exited."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            yield pid, status

    def close(self) -> None:
        """Restore the signal's default action, as a forked child must."""
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.close(self._read)
        os.close(self._write)
