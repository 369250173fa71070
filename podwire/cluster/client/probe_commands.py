"""Runs host commands for the probes and hooks of a keeper's container, beside its program."""

from __future__ import annotations

import os
import signal
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.program import NOT_EXECUTABLE, become, failure_of

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.cluster.client.pod_namespace import Connection
    from podwire.emulator.host.linux.program import Joined

# The kubelet shows no more of a probe's output.
MAX_OUTPUT_BYTES: Final = 10 * 1024
# The commands that may run concurrently; a container has three probes and two hooks.
MAX_COMMANDS: Final = 32


class _Running(NamedTuple):
    """A command that has not been reaped yet."""

    # What the node's messages call it.
    number: int
    pid: int
    # Descriptors of anonymous files: for what it prints, and for why it could not be executed.
    output: int
    failure: int


class ProbeCommands:
    """The commands of one run of a container; only the ``allowed`` programs start."""

    def __init__(
        self,
        connection: Connection,
        place: Joined,
        env: Mapping[str, str],
        allowed: Collection[str],
    ) -> None:
        self._connection, self._place = connection, place
        self._env, self._allowed = env, allowed
        # By a descriptor that becomes readable when the command has exited.
        self.running: dict[int, _Running] = {}

    def handle(self, message: Mapping[str, Any]) -> None:
        """Start or cancel a command, if that is what the node's message asks for."""
        if "execute" in message:
            self._start(message["execute"], message["argv"], message["env"])
        for command in self.running.values():
            if command.number == message.get("cancel"):
                os.kill(command.pid, signal.SIGKILL)

    def _start(self, number: int, argv: list[str], env: Mapping[str, str]) -> None:
        if argv[0] not in self._allowed or len(self.running) >= MAX_COMMANDS:
            text = f"{argv[0]}: not allowed, or {MAX_COMMANDS} commands are running\n"
            self._connection.send(executed=number, code=NOT_EXECUTABLE, output=text.encode())
            return
        output, failure = calls.memfd_create("output"), calls.memfd_create("failure")

        def redirect() -> None:
            os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
            os.dup2(output, 1)
            os.dup2(output, 2)

        if (pid := os.fork()) == 0:
            become(argv, {**self._env, **env}, self._place, failure, redirect)
        self.running[calls.pidfd_open(pid)] = _Running(number, pid, output, failure)

    def finish(self, descriptor: int) -> None:
        """Send the result of a command that has exited."""
        command = self.running.pop(descriptor)
        code = os.waitstatus_to_exitcode(os.waitpid(command.pid, 0)[1])
        output = os.pread(command.output, MAX_OUTPUT_BYTES, 0)
        if failure := os.pread(command.failure, MAX_OUTPUT_BYTES, 0):
            error = failure_of(failure.decode(errors="replace"))
            code, output = NOT_EXECUTABLE, f"{error.filename}: {error.strerror}\n".encode()
        for each in (descriptor, command.output, command.failure):
            os.close(each)
        code = code if code >= 0 else 128 - code
        self._connection.send(executed=command.number, code=code, output=output)

    def close(self) -> None:
        """Kill the commands, because their container has exited."""
        for descriptor, command in [*self.running.items()]:
            os.kill(command.pid, signal.SIGKILL)
            self.finish(descriptor)
