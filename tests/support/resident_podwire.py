"""Runs short ``podwire`` commands one after the other in the same process.

Tests poll with these commands.  A new fork of the warm process spends most of its CPU time on
copying pages and filling caches; a resident one has done that already.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
from typing import TYPE_CHECKING, Final, NamedTuple

import msgpack

from podwire.cli.in_pod import names_pod

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from tests.support.warm_podwire import Running, WarmPodwire

# Instead of a subcommand, it makes a fork of the warm process a resident one.
_RESIDENT: Final = "--resident"
_MAX_MESSAGE: Final = 1 << 17
_EXIT_S: Final = 60.0


def can_share_process(words: Sequence[str], stdin: str | None) -> bool:
    """Return whether a command leaves no thread, child or buffered input in its process."""
    match words:
        case [subcommand, "--name", _, *arguments]:
            return can_share_process([subcommand, *arguments], stdin)
        case ["status" | "kubeconfig" | "calicoctl", *_]:
            return stdin is None
        case ["exec", target, "--", *_]:
            return not names_pod(target)  # for a pod, the process becomes kubectl
        case ["kubectl", "--builtin", *_]:
            return True
    return False


class _Process(NamedTuple):
    running: Running
    connection: socket.socket

    def stop(self) -> int:
        """Send no more commands, and return the exit code."""
        with self.connection:
            self.connection.shutdown(socket.SHUT_WR)
        return self.running.wait(_EXIT_S)


class ResidentPodwire:
    """One process for each concurrent command, in the namespaces of the process ``beside``."""

    def __init__(self, warm: WarmPodwire, beside: int = 0) -> None:
        self._warm = warm
        self._beside = beside
        self._idle: list[_Process] = []
        self._owner = os.getpid()

    def run(
        self, words: Sequence[str], env: Mapping[str, str], stdin: str | None, timeout_s: float
    ) -> tuple[int, str, str]:
        """Run ``podwire WORDS`` and return its exit code and output."""
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(tempfile.TemporaryFile()) for _ in range(3)]
            given, out, err = files
            os.pwrite(given.fileno(), (stdin or "").encode(), 0)
            request = msgpack.packb([list(words), dict(env), os.getcwd()])
            try:
                code = self._request(request, [file.fileno() for file in files], timeout_s)
            except TimeoutError:
                raise subprocess.TimeoutExpired(["podwire", *words], timeout_s) from None
            out.seek(0)
            err.seek(0)
            return code, out.read().decode(), err.read().decode()

    def close(self) -> None:
        """Stop the processes, unless the caller is a fork of the process that started them."""
        while self._idle and os.getpid() == self._owner:
            self._idle.pop().stop()

    def _request(self, request: bytes, streams: list[int], timeout_s: float) -> int:
        try:
            process = self._idle.pop()
        except IndexError:
            process = self._start()
        try:
            process.connection.settimeout(timeout_s)
            socket.send_fds(process.connection, [request], streams)
            response = process.connection.recv(_MAX_MESSAGE)
        except BaseException:
            process.running.kill()
            process.connection.close()
            raise
        if not response:  # the command has raised an exception, or exited
            return process.stop()
        self._idle.append(process)
        return int(response)

    def _start(self) -> _Process:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs, open(os.devnull, "wb") as nowhere:
            streams = theirs.fileno(), nowhere.fileno(), nowhere.fileno()
            return _Process(self._warm.start([_RESIDENT], {}, *streams, beside=self._beside), ours)


def run_commands(main: Callable[[], int]) -> int:
    """Run a fork's own command, or in a resident one, each that arrives on standard input."""
    if sys.argv[1:] != [_RESIDENT]:
        return main()
    with socket.socket(fileno=os.dup(0)) as connection:
        while True:
            request, streams, _, _ = socket.recv_fds(connection, _MAX_MESSAGE, 3)
            if not request:
                return 0
            words, env, folder = msgpack.unpackb(request)
            for target, number in enumerate(streams):
                os.dup2(number, target)
                os.close(number)
            os.environ.clear()
            os.environ.update(env)
            os.chdir(folder)
            sys.argv = ["podwire", *words]
            code = main()
            sys.stdout.flush()
            sys.stderr.flush()
            connection.send(b"%d" % code)
