"""Runs ``podwire`` subcommands in forks of a process that has already imported them.

Imports dominate a cluster's startup, and ``WarmProcess`` pays for them once.  The server is in
``warm_server.py``.

A request is one byte on a Unix socket, with four descriptors: a file that describes the command, a
pipe for responses, and the command's stdout and stderr.  The responses are the command's pid and
then its exit code.  A command that starts a cluster becomes its supervisor: it responds with 0 when
the cluster is up, and its exit code follows when the cluster is completely gone.
"""

from __future__ import annotations

import atexit
import contextlib
import io
import os
import select
import signal
import socket
import subprocess
import tempfile
from typing import TYPE_CHECKING, Any, NamedTuple

import msgpack

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.installation import python_command

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


class Ended(NamedTuple):
    """The result of a command; ``exit_code`` is like the ``returncode`` of ``subprocess``."""

    exit_code: int
    out: bytes
    err: bytes


class Running:
    """A command that was started; call ``wait`` before ``has_ended``."""

    def __init__(self, answers: io.FileIO, out: Any, err: Any) -> None:
        self._answers, self._out, self._err = answers, out, err
        self._pid = 0
        # ``terminate`` was called, perhaps before the pid was known.
        self._is_unwanted = False
        # ``wait`` has read the result; any further response is the exit of the supervisor.
        self._is_done = False

    def _number(self) -> int:
        data = self._answers.readline()
        if not data:
            raise PodwireError("the process that starts clusters has ended")
        return int(data)

    def _has_response(self, within_s: float) -> bool:
        poll = select.poll()
        poll.register(self._answers, select.POLLIN)
        return bool(poll.poll(within_s * 1000))

    def terminate(self) -> None:
        """Send SIGTERM to the command, also while another thread is in ``wait``."""
        self._is_unwanted = True
        if self._is_done and (self._answers.closed or self._has_response(0)):
            return  # it has exited, and its pid may have been reused
        if self._pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._pid, signal.SIGTERM)

    def wait(self) -> Ended:
        """Wait until the command exits, or reports that its cluster is up."""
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
        """Wait for the supervisor of a cluster to exit; return whether it did.  Call once."""
        with self._answers:
            return self._has_response(within_s) and bool(self._answers.readline())

    def leave(self) -> None:
        """Detach the command, which keeps running."""
        self._answers.close()


class WarmProcess:
    """The server process that forks the commands; it exits with this process."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.owner = os.getpid()
        self._requests, theirs = socket.socketpair()
        with theirs:
            number = theirs.fileno()
            command = python_command(
                "-m",
                "podwire.testing.backends.warm_server",
                str(number),
                str(self.owner),
                runs_user_code=True,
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
        """Start ``podwire`` with these arguments; return None if the server has exited."""
        if self._process.poll() is not None:
            return None
        ours, theirs = os.pipe()
        answers = io.FileIO(ours)
        with io.FileIO(theirs, "w"), tempfile.TemporaryFile() as request:
            out, err = tempfile.TemporaryFile(), tempfile.TemporaryFile()  # noqa: SIM115
            msgpack.pack([list(argv), os.getcwd(), dict(environment)], request)
            request.seek(0)
            descriptors = [request.fileno(), theirs, out.fileno(), err.fileno()]
            socket.send_fds(self._requests, [b"\0"], descriptors)
        return Running(answers, out, err)
