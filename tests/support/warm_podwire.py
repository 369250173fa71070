"""Runs ``podwire`` in a fork of a process that has already imported it.

Imports take most of a short command's CPU time, and the tests run thousands of commands.  The forks
are separate processes with their own arguments, environment, directory and standard streams, so
they behave like a new process.  Startup itself is tested with new processes.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import select
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from typing import TYPE_CHECKING, Final

import msgpack

from podwire.emulator.host.linux import calls

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

# The exit code of a command that a signal killed before it could report one.
KILLED: Final = -signal.SIGKILL
_NEWTIME: Final = 0x80
_READ_SIZE: Final = 1 << 16
_MAX_REQUEST: Final = 1 << 20
# The longest wait for a request that was already connected for.
_REQUEST_S: Final = 60.0


class WarmPodwire:
    """The process with the imports; the first command starts it, and it exits with the tests.

    It runs ``module``, which passes the program of its forks to ``serve``.
    """

    def __init__(self, module: str = __name__) -> None:
        self._module = module
        self._lock = threading.Lock()
        self._requests: socket.socket | None = None
        self._process: subprocess.Popen[bytes] | None = None

    def start(
        self,
        words: Sequence[str],
        env: Mapping[str, str],
        stdin: int,
        stdout: int,
        stderr: int,
        *,
        beside: int = 0,
        import_path: Sequence[str] = (),
        cwd: str = "",
    ) -> Running:
        """Start ``podwire WORDS`` with these file descriptors as its standard streams.

        With ``beside``, it runs in the namespaces of the process with that ID.  It also finds the
        packages in the directories of ``import_path``.
        """
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        folder = cwd or os.getcwd()
        request = msgpack.packb([list(words), dict(env), folder, beside, list(import_path)])
        with theirs:
            socket.send_fds(self._server(), [b"."], [theirs.fileno()])
            socket.send_fds(ours, [request], [stdin, stdout, stderr])
        (pid,) = _received(ours)
        return Running(words, pid, ours)

    def run(
        self,
        words: Sequence[str],
        env: Mapping[str, str],
        stdin: str | None,
        timeout_s: float,
        *,
        beside: int = 0,
        import_path: Sequence[str] = (),
        cwd: str = "",
    ) -> tuple[int, str, str]:
        """Run ``podwire WORDS`` and return its exit code and output, as subprocess.run does."""
        streams = [os.pipe() for _ in range(3)]
        (their_in, our_in), (our_out, their_out), (our_err, their_err) = streams
        try:
            running = self.start(
                words,
                env,
                their_in,
                their_out,
                their_err,
                beside=beside,
                import_path=import_path,
                cwd=cwd,
            )
        finally:
            for number in (their_in, their_out, their_err):
                os.close(number)
        # The first command has waited for the imports, which do not count toward its limit.
        deadline = time.monotonic() + timeout_s
        output = None
        try:
            output = _communicate(our_in, our_out, our_err, (stdin or "").encode(), deadline)
        finally:
            if output is None:  # also if the test's own timeout has expired
                running.kill()
                running.wait(timeout_s)
        if output is None:
            raise subprocess.TimeoutExpired(["podwire", *words], timeout_s)
        out, err = output
        return running.wait(max(0.0, deadline - time.monotonic())), out.decode(), err.decode()

    def _server(self) -> socket.socket:
        with self._lock:
            if self._requests is None:
                self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
                with theirs:
                    # It exits when our side of the socket closes, at the latest when we exit.
                    self._process = subprocess.Popen(
                        [sys.executable, "-m", self._module, str(theirs.fileno())],
                        pass_fds=[theirs.fileno()],
                        stdin=subprocess.DEVNULL,
                    )
                atexit.register(_stop, self._process, self._requests, os.getpid())
            return self._requests


def _stop(server: subprocess.Popen[bytes], requests: socket.socket, owner: int) -> None:
    """Stop the server, unless the caller is a fork of the process that started it."""
    if os.getpid() == owner:
        requests.close()
        server.kill()
        server.wait()


class Running:
    """A command that was started; to be waited for, like a subprocess.Popen."""

    def __init__(self, words: Sequence[str], pid: int, connection: socket.socket) -> None:
        self.pid = pid
        self._words = words
        self._connection = connection
        # Its PID may soon be reused, since it is reaped automatically.
        try:
            self._process: int | None = calls.pidfd_open(pid)
        except ProcessLookupError:
            self._process = None
        self._code: int | None = None

    def send_signal(self, number: int) -> None:
        """Do nothing if it has exited."""
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                calls.pidfd_send_signal(self._process, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def is_running(self) -> bool:
        return self._code is None and not select.select([self._connection], [], [], 0)[0]

    def wait(self, timeout_s: float) -> int:
        """Return the exit code once the process has exited; until then it can have files open."""
        if self._code is None:
            if not select.select([self._connection], [], [], timeout_s)[0]:
                raise subprocess.TimeoutExpired(["podwire", *self._words], timeout_s)
            with self._connection:
                (self._code,) = _received(self._connection) or [KILLED]
            if self._process is not None:
                select.select([self._process], [], [])
                os.close(self._process)
                self._process = None
        return self._code


def _received(connection: socket.socket) -> list[int]:
    data = connection.recv(64)
    return list(msgpack.unpackb(data)) if data else []


def _communicate(
    our_in: int, our_out: int, our_err: int, stdin: bytes, deadline: float
) -> tuple[bytes, bytes] | None:
    """Write the input and read both outputs to EOF; return None on timeout."""
    output = {our_out: bytearray(), our_err: bytearray()}
    unwritten = memoryview(stdin)
    with selectors.DefaultSelector() as selector, contextlib.ExitStack() as opened:
        for number in (our_in, our_out, our_err):
            os.set_blocking(number, False)
            opened.callback(_close, selector, number)
            selector.register(
                number, selectors.EVENT_WRITE if number == our_in else selectors.EVENT_READ
            )
        while selector.get_map():
            if (left := deadline - time.monotonic()) <= 0:
                return None
            for key, _ in selector.select(left):
                if key.fd != our_in:
                    if data := os.read(key.fd, _READ_SIZE):
                        output[key.fd] += data
                        continue
                elif unwritten:
                    with contextlib.suppress(BrokenPipeError):
                        unwritten = unwritten[os.write(our_in, unwritten[:_READ_SIZE]) :]
                        continue
                _close(selector, key.fd)
    return bytes(output[our_out]), bytes(output[our_err])


def _close(selector: selectors.BaseSelector, number: int) -> None:
    if number in selector.get_map():
        selector.unregister(number)
        os.close(number)


def serve(requests: socket.socket, main: Callable[[], int]) -> None:
    """Run ``main`` in a fork for each connection that arrives."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the forks are reaped automatically
    while True:
        data, received, _, _ = socket.recv_fds(requests, 1, 1)
        if not data:
            return
        connection = socket.socket(fileno=received[0])
        if os.fork() == 0:
            requests.close()
            _run(connection, main)
        connection.close()


def _enter_namespaces(pid: int) -> None:
    """Continue in a child in the namespaces of a process, as nsenter does."""
    process = calls.pidfd_open(pid)
    calls.setns(process, calls.NEWNET | calls.NEWNS | calls.NEWUTS | calls.NEWPID | _NEWTIME)
    os.close(process)
    if child := os.fork():
        os.waitpid(child, 0)
        os._exit(0)  # the child has sent the exit code


def _run(connection: socket.socket, main: Callable[[], int]) -> None:
    """Run the command in this process, and exit."""
    code = 1
    try:
        # First, or the client would take the exit code of an early failure for a process ID.
        connection.send(msgpack.packb([os.getpid()]))
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        connection.settimeout(_REQUEST_S)
        request, streams, _, _ = socket.recv_fds(connection, _MAX_REQUEST, 3)
        words, env, folder, beside, import_path = msgpack.unpackb(request)
        for target, number in enumerate(streams):
            os.dup2(number, target)
            os.close(number)
        os.environ.clear()
        os.environ.update(env)
        sys.argv = ["podwire", *words]
        sys.path += import_path
        if beside:
            _enter_namespaces(beside)
        os.chdir(folder)
        try:
            code = main()
        except SystemExit as end:
            code = end.code if isinstance(end.code, int) else int(end.code is not None)
        sys.stdout.flush()
        sys.stderr.flush()
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        connection.send(msgpack.packb([code]))
        os._exit(code)


if __name__ == "__main__":
    import gc
    import importlib
    import pkgutil

    gc.disable()  # imports make no garbage
    import podwire
    from podwire.cli.main import main

    # All of it: `up` and the components that it starts import nearly everything.
    for module in pkgutil.walk_packages(podwire.__path__, f"{podwire.__name__}."):
        if not module.name.endswith(".__main__") and ".apps.browser." not in module.name:
            importlib.import_module(module.name)
    from podwire.agents.apiserver.definitions import shapes
    from podwire.cluster.components import preload
    from podwire.cluster.spec import cluster_file as spec
    from podwire.emulator.base.cpython import code_layout, immortal, profile_file
    from podwire.emulator.base.cpython.memory import use_large_pages
    from tests.support.resident_podwire import run_commands

    # What each cluster would compute again.
    shapes()
    preload.share_code(network := spec.load_spec("").network)
    code_layout.move_code_together(profile_file.ProfileFile(network.name).profile)
    immortal.make_all_immortal()
    gc.freeze()  # forks would copy what the collector looks at
    use_large_pages()
    gc.enable()
    serve(socket.socket(fileno=int(sys.argv[1])), lambda: run_commands(main))
