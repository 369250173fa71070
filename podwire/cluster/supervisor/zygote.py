"""The zygote: a process that imports all code and forks a cluster's components on request.

A component thus starts in about 2 ms and shares nearly all memory with the others.  The zygote
must not have threads, event loops or open connections, so it is a simple blocking loop.  It and the
supervisor exchange messages over a pair of sockets (``channel.py``):

    supervisor → zygote   {"spawn": name, "log": path}     and "node" for an added node,
                                                           "changes" if nodes have joined or left,
                                                           "network" if a manifest selects it,
                                                           "gathers" to wait at the startup barrier
    zygote → supervisor   {"spawned": name, "pid"}         {"exited": name, "pid", "status"}
                          {"broken": error, "usage"}       if no cluster can start
    child → supervisor    {"ready": name, "pid", "info"}   {"failed": name, "pid", "error"}
                          {"advanced": name, "step"}       during a long start
                          {"runs": name, "program"}        a real control plane's ``ProgramStatus``

A fast child's "ready" may overtake the zygote's "spawned"; its "exited" never overtakes either.

Imports dominate startup, so they are split into ``preparations``: while etcd and the control plane
already run, the zygote imports what the next components need.

No process outlives the cluster: the zygote stops its children when the supervisor closes its
socket, and each child exits when its "lifeline" closes, a pipe that only the zygote holds open.
"""

from __future__ import annotations

import contextlib
import gc
import os
import signal
import socket
import sys
import time
import traceback
from typing import TYPE_CHECKING, Any, Final, NoReturn

from podwire.cluster.supervisor.channel import READ_BYTES, Reassembler, report
from podwire.cluster.supervisor.child_exits import ChildExits
from podwire.emulator.base.cpython.memory import clear_type_cache
from podwire.emulator.base.errors import PodwireError, UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    # Role, or NODES → what to do once before the first fork of it, if anything, in this order.
    Preparations = Mapping[str, Callable[[], object] | None]

# Longer error messages are truncated.
MAX_ERROR_CHARS: Final = 4000
# The wait status of a component that could not be forked.  For exit status 1 the supervisor tries
# again, which works once other processes have exited.
FORK_FAILED: Final = 1 << 8
# The exit status for an error that only the user can fix.
CANNOT_START: Final = 2
# Matches all components that are not named in ``Preparations``.
NODES: Final = ""
# The step of a real control plane after which the supervisor starts the nodes.
ACCEPTS_NODES: Final = "it accepts nodes"
# How long children get between SIGTERM and SIGKILL when the supervisor has gone away.
ORPHAN_GRACE_S: Final = 3.0


class Child:
    """A forked component's name, lifeline, log file and connection to the supervisor."""

    __slots__ = (
        "_channel",
        "changes",
        "component",
        "gathers",
        "lifeline",
        "log",
        "network",
        "node",
    )

    def __init__(
        self,
        component: str,
        channel: socket.socket,
        lifeline: int,
        log: str,
        node: Mapping[str, Any] | None = None,
        changes: Mapping[str, Any] | None = None,
        *,
        gathers: bool = False,
        network: str = "",
    ) -> None:
        """``lifeline`` is a file descriptor that becomes readable when the parent is gone.

        ``node`` describes a machine that was added after the zygote's start, ``changes`` the nodes
        that have joined and left since then (``membership.changes``).  For ``gathers`` see
        ``startup.py``.  ``network`` replaces the pod network of the zygote's plan.
        """
        self.network = network
        self.gathers = gathers
        self.node = node
        self.changes = changes
        self.component = component
        self._channel = channel
        self.lifeline = lifeline
        self.log = log

    def advanced(self, step: str) -> None:
        """Report a completed step of the start, as a clause; each new one prolongs the start."""
        self._send({"advanced": self.component, "step": step})

    def program_changed(self, program: Mapping[str, object]) -> None:
        """Report the new status of a program that this component runs."""
        self._send({"runs": self.component, "program": program})

    def ready(self, info: str) -> None:
        self._send({"ready": self.component, "pid": os.getpid(), "info": info})

    def failed(self, error: str) -> None:
        self._send({"failed": self.component, "pid": os.getpid(), "error": error[:MAX_ERROR_CHARS]})

    def _send(self, message: Mapping[str, Any]) -> None:
        report(self._channel, message)


def fork() -> int:
    """Fork this process as os.fork does; raises PodwireError if that is not possible."""
    try:
        return os.fork()
    except OSError as error:
        raise PodwireError(_cannot_fork(error)) from None


def start_zygote(
    run_child: Callable[[Child], int],
    close: Iterable[int] = (),
    preparations: Preparations | None = None,
) -> tuple[socket.socket, int]:
    """Fork the zygote; returns the supervisor's end of the channel and the zygote's pid.

    ``run_child`` runs in each forked component and returns its exit status; ``close`` are
    descriptors that only the supervisor may hold open, such as the directory's lock.  Each of the
    ``preparations`` begins when the component before it was forked, without waiting for its
    request.
    """
    ours, theirs = socket.socketpair()
    pid = fork()
    if pid:
        theirs.close()
        return ours, pid
    ours.close()
    for descriptor in close:
        os.close(descriptor)
    os.setpgrp()  # Ctrl-C in the terminal is for the supervisor alone
    status = 1
    try:
        status = _Zygote(theirs, run_child, preparations or {}).serve()
    finally:
        os._exit(status)


def hide_objects() -> None:
    """Exclude existing objects from garbage collection, which would write to shared pages.

    They are not collected before: imports leave half a megabyte of garbage, which costs nothing
    while it is untouched, and to find it would take 50 ms.
    """
    gc.freeze()
    clear_type_cache()


class _Zygote:
    def __init__(
        self,
        channel: socket.socket,
        run_child: Callable[[Child], int],
        preparations: Preparations,
    ) -> None:
        self._preparations = dict(preparations)
        self._steps = list(preparations)
        self._channel = channel
        self._run_child = run_child
        self._children: dict[int, str] = {}
        self._lifeline_read, self._lifeline_write = os.pipe()
        self._exits = ChildExits()

    def serve(self) -> int:
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        _name_process("podwire")
        self._prepare(0)
        requests = Reassembler()
        while True:
            is_readable = self._exits.wait(self._channel)
            self._reap()
            if is_readable:
                try:
                    data = self._channel.recv(READ_BYTES)
                except ConnectionResetError:
                    data = b""  # the supervisor closed it before it read the last message
                if not data:
                    self._end_children()
                    return 0
                for request in requests.feed(data):
                    self._spawn(request)

    def _send(self, message: Mapping[str, Any]) -> None:
        report(self._channel, message)

    def _prepare(self, last: int) -> None:
        """Run the remaining preparations up to this one; report a failure to the supervisor."""
        for step in self._steps[: last + 1]:
            prepare = self._preparations.pop(step, None)
            if prepare is None:
                continue
            # Imports create many objects and no garbage: collecting would be an eighth of their
            # time.
            gc.disable()
            gc.unfreeze()  # preparations look for functions among the collector's objects
            try:
                prepare()
            except Exception as error:
                is_ours = isinstance(error, PodwireError)
                if not is_ours:
                    os.write(2, traceback.format_exc().encode())
                text = str(error) if is_ours else f"{type(error).__name__}: {error}"
                usage = isinstance(error, UsageError)
                self._send({"broken": text[:MAX_ERROR_CHARS], "usage": usage})
            hide_objects()
            gc.enable()

    def _spawn(self, request: Mapping[str, Any]) -> None:
        component = request["spawn"]
        step = (
            self._steps.index(component if component in self._steps else NODES)
            if self._steps
            else -1
        )
        self._prepare(step)
        # Blocked until the child no longer ignores SIGTERM, or an early one would be lost.
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        try:
            pid = os.fork()
        except OSError as error:
            # Too many processes or too little memory: only this component fails.
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
            self._send({"spawned": component, "pid": 0})
            self._send({"failed": component, "pid": 0, "error": _cannot_fork(error)})
            self._send({"exited": component, "pid": 0, "status": FORK_FAILED})
            return
        if pid == 0:
            self._exits.close()
            os.close(self._lifeline_write)
            self._run_component(component, request)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        self._children[pid] = component
        self._send({"spawned": component, "pid": pid})
        if component in self._steps:
            self._prepare(step + 1)

    def _run_component(self, component: str, request: Mapping[str, Any]) -> NoReturn:
        log_path = request["log"]
        status = 1
        try:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.signal(signal.SIGHUP, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
            null = os.open(os.devnull, os.O_RDONLY)
            try:
                os.makedirs(os.path.dirname(log_path), mode=0o700, exist_ok=True)
                log = os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
            except OSError as error:
                Child(component, self._channel, -1, log_path).failed(
                    f"{log_path}: {error.strerror}"
                )
                os._exit(CANNOT_START)
            os.dup2(null, 0)
            os.dup2(log, 1)
            os.dup2(log, 2)
            os.close(null)
            os.close(log)
            _name_process(f"podwire {component}")
            child = Child(
                component,
                self._channel,
                self._lifeline_read,
                log_path,
                request.get("node"),
                request.get("changes"),
                gathers="gathers" in request,
                network=request.get("network", ""),
            )
            try:
                status = self._run_child(child)
            except Exception as error:
                os.write(2, traceback.format_exc().encode())
                child.failed(f"{type(error).__name__}: {error}")
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            # Skip the exit handlers and buffers inherited from the parent.
            os._exit(status)

    def _reap(self) -> None:
        for pid, status in self._exits.reap():
            component = self._children.pop(pid)
            self._send({"exited": component, "pid": pid, "status": status})

    def _end_children(self) -> None:
        for pid in self._children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        deadline = time.monotonic() + ORPHAN_GRACE_S
        while self._children and (left_s := deadline - time.monotonic()) > 0:
            self._exits.wait(timeout_s=left_s)
            self._reap()
        for pid in self._children:
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


def _cannot_fork(error: OSError) -> str:
    return (
        f"cannot fork: {error.strerror}; is memory low, or is the number of processes limited "
        "(ulimit -u, or pids.max of a container)?"
    )


def _name_process(name: str) -> None:
    """Show ``name`` in ps and top (15 characters, Linux only)."""
    with contextlib.suppress(OSError), open("/proc/self/comm", "w") as file:
        file.write(name[:15])
