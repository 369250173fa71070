"""Lets a component in a terminal or container crash, hang, lose power or slow down, and recover.

No supervisor could signal or restart the process, and if it exited, its terminal or container would
be lost.  So it blocks its event loop and serves only its switch (``cluster/state/switches.py``).
A crash also closes its sockets.  To restart, the process executes its command line again.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import select
import signal
import socket
import stat
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self

from podwire.cli.components.recorder import Recorder
from podwire.cluster.state.start_records import RecordFiles
from podwire.cluster.state.switches import mark_stopped, short_address
from podwire.cluster.supervisor.slowness import run_s
from podwire.emulator.base.commands import DEFAULT_CLUSTER, suggesting_for
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.installation import podwire_command

if TYPE_CHECKING:
    import logging
    from collections.abc import Mapping, Sequence

    from podwire.cluster.state.directory import ClusterDirectory
    from podwire.cluster.state.start_records import Phase
    from podwire.emulator.host.control.supervisor_messages import Edit
    from podwire.emulator.net.faults import ProcessFault

MAX_REQUEST_BYTES: Final = 1024
# A client sends its request as it connects, and reads the response immediately.
CLIENT_TIMEOUT_S: Final = 1.0
# How soon a frozen process reacts to Ctrl-C.
SIGNAL_POLL_S: Final = 0.2


class FaultSwitch:
    """Applies the faults of one component, which runs in its ``with`` block."""

    def __init__(
        self,
        name: str,
        command_line: Sequence[str],
        log: logging.Logger,
        directory: ClusterDirectory | None = None,
    ) -> None:
        """``command_line`` has the arguments of ``podwire``; etcd has no ``directory``."""
        self._name = name
        self._command_line = command_line
        self._log = log
        self._directory = directory
        self._control = None if directory is None else directory.sockets / f"{name}.sock"
        self._listeners: dict[socket.socket, Path] = {}
        self._recorders: list[Recorder] = []
        self._fault: ProcessFault | None = None
        # The component's last status before the fault.
        self._status: dict[str, Any] = {}
        self._task: asyncio.Task[None] | None = None
        # The client that waits for the fault to take effect.
        self._requester: socket.socket | None = None
        # Children that a crash must not kill, such as that of a shell's process substitution.
        self._inherited_children = _children()

    def listen(self, path: Path) -> Recorder | None:
        """Accept faults at ``path``, and record this start next to it.

        Returns None if that is impossible, as when a process of the same name is running.
        """
        listener = socket.socket(socket.AF_UNIX)
        try:
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with short_address(path) as address, socket.socket(socket.AF_UNIX) as probe:
                probe.setblocking(False)
                # The backlog of a frozen process can be full.
                if probe.connect_ex(address) in (0, errno.EAGAIN):
                    listener.close()
                    return None
                recorder = Recorder(self._name, self._command_line, RecordFiles(path))
                self._recorders.append(recorder)
                path.unlink(missing_ok=True)
                listener.bind(address)
            path.chmod(0o600)
            listener.listen()
        except OSError as error:
            listener.close()
            self._log.info("'podwire crash' and 'hang' are unavailable: %s: %s", path, error)
            return None
        listener.setblocking(False)
        self._listeners[listener] = path
        asyncio.get_running_loop().add_reader(listener, self._serve, listener)
        return recorder

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Remove the sockets, and record why the component has ended."""
        if self._task is not None:
            self._task.cancel()
        for listener in self._listeners:
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()
        self._remove_switches()
        self._record_end("failed" if isinstance(error, Exception) else "stopped")

    def record_files(self, files: Mapping[str, Edit | None]) -> None:
        """Record the files that a restart would read again, with their edits."""
        for recorder in self._recorders:
            recorder.remember_files(files)

    def _record_end(self, phase: Phase) -> None:
        for recorder in self._recorders:
            recorder.close(phase)

    def _remove_switches(self) -> None:
        for path in self._listeners.values():
            path.unlink(missing_ok=True)
            if self._directory is not None:
                mark_stopped(path)

    def _serve(self, listener: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError), listener.accept()[0] as client:
            client.settimeout(CLIENT_TIMEOUT_S)
            request = json.loads(client.recv(MAX_REQUEST_BYTES))
            if "fail" in request and self._fault is not None:
                _send(client, {"error": self._with_remedy(self._fault)})
            elif "fail" in request:
                from podwire.emulator.net.faults import ProcessFault

                self._fault = ProcessFault(request["fail"], self._name, delay_s=request["delay_s"])
                self._task = asyncio.create_task(
                    self._fail(self._fault, client.dup()), name="fault"
                )
            elif "heal" in request and self._fault is not None:
                fault, self._fault = self._fault, None
                self._log.info("healed; %s", "resuming" if fault.keeps_state else "restarting")
                if not fault.keeps_state:
                    self._restart(client)
                _send(client, self._state())
            else:
                _send(client, self._state())

    def _with_remedy(self, fault: ProcessFault) -> str:
        with suggesting_for(DEFAULT_CLUSTER if self._directory is None else self._directory.name):
            return fault.with_remedy()

    def _state(self) -> dict[str, Any]:
        """Return the component's entry in the status document, as far as it is known here."""
        fault = self._fault
        if fault is None:
            return {"pid": os.getpid(), "fault": "", "pause_s": 0.0}
        stopped = {} if fault.delay_s else {"ready": False, "fault": fault.kind}
        return {**self._status, "pid": os.getpid(), "pause_s": fault.delay_s, **stopped}

    async def _fail(self, fault: ProcessFault, client: socket.socket) -> None:
        from podwire.emulator.host.control.client import ServerClient
        from podwire.emulator.host.control.node import NodeClient
        from podwire.emulator.net.faults import CRASH

        self._requester = client
        if self._control is not None:
            with contextlib.suppress(PodwireError, OSError):
                async with ServerClient(self._control) as server:
                    self._status = dict(await server.status())
                if fault.kind == CRASH and self._name != "controlplane":
                    # The node resets its connections, and then calls ``take_effect``.
                    async with NodeClient(self._control) as node:
                        await node.crash()
        self.take_effect()
        while self._fault is fault and fault.delay_s:
            await asyncio.sleep(run_s(fault.delay_s))
            self._freeze(fault)

    def take_effect(self) -> None:
        """Apply the requested fault, if any; after a crash or power loss, it never returns."""
        from podwire.emulator.net.faults import CRASH

        fault, client, self._requester = self._fault, self._requester, None
        if client is None:
            return
        with client:
            if fault is None:  # healed already
                _send(client, self._state())
                return
            self._log.warning("%s", self._with_remedy(fault))
            if fault.kind == CRASH:
                self._kill_children()
                self._close_sockets(client)
            _send(client, self._state())
        # The event loop also receives a signal, and stops a component that resumes.
        if (stopped_by := self._freeze(fault)) and not fault.keeps_state:
            self._exit(stopped_by)

    def _freeze(self, fault: ProcessFault) -> str:
        """Block until healed, or for one pause of a slow process; return a stop signal's name."""
        received: list[int] = []
        handlers = {
            number: signal.signal(number, lambda number, _: received.append(number))
            for number in (signal.SIGINT, signal.SIGTERM)
        }
        ends_at = time.monotonic() + (fault.delay_s or float("inf"))
        try:
            while self._fault is fault and not received:
                if (left_s := ends_at - time.monotonic()) <= 0:
                    break
                ready, _, _ = select.select([*self._listeners], [], [], min(left_s, SIGNAL_POLL_S))
                for listener in ready:
                    self._serve(listener)
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)
        return signal.Signals(received[0]).name if received else ""

    def _close_sockets(self, client: socket.socket) -> None:
        """Close all sockets and pipes as the process's death would; threads may still use files."""
        kept = {0, 1, 2, client.fileno(), *(each.fileno() for each in self._listeners)}
        kept.update(() if self._directory is None else self._directory.descriptors())
        nothing = os.open(os.devnull, os.O_RDWR)
        for number in {*map(int, os.listdir("/dev/fd"))} - kept:
            with contextlib.suppress(OSError):
                if stat.S_IFMT(os.fstat(number).st_mode) in (stat.S_IFSOCK, stat.S_IFIFO):
                    # The number stays taken, because an object still owns it.
                    os.dup2(nothing, number, inheritable=False)

    def _kill_children(self) -> None:
        """End the containers of real images, which would die with the process."""
        for pid in _children() - self._inherited_children:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)

    def restart(self, options: Sequence[str] = ()) -> NoReturn:
        """Execute the command line again with further options, without stopping the component."""
        self._record_end("restarting")
        self._kill_children()
        self._execute(options)

    def _restart(self, client: socket.socket) -> NoReturn:
        self._record_end("restarting")
        self._kill_children()
        self._close_sockets(client)
        for listener in self._listeners:
            listener.close()
        _send(client, self._state())
        self._execute(())

    def _execute(self, options: Sequence[str]) -> NoReturn:
        subcommand, *given = self._command_line
        command = podwire_command(subcommand, *options, *given)
        os.execv(command[0], command)

    def _exit(self, stopped_by: str) -> NoReturn:
        """Exit without running the component again: a dead machine sends no goodbyes."""
        self._log.info("stopped by %s", stopped_by)
        self._kill_children()
        self._remove_switches()
        if self._control is not None:
            self._control.unlink(missing_ok=True)
        if self._directory is not None:
            self._directory.leave()
        self._record_end("stopped")
        os._exit(0)


def _send(client: socket.socket, response: dict[str, Any]) -> None:
    with contextlib.suppress(OSError):
        client.sendall(json.dumps(response).encode() + b"\n")


def _children() -> set[int]:
    """Return this process's children; only Linux lists them, and only there do nodes have any."""
    found: set[int] = set()
    for path in Path("/proc/self/task").glob("*/children"):
        with contextlib.suppress(OSError):
            found.update(map(int, path.read_text().split()))
    return found
