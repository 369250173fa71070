"""The keeper: runs a host program as the container of a pod, across faults and restarts.

It is the process of ``podwire run``, and the one that ``Cluster.run`` yields.  It stays outside the
pod, so faults do not reach it.  ``agents/node/control/programs/host_containers.py`` has the
messages.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import socket
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.client.pod_namespace import Connection, join_pod, joined_by
from podwire.cluster.client.probe_commands import ProbeCommands
from podwire.cluster.client.program_coverage import redirect_coverage
from podwire.cluster.client.program_pods import Pod
from podwire.cluster.spec.names import CONTROL_SUFFIX
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.file_access import FileAccess
from podwire.emulator.host.linux import calls, freezer
from podwire.emulator.host.linux.first_process import first_process_ignores
from podwire.emulator.host.linux.program import (
    FORWARDED,
    GRACE_MS,
    NOT_EXECUTABLE,
    NOT_FOUND,
    TERMINAL_SIGNALS,
    become,
    failure_of,
    stop_like,
    without_proxies,
)
from podwire.emulator.host.linux.program_output import Output
from podwire.emulator.host.mounts import mounts_on_host
from podwire.emulator.host.own_node import hide_wrappers

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.linux.program import Joined

# How long a pod may take until it has its network: as long as kubectl waits on a busy machine.
STARTED_WITHIN_S: Final = 30.0
POLL_S: Final = 0.05
# While the node is away: how often, and how patiently, the API server is asked about the pod.
ASK_EVERY_S: Final = 2.0
ASK_TIMEOUT_S: Final = 1.0
# The pause keeps a program that exits immediately from occupying a CPU.
RESTART_PAUSE_S: Final = 1.0
# How long a terminated keeper waits for its node, which may hang.
FAREWELL_S: Final = 1.0
EXIT_KILLED: Final = 128 + signal.SIGKILL
# Never restarted: not found, not executable, or terminated on purpose.
FINAL: Final = (NOT_EXECUTABLE, NOT_FOUND, 128 + signal.SIGINT, 128 + signal.SIGTERM)


class _LostError(Exception):
    """The pod's network or its node is gone."""


class _TerminatedError(Exception):
    """A signal ends the keeper while no program runs."""


class Keeper:
    """Runs one program until it exits by itself, or its pod or the cluster is gone."""

    def __init__(
        self,
        pod: Pod,
        argv: Sequence[str],
        env: Mapping[str, str],
        *,
        restarts: bool = False,
        run_log: Path | None = None,
    ) -> None:
        """``run_log`` receives a line of JSON for each start and each end of the program."""
        self._pod, self._run_log = pod, run_log
        self._argv = argv
        self._env = without_proxies(env, "run")
        self._restarts = restarts
        self._connection, self._place = self._join()
        # The program's PID once the node has allowed it to run; otherwise 0.
        self._child = 0
        self._output: Output | None = None
        self._code = EXIT_KILLED
        # The time and the code of the last run's exit, unless a signal or the cluster caused it.
        self._own_exit: tuple[float, int] | None = None
        # The last signal that asked the program or the keeper to end.
        self._ending = 0
        # What has disappeared, as the subject of a message, such as "pod default/web".
        self._lost = ""

    @property
    def node(self) -> str:
        """The node of the pod."""
        return self._connection.node

    def _join(self) -> tuple[Connection, Joined]:
        """Join the pod as soon as it has a network."""
        pod, deadline = self._pod, time.monotonic() + STARTED_WITHIN_S
        while time.monotonic() < deadline:
            found = join_pod(pod.cluster, pod.name, pod.namespace, pod)
            if found is not None:
                return found
            time.sleep(POLL_S)
        raise PodwireError(
            f"pod {pod.name} did not start within {STARTED_WITHIN_S:.0f} s; see 'kubectl get "
            "events'"
        )

    def run(self) -> int:
        """Return the exit code of the program's last run."""
        handled = (*TERMINAL_SIGNALS, *FORWARDED, signal.SIGCHLD, signal.SIGWINCH)
        before = {number: signal.getsignal(number) for number in handled}
        for number, handler in before.items():
            if handler is not signal.SIG_IGN:  # nohup
                signal.signal(number, self._on_signal)
        try:
            while self._run_and_decide():
                self._ending = 0
        except _TerminatedError:
            return 128 + self._ending
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)
        return self._code

    def _run_and_decide(self) -> bool:
        """Run the program once, and return whether it is to run again."""
        try:
            was_killed = self._run_once()
        except _LostError:
            if self._ending == signal.SIGTERM:
                return False
            if self._rejoin():
                return True
            if not self._pod.rule:  # a workload's pods come and go
                print(f"podwire run: {self._lost} is gone", file=sys.stderr)
            return False
        if self._ending == signal.SIGTERM:
            return False
        if was_killed or self._pod.rule:  # then the manifest's restartPolicy decides
            return True
        if not self._restarts or self._code in FINAL:
            return False
        text = f"podwire run: the command exited with code {self._code}; restarting it"
        print(text, file=sys.stderr)
        self._ending = 0
        self._pause(RESTART_PAUSE_S)
        return True

    def _on_signal(self, number: int, _: object) -> None:
        if number == signal.SIGWINCH:
            if self._output is not None:
                self._output.resize()
                self._signal(number)  # it may have asked for the size too early
        elif number == signal.SIGCHLD:
            if self._child:
                stop_like(self._child)
        else:
            ends = number in (signal.SIGTERM, signal.SIGHUP, *TERMINAL_SIGNALS)
            # A frozen program cannot handle the signal.
            is_frozen = ends and bool(self._child) and freezer.is_stopped(self._child)
            if number == signal.SIGTERM or (ends and (is_frozen or not self._child)):
                self._ending = signal.SIGTERM if self._child else number
            if is_frozen:
                self._signal(signal.SIGKILL)
            elif number not in TERMINAL_SIGNALS:  # the terminal sends those to the program, too
                self._signal(number)

    def _signal(self, number: int) -> None:
        if self._child:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._child, number)

    def _pause(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while not self._ending and time.monotonic() < deadline:
            time.sleep(POLL_S)
        if self._ending:
            raise _TerminatedError

    def _until_readable(self, connection: Connection) -> None:
        """Wait for a node, which does not respond while it hangs or has no power."""
        while not select.select((connection,), (), (), POLL_S)[0]:
            if self._ending:
                raise _TerminatedError

    def _read(self) -> dict[str, Any]:
        message, _ = self._connection.read()
        if message is None or "gone" in message:
            self._lost = f"{self.node}, its node," if message is None else message["gone"]
            raise _LostError
        return message

    def _expect(self, key: str) -> dict[str, Any]:
        while True:
            self._until_readable(self._connection)
            if key in (message := self._read()):
                return message

    def _run_once(self) -> bool:
        """Run the program when the kubelet starts it; returns whether the cluster has ended it."""
        self._connection.send(offer=True, programs=self._pod.programs)
        start = self._expect("start")
        self._log_run(time.monotonic(), None, is_start=True)
        try:
            was_killed = self._run_and_report(start)
            if was_killed:
                self._own_exit = None
            return was_killed
        except _LostError:
            self._own_exit = None
            raise
        finally:
            self._log_run(*(self._own_exit or (time.monotonic(), None)), is_start=False)
            self._own_exit = None

    def _log_run(self, at: float, code: int | None, *, is_start: bool) -> None:
        """Record a start or an end; only an exit that nothing has requested has a ``code``."""
        if self._run_log is not None:
            # The test's directory may be gone.
            with contextlib.suppress(OSError), self._run_log.open("a") as file:
                file.write(json.dumps({"at": at, "is_start": is_start, "code": code}) + "\n")

    def _run_and_report(self, start: Mapping[str, Any]) -> bool:
        connection = self._connection
        output = self._output = Output(
            lambda stream, data: connection.send(stream=stream, data=data)
        )
        try:
            self._run_program(start, output)
            if not self._ending:
                self._own_exit = time.monotonic(), self._code
        finally:
            self._output = None
            output.close()
            deadline = time.monotonic() + FAREWELL_S
            while not output.wait(POLL_S) and not (self._ending and time.monotonic() > deadline):
                pass
        if not output.wait(0):
            return False  # it is terminated, and the node or the reader of the output is stuck
        connection.send(exit=self._code)
        if self._ending:
            select.select((connection,), (), (), FAREWELL_S)
            return False
        return bool(self._expect("ended")["ended"])

    def _run_program(self, start: Mapping[str, Any], output: Output) -> None:
        """Fork the program into the pod, wait for its exit, and set ``_code``.

        The child pauses before it executes the program, until the node knows its mount namespace.
        Otherwise a fault could miss the process.
        """
        near, far = socket.socketpair()
        env = {**self._env, **start["env"]}
        reported = start["mounts"] and [*start["mounts"], *redirect_coverage(env)]
        place = self._place._replace(
            account=start["account"],
            mounts=mounts_on_host(reported, self._pod.shared),
            access=FileAccess(*start["access"]),
        )

        def until_allowed() -> None:
            output.redirect()
            far.send(b"\0")
            if not far.recv(1):
                os._exit(EXIT_KILLED)

        child = os.fork()
        if child == 0:
            near.close()
            for number in (*TERMINAL_SIGNALS, *FORWARDED):
                if signal.getsignal(number) is not signal.SIG_IGN:
                    signal.signal(number, signal.SIG_DFL)
            become(self._argv, env, place, far.fileno(), until_allowed)
        far.close()
        output.start()
        self._code, failure, mounts = EXIT_KILLED, b"", -1
        try:
            # The child is gone if a fault has killed it.
            with near, contextlib.suppress(ConnectionError, FileNotFoundError, ProcessLookupError):
                failure = near.recv(1).strip(b"\0")
                if not failure:
                    mounts = os.open(f"/proc/{child}/ns/mnt", os.O_RDONLY)
                    self._connection.send(entered=os.fstat(mounts).st_ino)
                    if not self._expect("go")["go"]:
                        return
                    self._child = child
                    near.send(b"\0")
                while more := near.recv(4096):
                    failure += more
            if not failure:
                self._connection.send(started=True)
                beside = place._replace(mount_namespace=mounts)
                self._until_exit(
                    child, ProbeCommands(self._connection, beside, env, self._pod.programs)
                )
        finally:
            self._child = 0
            # As in a container, no process outlives the first.
            if mounts >= 0:
                freezer.kill((os.fstat(mounts).st_ino,), "mnt")
                os.close(mounts)
            os.kill(child, signal.SIGKILL)
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            self._code = code if code >= 0 else 128 - code
        if failure:
            self._report(failure_of(failure.decode(errors="replace")))

    def _report(self, error: OSError) -> None:
        """Show why the program did not start, and set the exit code of a shell."""
        codes = {FileNotFoundError: NOT_FOUND, PermissionError: NOT_EXECUTABLE}
        self._code = codes.get(type(error), 1)
        text = f"podwire run: {error.filename}: {error.strerror}\n"
        sys.stderr.write(text)
        self._connection.send(stream="stderr", data=text.encode(errors="replace"))

    def _until_exit(self, child: int, commands: ProbeCommands) -> None:
        ended = calls.pidfd_open(child)
        try:
            node = self._connection.fileno()
            while ended not in (
                ready := select.select((ended, node, *commands.running), (), ())[0]
            ):
                if ready[0] != node:
                    commands.finish(ready[0])
                    continue
                commands.handle(message := self._read())
                name = message.get("signal", "0")
                number = int(name) if name.isdigit() else getattr(signal, f"SIG{name}", 0)
                if not (message.get("is_first") and first_process_ignores(child, number)):
                    self._signal(number)
        except _LostError:
            self._signal(signal.SIGHUP)
            self._signal(signal.SIGCONT)
            select.select((ended,), (), (), GRACE_MS / 1000)
            raise
        finally:
            commands.close()
            os.close(ended)

    def _rejoin(self) -> bool:
        """Join the pod when its node has it again; returns False if it or the cluster is gone."""
        path, pod = self._connection.path, self._pod
        self._connection.close()
        os.close(self._place.user_namespace)
        os.close(self._place.network)
        ask_at = 0.0 if self._lost.startswith("pod ") else time.monotonic() + ASK_EVERY_S
        while _accepts(str(path.with_name(f"supervisor{CONTROL_SUFFIX}"))):
            with contextlib.suppress(OSError, PodwireError):
                key = f"{pod.namespace}/{pod.name}"
                connection = Connection(path, key, pod)
                with contextlib.ExitStack() as unless_joined:
                    unless_joined.callback(connection.close)
                    self._until_readable(connection)
                    if (place := joined_by(connection)) is not None:
                        unless_joined.pop_all()
                        self._connection, self._place = connection, place
                        return True
            if time.monotonic() >= ask_at:
                if _is_over(pod):
                    self._lost = f"pod {pod.namespace}/{pod.name}"
                    return False
                ask_at = time.monotonic() + ASK_EVERY_S
            self._pause(POLL_S)
        return False


def _accepts(path: str) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(path) == 0


def _is_over(pod: Pod) -> bool:
    """Whether the API server says that the pod will not run again."""
    # Imported only after a fault, as programs are to start quickly.
    import asyncio

    from podwire.cluster.client.status import fetch_status
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
    from podwire.emulator.kube.client.resource import PODS
    from podwire.emulator.kube.client.rest import RestClient

    async def ask() -> bool:
        async with asyncio.timeout(ASK_TIMEOUT_S):
            config = KubeConfig.from_file((await fetch_status(pod.cluster))["kubeconfig"])
            async with RestClient(config, user_agent="podwire-run") as client:
                found = await client.get(PODS, pod.namespace, pod.name)
        has_finished = found["status"].get("phase") in ("Succeeded", "Failed")
        return has_finished or found["metadata"]["uid"] != pod.uid

    try:
        return asyncio.run(ask())
    except ApiError as error:
        return error.is_not_found
    except ApiUnreachableError, PodwireError, OSError:
        return False


def main() -> int:
    """The keeper of ``Cluster.run``.

    The arguments are PODWIRE_HOME, a ``Pod``, whether to restart the command, the file that
    lists its runs, and the command.
    """
    home, pod, restarts, run_log, *argv = sys.argv[1:]
    hide_wrappers()
    env = dict(os.environ)
    os.environ["PODWIRE_HOME"] = home
    try:
        return Keeper(
            Pod(*json.loads(pod)), argv, env, restarts=json.loads(restarts), run_log=Path(run_log)
        ).run()
    except PodwireError as error:
        print(f"podwire run: {error}", file=sys.stderr)
        return 1
