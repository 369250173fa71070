"""The processes of a node or container, as its shells see them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from podwire.emulator.base.usage import Usage
    from podwire.emulator.userland.program_io import ByteSink

# The limit of processes in the background; Kubernetes' default for a pod is some thousand.
MAX_PROCESSES: Final = 256


@dataclass(slots=True)
class Process:
    """One process; ``handle(name)`` is asked first if it handles a signal, such as ``TERM``."""

    pid: int
    task: asyncio.Task[int]
    handle: Callable[[str], bool]
    command: str = ""
    signal: int = 0
    # The standard output of a background job, unless the job redirects it.
    output: ByteSink | None = None
    # Closes its sockets, as the kernel does when a signal terminates it.
    release_sockets: Callable[[], None] | None = None

    def send_signal(self, name: str) -> None:
        """Deliver a signal; a process without a handler terminates."""
        if name == "KILL" or not self.handle(name):
            self.signal = linux.SIGNALS[name]
            self.task.cancel()
            if self.release_sockets is not None:
                self.release_sockets()

    def status(self) -> int:
        """The exit status of a process that has exited."""
        return 128 + self.signal if self.task.cancelled() else self.task.result()


class Program(NamedTuple):
    """A process that no shell has started, such as that of a container on its node.

    ``send_signal(name)`` delivers a signal, such as ``TERM``; ``started_at`` is in Unix seconds.
    """

    command: str
    started_at: float
    send_signal: Callable[[str], None]
    usage: Usage | None = None


@dataclass(slots=True)
class Processes:
    """The table of processes.

    Process 1 of a container is not in it: ``handle_first(name)`` handles its signals.  As on Linux,
    it ignores those that it does not handle.
    """

    running: dict[int, Process] = field(default_factory=dict)
    last_pid: int = 1
    handle_first: Callable[[str], bool] | None = None
    programs: dict[int, Program] = field(default_factory=dict)
    # The number of the process whose signals ``handle_first`` handles.
    first_pid: int = 1
    # The CPU time of process 1, which includes that of the container's other processes.
    usage: Usage | None = None

    def next_pid(self) -> int:
        """The number of a new process."""
        self.last_pid += 1
        return self.last_pid

    def add_program(self, program: Program) -> int:
        """Enter a program until its owner removes it from ``programs``; returns its number."""
        pid = self.next_pid()
        self.programs[pid] = program
        return pid

    def add(self, process: Process) -> None:
        """Register a process until it exits."""
        self.running[process.pid] = process
        process.task.add_done_callback(lambda _: self.running.pop(process.pid, None))

    def writers(self, output: ByteSink | None) -> list[Process]:
        """Return the running background jobs that keep a stream open."""
        running = self.running.values() if output is not None else ()
        return [each for each in running if each.output is output and not each.task.done()]

    def signal_first(self, name: str) -> None:
        """Deliver a signal to the container's own program; KILL is its owner's business."""
        if self.handle_first is not None and name != "KILL":
            self.handle_first(name)

    def send_signal(self, pid: int, name: str) -> bool:
        """Deliver a signal; returns False if there is no such process."""
        if pid == 1 and self.handle_first is not None:
            self.signal_first(name)
        elif pid in self.running:
            self.running[pid].send_signal(name)
        elif pid in self.programs:
            self.programs[pid].send_signal(name)
        else:
            return False
        return True

    def has(self, pid: int) -> bool:
        """True if there is such a process."""
        return (
            pid in self.running
            or pid in self.programs
            or (pid == 1 and self.handle_first is not None)
        )

    def end(self) -> None:
        """Terminate all processes, as when process 1 exits."""
        for process in list(self.running.values()):
            process.send_signal("KILL")


class JoinedProcesses(Processes):
    """The processes of a container in the PID namespace of another, whose program is process 1.

    Each sees those of both, and can send them signals.
    """

    __slots__ = ("_own", "_target")

    def __init__(self, target: Processes, command: str, started_at: float) -> None:
        """``command`` is that of the container's own program."""
        super().__init__(running=target.running, programs=target.programs)
        self._target = target
        self._own: dict[int, Process] = {}
        self.first_pid = self.add_program(Program(command, started_at, self.signal_first))

    def next_pid(self) -> int:
        """The number of a new process."""
        return self._target.next_pid()

    def add(self, process: Process) -> None:
        """Register a process until it exits."""
        # Not super(): dataclasses with slots are made twice.
        Processes.add(self, process)
        self._own[process.pid] = process
        process.task.add_done_callback(lambda _: self._own.pop(process.pid, None))

    def send_signal(self, pid: int, name: str) -> bool:
        """Deliver a signal; returns False if there is no such process."""
        return self._target.send_signal(pid, name)

    def has(self, pid: int) -> bool:
        """True if there is such a process."""
        return self._target.has(pid)

    def end(self) -> None:
        """End the processes of this container."""
        for process in list(self._own.values()):
            process.send_signal("KILL")
        self.programs.pop(self.first_pid, None)
