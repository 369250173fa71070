"""Containers whose program is a host process: those of ``podwire run`` and ``Cluster.run``.

The program's keeper (``cluster/client/program_keeper.py``) has joined the pod, and starts the
program when the kubelet starts the container.  For each run they exchange these messages:

    keeper → node   {"offer", "programs"} the keeper can start the program, and these commands
    node → keeper   {"start", "env", "account", "mounts", "access"}   what the container provides
    keeper → node   {"entered": INODE}    its process is in the pod, in this mount namespace
    node → keeper   {"go"}                a fault that comes later will find the process
    keeper → node   {"started"}, then {"stream", "data"} for the log
    node → keeper   {"signal": NAME, "is_first"}   whether the program counts as process 1
    node → keeper   {"execute": NUMBER, "argv", "env"}, and perhaps {"cancel": NUMBER}
    keeper → node   {"executed": NUMBER, "code", "output"}
    keeper → node   {"exit": CODE}
    node → keeper   {"ended": KILLED}     whether the cluster ended it, so that it runs again
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgpack

from podwire.agents.kubelet.container import EXIT_KILLED, Container
from podwire.agents.kubelet.replaced_images import variables_of
from podwire.agents.kubelet.replaced_users import file_access_of, forget_owners
from podwire.emulator.base.control_frames import MAX_FRAME_BYTES, frame
from podwire.emulator.base.waits import shielded
from podwire.emulator.host.control.program_annotations import HOST_PROGRAM
from podwire.emulator.host.linux import freezer
from podwire.emulator.host.linux.program import SERVICE_ACCOUNT
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.run import base_name
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT_FILES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.kubelet.worker import PodWorker

# How long the last output of a killed program is waited for.
LAST_OUTPUT_S: Final = 1.0
POLL_S: Final = 0.05


class Keeper:
    """The node's end of the connection to a keeper."""

    def __init__(
        self, worker: PodWorker, writer: asyncio.StreamWriter, container: str, rule: str
    ) -> None:
        """``container`` and ``rule`` are empty in a pod that was made for the program."""
        self.worker = worker
        self._name, self._rule = container or worker.pod.containers[0].name, rule
        self._writer = writer
        self._container: HostContainer | None = None
        self._is_connected = True
        self.programs: list[str] = []
        self.command_numbers = itertools.count()

    def send(self, **message: Any) -> None:
        """Send a message, unless the keeper is gone."""
        if self._is_connected:
            self._writer.write(frame(message))

    async def serve(self, reader: asyncio.StreamReader) -> None:
        """Handle the keeper's messages until it disconnects."""
        try:
            with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
                while (size := int.from_bytes(await reader.readexactly(4))) <= MAX_FRAME_BYTES:
                    self._handle(msgpack.unpackb(await reader.readexactly(size)))
            if not self._rule:
                self.worker.end_restarts(self._name)
        finally:
            self._is_connected = False
            if self.worker.host_offers.get((self._name, self._rule)) == self._make:
                del self.worker.host_offers[self._name, self._rule]
            if self._container is not None:
                self._container.abandon()

    def _handle(self, message: Mapping[str, Any]) -> None:
        if "offer" in message:
            self.programs = message["programs"]
            self.worker.offer_host_program(self._name, self._rule, self._make)
        elif self._container is not None:
            self._container.handle(message)

    def _make(self, **fields: Any) -> Container:
        self.worker.host_offers.pop((self._name, self._rule), None)
        self._container = HostContainer(self, rule=self._rule, **fields)
        if not self._is_connected:
            self._container.abandon()
        return self._container


class HostContainer(Container):
    """One run of a keeper's program."""

    def __init__(self, keeper: Keeper, **fields: Any) -> None:
        super().__init__(**fields)
        self._keeper = keeper
        self._exit: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        # Whether the keeper waits for "go", which a frozen pod withholds.
        self._awaits_thaw = False
        # The inode by which the program's processes are found; 0 while there are none.
        self._mount_namespace = 0
        self._is_killed = False
        # The exit code and output of each command that the keeper runs now.
        self._results: dict[int, asyncio.Future[tuple[int, bytes]]] = {}
        self._has_started = asyncio.Event()
        commands = {
            base_name(each): Command(partial(self._execute_on_host, each), "", interruptible=True)
            for each in keeper.programs
        }
        self.image = replace(self.image, commands={**self.image.commands, **commands})

    async def _execute_on_host(self, program: str, ctx: ShellContext, argv: list[str]) -> int:
        await self._has_started.wait()
        number = next(self._keeper.command_numbers)
        result = self._results[number] = asyncio.get_running_loop().create_future()
        # The script may have set variables.
        env = {name: text for name, text in ctx.env.items() if text != self.env.get(name)}
        self._keeper.send(execute=number, argv=[program, *argv[1:]], env=env)
        try:
            code, output = await result
        except asyncio.CancelledError:
            if self._mount_namespace:
                self._keeper.send(cancel=number)
            raise
        finally:
            del self._results[number]
        ctx.stdout.write(output)
        return int(code)

    def handle(self, message: Mapping[str, Any]) -> None:
        """Handle a message about this run."""
        if "data" in message:
            if not self.log.closed:
                stream = self.stderr if message["stream"] == "stderr" else self.stdout
                stream.write(message["data"])
        elif "entered" in message:
            self._mount_namespace = message["entered"]
            self._awaits_thaw = True
            self.set_frozen(self.is_frozen)
        elif "executed" in message:
            if (result := self._results.get(message["executed"])) and not result.done():
                result.set_result((message["code"], message["output"]))
        elif "started" in message:
            self._has_started.set()
            if not self.log.closed and not self.rule:
                self.spawn(self._report_ready(), "container.ready")
        elif "exit" in message:
            self._mount_namespace = 0
            is_ended = self._is_killed or self.stop.is_set()
            self._keeper.send(ended=is_ended)
            if not is_ended and not self.rule:
                self._keeper.worker.end_restarts(self.spec.name)
            if not self._exit.done():
                self._exit.set_result(message["exit"])

    def set_frozen(self, is_frozen: bool) -> None:
        """Let the program start unless the pod is frozen; the pod's worker freezes processes."""
        self.is_frozen = is_frozen
        if self._awaits_thaw and not is_frozen:
            self._awaits_thaw = False
            self._is_killed |= self._keeper.worker.containers.get(self.spec.name) is not self
            self._keeper.send(go=not self._is_killed)

    def abandon(self) -> None:
        """Kill the program and end this run, because its keeper has disconnected."""
        self._kill()
        if not self._exit.done():
            self._exit.set_result(EXIT_KILLED)

    @property
    def _gets_signals(self) -> bool:
        """Whether the container's end signals the program.

        A pod that was made for the program has no grace period.  When it is deleted, it loses its
        network, and then the program gets SIGHUP.
        """
        return bool(self.rule) or not self._keeper.worker.record.terminating

    def _kill(self) -> None:
        if self._gets_signals:
            self._is_killed = True
            if self._mount_namespace:
                freezer.kill((self._mount_namespace,), "mnt")
        self._mount_namespace = 0

    async def start(self) -> None:
        """Have the keeper start the program."""
        self.files.make_mounted()
        paths = {name: f"{SERVICE_ACCOUNT}/{name}" for name in ACCOUNT_FILES}
        account = {
            name: self.files.read(path) for name, path in paths.items() if self.files.exists(path)
        }
        env = {name: text for name, text in self.env.items() if name.startswith("KUBERNETES_")}
        env = variables_of(self) if self.rule else env
        mounts = self._keeper.worker.mounts_of(self)
        access = file_access_of(self)
        if access.uid:
            self._keeper.worker.undo_chown(self)
        elif self.rule:
            forget_owners(self)
        self._keeper.send(start=True, env=env, account=account, mounts=mounts, access=access)

    async def _report_ready(self) -> None:
        """Make the pod Ready as soon as the program listens on the port that the pod names."""
        port = self._keeper.worker.pod.obj["metadata"]["annotations"].get(HOST_PROGRAM, "")
        while port.isdecimal():
            try:
                _, writer = await self.network.open_connection("127.0.0.1", int(port))
            except OSError:
                await asyncio.sleep(POLL_S)
            else:
                writer.close()
                break
        self._keeper.worker.set_program_ready(self.spec.name, is_ready=True)

    async def _run(self) -> int:
        self.processes.handle_first = self._signal
        self.spawn(self._stop_on_request(), "container.stop")
        try:
            return await shielded(self._exit)
        except asyncio.CancelledError:
            self._kill()
            if self._is_killed:
                await asyncio.wait((self._exit,), timeout=LAST_OUTPUT_S)
            raise
        finally:
            self._close()

    async def _stop_on_request(self) -> None:
        await self.stop.wait()
        if self._gets_signals:
            self._signal("TERM")

    def _signal(self, name: str) -> bool:
        shares = self._keeper.worker.pod.obj["spec"].get("shareProcessNamespace")
        self._keeper.send(signal=name, is_first=bool(self.rule) and not shares)
        return True
