"""The node's client for its runner."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.installation import IMPORT_ROOT, python_command
from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.root_ids import outer_namespace
from podwire.emulator.host.linux.runner import MAX_DESCRIPTORS, MAX_MESSAGE

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    # Fields, and the descriptors that came with them.
    Response = tuple[dict[str, Any], list[int]]

# The runner has no site-packages, which it does not need, so it is given Podwire's path.
PROGRAM: Final = (
    "import sys; sys.path.append(sys.argv[1]); "
    "from podwire.emulator.host.linux.runner import main; main(int(sys.argv[2]))"
)

# Where to look for programs, and whose runner it is.  The rest may have passwords, which no other
# process needs there.
ENVIRONMENT: Final = ("PATH", "PODWIRE_HOME")
# Requests that wait here while the runner is busy, plus about 200 that its socket holds.  Each
# may have three descriptors, of which a process has 1024 or more.
MAX_UNSENT: Final = 256


class RunnerError(PodwireError):
    """The runner, or Linux, rejected a request; ``errno`` is 0 if the runner has ended."""

    def __init__(self, errno: int, text: str) -> None:
        super().__init__(text)
        self.errno = errno


def _spawn(descriptor: int) -> subprocess.Popen[bytes]:
    cache = ("-X", f"pycache_prefix={sys.pycache_prefix}") if sys.pycache_prefix else ()
    copy = _copy_of_interpreter()
    # Its libraries may be named relative to its location.
    libraries = {} if copy is None else {"LD_LIBRARY_PATH": f"{sys.base_prefix}/lib"}
    try:
        return subprocess.Popen(
            python_command("-I", "-S", *cache, "-c", PROGRAM, IMPORT_ROOT, str(descriptor)),
            executable=sys.executable if copy is None else f"/proc/self/fd/{copy}",
            pass_fds=(descriptor,) if copy is None else (descriptor, copy),
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            env={name: os.environ[name] for name in ENVIRONMENT if name in os.environ} | libraries,
        )
    finally:
        if copy is not None:
            os.close(copy)


def _copy_of_interpreter() -> int | None:
    """Return a descriptor of a sealed copy of Python; None if the user cannot modify Python.

    A program of an image can execute /proc/self/exe, which is the runner's, and then open it as a
    file.  If the user owns it, as in many virtual environments, it could be changed for the host.
    """
    info = os.stat(sys.executable)
    if info.st_uid != os.getuid() and not os.access(sys.executable, os.W_OK):
        return None
    copy = calls.memfd_create("python")
    with open(sys.executable, "rb") as source:
        while os.sendfile(copy, source.fileno(), None, info.st_size):
            pass
    fcntl.fcntl(copy, calls.F_ADD_SEALS, calls.ALL_SEALS)
    return copy


class NoNamespacesError(RunnerError):
    """The host does not let the user create namespaces."""


class RunnerClient:
    """Starts a runner and asks it; see ``runner.py`` for the operations.

    Once ``start`` has returned, ``user_namespace`` is a descriptor of its user namespace, and
    ``first_user`` the first subordinate user in there, 0 without any.
    """

    def __init__(
        self,
        on_ended: Callable[[], None],
        on_exit: Callable[[int, int], None] = lambda pid, code: None,
    ) -> None:
        """``on_ended`` is called when the runner has ended, and with it all its sandboxes.

        ``on_exit`` gets the pid and exit code of each program that ``run`` and ``exec`` started;
        for a short one that may be before ``call`` returns.
        """
        self._on_exit = on_exit
        self._on_ended = on_ended
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[int, asyncio.Future[Response]] = {}
        self._unsent: deque[tuple[bytes, list[int]]] = deque()
        # Programs that had started after their request was cancelled.
        self._unwanted: set[int] = set()
        self._last = 0
        self._socket: socket.socket | None = None
        self._reaped = asyncio.Event()
        self.user_namespace = -1
        self.first_user = 0

    async def start(self) -> None:
        """Start it; raises NoNamespacesError."""
        near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        near.setblocking(False)
        with far:
            process = _spawn(far.fileno())
        self._socket = near
        self._reap_later(process)
        started = self._waiting[0] = self._loop.create_future()
        self._loop.add_reader(near, self._read)
        try:
            hello, (self.user_namespace,) = await started
            self.first_user = hello["first_user"]
            if self.first_user and os.getuid() == 0:
                self.user_namespace = outer_namespace(self.user_namespace)
        except RunnerError as error:
            raise NoNamespacesError(error.errno, str(error)) from None

    def _reap_later(self, process: subprocess.Popen[bytes]) -> None:
        ended = calls.pidfd_open(process.pid)

        def reap() -> None:
            self._loop.remove_reader(ended)
            os.close(ended)
            process.wait()
            self._reaped.set()

        self._loop.add_reader(ended, reap)

    def close(self) -> None:
        """End it, and with it all it has made."""
        if self._socket is None:
            return
        self._loop.remove_reader(self._socket)
        self._loop.remove_writer(self._socket)
        self._socket.close()
        self._socket = None
        while self._unsent:
            _close_all(self._unsent.popleft()[1])
        if self.user_namespace >= 0:
            os.close(self.user_namespace)
        for future in self._waiting.values():
            if not future.done():
                future.set_exception(RunnerError(0, "the runner of real programs has exited"))
        self._waiting.clear()
        self._on_ended()

    async def wait_closed(self) -> None:
        """Wait until its process is gone, and with it every program in its sandboxes."""
        await self._reaped.wait()

    async def call(self, operation: str, streams: Sequence[int] = (), **fields: Any) -> Response:
        """The answer to a request, and the descriptors that came with it.

        ``streams`` are given to a program; they stay open here.  If this is cancelled, a program
        that it starts is killed.
        """
        number = self.notify(operation, streams, **fields)
        response: asyncio.Future[Response] = self._loop.create_future()
        self._waiting[number] = response
        try:
            return await response
        except asyncio.CancelledError:
            if not response.cancelled() and response.exception() is None:  # both immediately
                self._discard_response(*response.result())
            raise

    def notify(self, operation: str, streams: Sequence[int] = (), **fields: Any) -> int:
        """Send a request without waiting for its response, and return its ID.

        While the runner's socket is full, up to ``MAX_UNSENT`` requests are queued.
        """
        if self._socket is None:
            raise RunnerError(0, "the runner of real programs has exited")
        self._last += 1
        request = json.dumps({"id": self._last, "op": operation, **fields}).encode()
        if not self._unsent and self._send(request, streams):
            return self._last
        if len(self._unsent) >= MAX_UNSENT:
            text = (
                f"the runner of real programs is not responding: {MAX_UNSENT} requests are pending"
            )
            raise RunnerError(errno.EAGAIN, text)
        if not self._unsent:
            self._loop.add_writer(self._socket, self._send_more)
        self._unsent.append((request, [os.dup(each) for each in streams]))
        return self._last

    def _send(self, request: bytes, streams: Sequence[int]) -> bool:
        """Send a request; False if the runner must read others first."""
        assert self._socket is not None
        try:
            socket.send_fds(self._socket, [request], streams)
        except BlockingIOError:
            return False
        except BrokenPipeError, ConnectionResetError:
            pass  # it has exited, which _read is about to see
        except OSError as error:
            if error.errno != errno.EMSGSIZE:
                raise
            raise RunnerError(errno.E2BIG, "argument list too long") from None
        return True

    def _send_more(self) -> None:
        assert self._socket is not None
        while self._unsent:
            request, streams = self._unsent[0]
            if not self._send(request, streams):
                return
            self._unsent.popleft()
            _close_all(streams)
        self._loop.remove_writer(self._socket)

    def _discard_response(self, message: dict[str, Any], descriptors: Sequence[int]) -> None:
        """Release the resources of a response whose request was cancelled."""
        _close_all(descriptors)
        if "pid" in message:
            self._unwanted.add(message["pid"])
            self.notify("kill", pid=message["pid"], signal=signal.SIGKILL)

    def _read(self) -> None:
        assert self._socket is not None
        try:
            data, descriptors, _, _ = socket.recv_fds(self._socket, MAX_MESSAGE, MAX_DESCRIPTORS)
        except BlockingIOError:
            return
        except ConnectionResetError:
            data, descriptors = b"", []
        if not data:
            self.close()
            return
        message = json.loads(data)
        if "exit" in message:
            if message["exit"] in self._unwanted:
                self._unwanted.remove(message["exit"])
            else:
                self._on_exit(message["exit"], message["code"])
            return
        future = self._waiting.pop(message.pop("id", 0), None)
        if future is None or future.done():  # the request was cancelled
            self._discard_response(message, descriptors)
        elif "error" in message:
            future.set_exception(RunnerError(message["errno"], message["error"]))
        else:
            future.set_result((message, descriptors))


def _close_all(descriptors: Sequence[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
