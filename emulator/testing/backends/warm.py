"""Runs ``podwire`` subcommands in forks of a process that has already imported them.

Imports dominate a cluster's startup, and ``WarmProcess`` pays for them once.  The server is in
``warm_server.py``.

A request is one message over a pair of SOCK_SEQPACKET sockets, with descriptors for a response
socket and for the command's stdout and stderr.  The responses are the command's pid and then its
exit code.  A command that starts a cluster becomes its supervisor: it responds with 0 when the
cluster is up, and its exit code follows when the cluster is completely gone.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgpack

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# Larger environments than this go to a separate process; Linux also has a limit.
MAX_REQUEST_BYTES: Final = 128 * 1024


class Ended(NamedTuple):
    """What came of a command; the exit code is that of ``subprocess``."""

    exit_code: int
    out: bytes
    err: bytes


class Running:
    """A command that was started; ``wait`` comes first."""

    def __init__(self, answers: socket.socket, out: Any, err: Any) -> None:
        self._answers, self._out, self._err = answers, out, err
        self._pid = 0
        self._is_unwanted = False
        # The next response reports its exit.
        self._is_done = False

    def _number(self) -> int:
        data = self._answers.recv(64)
        if not data:
            raise PodwireError("the process that starts clusters has ended")
        return int(data)

    def terminate(self) -> None:
        """Have it end early, also while another thread waits."""
        self._is_unwanted = True
        if self._is_done and (
            self._answers.fileno() < 0 or select.select([self._answers], [], [], 0)[0]
        ):
            return  # its number may be another's
        if self._pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._pid, signal.SIGTERM)

    def wait(self) -> Ended:
        """Wait until it exits, or has done its work."""
        with self._out, self._err:
            self._pid = self._number()
            if self._is_unwanted:
                self.terminate()
            code = self._number()
            self._is_done = True
            if code:
                self.leave()
            self._out.seek(0)
            self._err.seek(0)
            return Ended(code, self._out.read(), self._err.read())

    def has_ended(self, within_s: float) -> bool:
        """Wait for a command that did its work to exit; return whether it did.  Call once."""
        with self._answers:
            self._answers.settimeout(within_s)
            try:
                return bool(self._answers.recv(64))
            except OSError:
                return False

    def leave(self) -> None:
        """Detach the command, which keeps running."""
        self._answers.close()


class WarmProcess:
    """The process; it exits with this one."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.owner = os.getpid()
        self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._requests.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * MAX_REQUEST_BYTES)
        self._lock = threading.Lock()
        with theirs:
            number = theirs.fileno()
            command = (
                sys.executable,
                "-m",
                "podwire.emulator.testing.backends.warm_server",
                str(number),
                str(self.owner),
            )
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, pass_fds=[number], env=dict(environment)
            )
        atexit.register(self._close)

    def _close(self) -> None:
        if self.owner == os.getpid():
            self._requests.close()
            self._process.wait()

    def start(self, argv: Sequence[str], environment: Mapping[str, str]) -> Running | None:
        """Start ``podwire`` with these words; None if this process cannot."""
        request = msgpack.packb([list(argv), os.getcwd(), dict(environment)])
        if len(request) > MAX_REQUEST_BYTES or self._process.poll() is not None:
            return None
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        out, err = tempfile.TemporaryFile(), tempfile.TemporaryFile()  # noqa: SIM115
        with theirs, self._lock:
            descriptors = [theirs.fileno(), out.fileno(), err.fileno()]
            socket.send_fds(self._requests, [request], descriptors)
        return Running(ours, out, err)
