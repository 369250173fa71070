"""One running container: its program, its standard streams, and exec."""

from __future__ import annotations

import asyncio
import posixpath
import shutil
import traceback
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, ClassVar

from podwire.agents.kubelet.core.messages import MAX_MESSAGE_BYTES
from podwire.agents.kubelet.core.real_pods import check_not_root
from podwire.agents.kubelet.core.sysctls import credentials_of
from podwire.agents.kubelet.core.texts import start_failed
from podwire.agents.kubelet.sandbox import network_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.owner import CURRENT_OWNER, Owner
from podwire.emulator.base.usage import Usage, outside_programs
from podwire.emulator.userland.dns.resolver import Resolver
from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import Command, Pipe, ShellContext
from podwire.emulator.userland.shell.processes import JoinedProcesses, Processes
from podwire.emulator.userland.shell.run import base_name, is_denied, is_script, run_command
from podwire.emulator.userland.workloads.context import ContainerContext

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Sequence
    from pathlib import Path

    from podwire.agents.kubelet.api.exec_stream import Window
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.agents.kubelet.logs import ContainerLog
    from podwire.agents.kubelet.pod_content import Prepared
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.base.eras import Tools
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.wire.messages import MessageParser
    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.commands.table import Commands
    from podwire.emulator.userland.shell.files import MemoryFiles
    from podwire.emulator.userland.workloads.context import Program
    from podwire.emulator.userland.workloads.image import Image


# Writes that are queued for an attached client; if it reads too slowly, it misses the next ones.
ATTACH_BUFFER_CHUNKS = 1024
# Limit for an unterminated line: a prompt is shorter.
MAX_OPEN_LINE_BYTES = 256
# What an interactive program writes before its first client comes; the log has the rest.
MAX_MISSED_BYTES = 16 * 1024
EXIT_CRASH = 1
EXIT_KILLED = 128 + 9
FROZEN = b"cannot exec in a paused container (podwire hang)\n"
# As process 1, a command ignores a signal for which it has no handler.
_WITHOUT_SIGNAL_HANDLER = ("cat", "sleep", "tail")


class ContainerCreateError(PodwireError):
    """The runtime cannot prepare a container's spec: CreateContainerError, and no run."""


class ContainerStartError(PodwireError):
    """The program is not in the image: StartError, exit code 128."""


class Containers:
    """Makes the containers of a node."""

    def check(self, pod: PodSpec, spec: ContainerSpec, image: Image) -> None:
        """Raise ContainerConfigError if a container may not be made of this image."""
        # Built-in images with a shell run as root by default.
        if user := image.user or ("0" if image.style else ""):
            check_not_root(pod, spec, user)

    async def check_creation(
        self,
        spec: ContainerSpec,
        image: Image,
        prepared: Prepared,
        sandbox: Sandbox,
        container_id: str,
    ) -> None:
        """Raise ContainerCreateError if the runtime would refuse to create the container."""

    def make(self, pod: PodSpec, **fields: Any) -> Container:
        """A container of a pod; ``fields`` are those of ``Container``."""
        return Container(**fields)

    def remove(self, path: Path) -> None:
        """Remove files that containers have written; a failure leaves them until a reboot."""
        shutil.rmtree(path, ignore_errors=True)


class Broadcast:
    """A sink that writes to the log and to all attached clients."""

    def __init__(self, log: ByteSink, *, is_interactive: bool = False) -> None:
        """Keep an interactive program's early output for the first client that attaches."""
        self._log = log
        self._missed: bytes | None = b"" if is_interactive else None
        self._listeners: dict[asyncio.Queue[bytes | None], None] = {}
        self._open_line = b""

    def write(self, data: bytes) -> None:
        """Pass the bytes on; a client whose queue is full misses them."""
        self._log.write(data)
        if self._missed is not None:
            self._missed = (self._missed + data)[:MAX_MISSED_BYTES]
        if data.endswith(b"\n"):
            self._open_line = b""
        else:
            line = (self._open_line + data).rpartition(b"\n")[2]
            self._open_line = line[-MAX_OPEN_LINE_BYTES:]
        for queue in self._listeners:
            if not queue.full():
                queue.put_nowait(data)

    async def drain(self) -> None:
        """Wait for the log; attached clients are not waited for."""
        await self._log.drain()

    def attach(self, *, redraws: bool = False) -> asyncio.Queue[bytes | None]:
        """A queue of everything written from now on; None marks the end.

        ``redraws``: it begins with the line on which a terminal's cursor is, such as a prompt.
        Real shells write it again when they learn the size of a client's terminal.
        """
        queue: asyncio.Queue[bytes | None] = asyncio.Queue(ATTACH_BUFFER_CHUNKS)
        begin, self._missed = self._missed or (self._open_line if redraws else b""), None
        if begin:
            queue.put_nowait(begin)
        self._listeners[queue] = None
        return queue

    def detach(self, queue: asyncio.Queue[bytes | None]) -> None:
        """Stop writing to a queue."""
        self._listeners.pop(queue, None)

    def close(self) -> None:
        """Mark the end in every queue."""
        for queue in list(self._listeners):
            if queue.full():
                queue.get_nowait()
            queue.put_nowait(None)
        self._listeners.clear()


@dataclass(slots=True)
class Container:
    """One run of a container; every restart creates a new one."""

    spec: ContainerSpec
    container_id: str
    image: Image
    argv: tuple[str, ...]
    env: dict[str, str]
    files: MemoryFiles
    sandbox: Sandbox
    log: ContainerLog
    kernel: Kernel
    role: RoleEnv
    tools: Tools
    # In the node's table of processes.
    pid: int = 0
    run_speaker: Program | None = None
    api_accepts_plaintext: bool = False
    message_parsers: Callable[[], tuple[MessageParser, ...]] = tuple
    # Only in the node's network namespace; see ``KubeletConfig``.
    node_shell: Callable[..., ShellContext] | None = None
    # Records an Event about something that is not emulated.
    warn: Callable[[str], None] = lambda text: None
    # The name of the ``ImageRule`` by which a test's program replaces its image, or "".
    rule: str = ""
    # Set to ask its program to exit, as SIGTERM does.
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    # Ctrl-C for its program, if that is a command of the shell.
    _interrupt: asyncio.Event = field(init=False, default_factory=asyncio.Event)
    stdout: Broadcast = field(init=False)
    stderr: Broadcast = field(init=False)
    # Where its clients write, and the end that its program reads.
    input: Pipe | None = field(init=False, default=None)
    stdin: asyncio.StreamReader | None = field(init=False, default=None)
    # For programs outside the node, which close their sockets themselves.
    network: StackNetwork = field(init=False)
    # The same network for its program and commands, whose sockets are closed when it exits.
    program_network: StackNetwork = field(init=False)
    # Commands that users have installed in it.
    installed: set[str] = field(init=False, default_factory=set)
    # Concurrent tasks, such as commands; they stop with the program.
    executed: dict[asyncio.Task[Any], None] = field(init=False, default_factory=dict)
    processes: Processes = field(init=False, default_factory=Processes)
    # The CPU time of its program and of commands in it.
    usage: Usage = field(init=False, default_factory=Usage)
    started_at: float = field(init=False)
    # Why its program exited, if the exit code does not show it.
    end_reason: str = field(init=False, default="")
    # What its owner should know, for an event.
    notice: str = field(init=False, default="")
    is_frozen: bool = field(init=False, default=False)
    # Its exit code if it is killed; a program outside the node reports its own.
    killed_code: int = field(init=False, default=EXIT_KILLED)
    # It is in the PID namespace of its sandbox, which only a real program can be.
    shares_processes: bool = field(init=False, default=False)
    # Its programs have real terminals, which echo and edit themselves.
    has_terminals: ClassVar[bool] = False

    def __post_init__(self) -> None:
        self.started_at = self.role.clock.time()
        self.stdout = Broadcast(self.log.sink("stdout"), is_interactive=self.spec.stdin)
        self.stderr = Broadcast(self.log.sink("stderr"), is_interactive=self.spec.stdin)
        if self.spec.stdin:
            self.input = Pipe()
            self.stdin = self.input.reader
        self.processes.handle_first = lambda name: False
        self.network = network_of(self.sandbox, self.spec.name).with_resolver(self._resolver)
        self.network.credentials = credentials_of(self.spec)
        self.program_network = self.network.with_own_descriptors()

    def join(self, target: Container) -> None:
        """Be in the PID namespace of another container; comes before ``start``."""
        self.processes = JoinedProcesses(target.processes, " ".join(self.argv), self.started_at)
        self.processes.handle_first = lambda name: False

    @property
    def _directory(self) -> str:
        """The working directory of the container's program and commands."""
        return self.spec.working_dir or self.image.working_dir

    def set_frozen(self, is_frozen: bool) -> None:
        """Freeze or resume its programs; they must be resumed before they are killed."""
        self.is_frozen = is_frozen
        self.usage.set_frozen(is_frozen)

    def _handle_signal(self, name: str) -> bool:
        """Handle a signal for a program that is process 1; a shell has its own handlers."""
        if name in ("TERM", "INT", "QUIT"):
            self.stop.set()
        return True

    def interrupt(self) -> None:
        """Handle Ctrl-C of an attached client; without a terminal, it is no signal."""
        if not self.spec.tty:
            return
        if self.program() is not None or base_name(self.argv[0]) in _WITHOUT_SIGNAL_HANDLER:
            self.processes.signal_first("INT")
        else:
            self._interrupt.set()

    def _resolver(self, network: StackNetwork) -> Resolver:
        """Resolve names according to this container's files and libc."""
        return Resolver(network, self.files.read, self.image.libc, self.role.rng, self.env)

    def commands(self) -> Commands:
        """The commands of the image, among them its programs."""
        programs = {name: self._command(each) for name, each in self.image.programs.items()}
        return image_commands(
            (self.image.style, self.image.short_name),
            {**self._chroot(), **programs, **self.image.commands},
            self.installed,
        )

    def _chroot(self) -> dict[str, Command]:
        """Return ``chroot`` if the container has a shell, and may write to the node's root."""
        node_shell = self.node_shell
        roots = [
            path
            for path, volume, sub_path, is_read_only in self.files.mounts()
            if volume.host_path == sub_path == "/" and not is_read_only
        ]
        if node_shell is None or not roots or not self.image.style:
            return {}

        async def run(ctx: ShellContext, argv: list[str]) -> int:
            from podwire.agents.kubelet.chroot import chroot

            return await chroot(node_shell, roots, ctx, argv)

        return {"chroot": Command(run, usage="chroot NEWROOT [COMMAND [ARG]...]")}

    def _command(self, program: Program) -> Command:
        """A program as a command, for ``sh -c "… && nginx"``."""

        async def run(ctx: ShellContext, argv: list[str]) -> int:
            context = self._context()
            context.argv, context.env = tuple(argv), ctx.env
            context.stdin, context.stdout, context.stderr = ctx.stdin, ctx.stdout, ctx.stderr
            context.cwd, self.files.umask = ctx.cwd, ctx.umask
            if ctx.is_first:
                self.processes.handle_first = self._handle_signal
            else:
                context.stop = asyncio.Event()
            return await program(context)

        return Command(run, usage="", interruptible=True)

    def program(self) -> Program | None:
        """The native program of the command line; None when it is a command of the shell.

        Raises ContainerStartError if the image has neither, or its user may not run it.
        """
        word = self.argv[0] if self.argv else ""
        name = base_name(word)
        native = self.image.programs.get(name)
        if native is not None:
            return native
        if not self.can_execute(word):
            raise ContainerStartError(start_failed(word))
        if "/" in word and is_denied(self.files, posixpath.join(self._directory, word)):
            raise ContainerStartError(start_failed(word, "permission denied"))
        return None

    async def start(self) -> None:
        """Start the program; raises ContainerStartError."""
        self.files.make_mounted()
        self.program()

    async def run(self) -> int:
        """Run the program and return its exit code; see ``kill``."""
        if self.processes.first_pid == 1:
            self.processes.usage = self.usage
        return await self.usage.counting(self._run())

    def kill(self, running: asyncio.Task[int]) -> None:
        """Send SIGKILL to the task of ``run``.

        The sockets are closed immediately, so peers receive nothing from the program's cleanup.
        """
        self.set_frozen(False)
        running.cancel()
        self.program_network.descriptors.release_all()

    async def _run(self) -> int:
        native = self.program()
        try:
            if native is not None:
                self.processes.handle_first = self._handle_signal
                CURRENT_OWNER.set(self._owner())
                return await native(self._context())
            context = self.shell_context(
                self.stdin, self.stdout, self.stderr, self._interrupt, tty=self.spec.tty
            )
            context.is_first = True
            return await self._run_shell(context)
        # An exception in a program must end only its own container, not the kubelet.
        except SystemExit as error:
            return error.code if isinstance(error.code, int) else int(error.code is not None)
        except Exception:
            self.stderr.write(traceback.format_exc().encode())
            return EXIT_CRASH
        finally:
            self._close()

    def _owner(self) -> Owner:
        processes, uid, gid = self.processes, self.files.user.uid, self.files.user.groups[0]
        return Owner(base_name(self.argv[0]), processes.first_pid, processes.running, uid, gid)

    def _close(self) -> None:
        """Cancel the commands, and close the sockets and streams, after the program has exited."""
        self.usage.set_frozen(False)
        for command in self.executed:  # they are removed later, in callbacks of the loop
            command.cancel()
        self.processes.end()
        self.program_network.descriptors.release_all()
        self.stdout.close()
        self.stderr.close()
        self.log.close()

    async def _run_shell(self, context: ShellContext) -> int:
        async def terminate() -> None:
            await self.stop.wait()
            self.processes.signal_first("TERM")

        stopping = asyncio.create_task(terminate(), name="container.stop")
        try:
            return await run_command(context, self.argv)
        finally:
            stopping.cancel()

    def used(self, share: int) -> tuple[float, int]:
        """Return the container's CPU seconds and bytes of memory.

        All pods share the node's process: ``share`` is a container's part of its memory.
        """
        return self.usage.cpu_s, share + self.files.memory()

    def message(self) -> bytes:
        """The end of the file for termination messages."""
        path = self.spec.message_path
        try:
            start = max(0, self.files.size(path) - MAX_MESSAGE_BYTES)
            return self.files.read_part(path, start, MAX_MESSAGE_BYTES)
        except OSError:  # there is none, or its program has deleted it
            return b""

    def _context(self) -> ContainerContext:
        return ContainerContext(
            argv=self.argv,
            env=self.env,
            hostname=self.sandbox.hostname,
            addresses=self.sandbox.addresses(),
            network=self.program_network,
            files=self.files,
            stdout=self.stdout,
            stderr=self.stderr,
            stdin=self.stdin,
            stop=self.stop,
            clock=self.role.clock,
            rng=self.role.rng,
            run=self.execute,
            cwd=self._directory,
            run_speaker=self.run_speaker,
            api_accepts_plaintext=self.api_accepts_plaintext,
            name_servers=self.sandbox.name_servers,
        )

    def shell_context(
        self,
        stdin: asyncio.StreamReader | None,
        stdout: ByteSink,
        stderr: ByteSink,
        interrupt: asyncio.Event,
        *,
        tty: bool = False,
    ) -> ShellContext:
        """The context for running commands in this container."""
        return ShellContext(
            commands=self.commands(),
            kernel=self.kernel,
            ns=self.sandbox.ns,
            network=self.program_network,
            files=self.files,
            hostname=self.sandbox.hostname,
            env=dict(self.env),
            stdout=stdout,
            stderr=stderr,
            clock=self.role.clock,
            rng=self.role.rng,
            stdin=stdin,
            style=self.image.style,
            tools=self.tools,
            message_parsers=self.message_parsers,
            interrupt=interrupt,
            tty=tty,
            processes=self.processes,
            cwd=self._directory,
            uid=self.files.user.uid,
            groups=self.files.user.groups,
            warn=self.warn if self.spec.security.get("privileged") else None,
            may_set_sysctls=bool(self.spec.security.get("privileged")),
            log=self.role.log,
        )

    def can_execute(self, word: str) -> bool:
        """True if the image has this command, or the container this script."""
        path = posixpath.join(self._directory, word)
        if "/" in word and is_script(self.files, path):
            return True
        return self.commands().find(base_name(word)) is not None

    def show_in(self, window: Window) -> None:
        """Give the program's real terminal the size of a client's window."""

    def spawn[T](
        self, work: Coroutine[Any, Any, T], name: str, *, is_inside: bool = True
    ) -> asyncio.Task[T]:
        """Start a task that stops with the container's program, if not earlier.

        Unless it ``is_inside`` the container, it keeps running while that is frozen.
        """
        task: asyncio.Task[T]
        if is_inside:
            task = asyncio.create_task(self.usage.counting(work), name=name)
        else:
            task = asyncio.create_task(work, name=name, context=outside_programs())
        self.executed[task] = None
        task.add_done_callback(self.executed.pop)
        return task

    async def execute(
        self,
        argv: Sequence[str],
        *,
        stdin: asyncio.StreamReader | None,
        stdout: ByteSink,
        stderr: ByteSink,
        interrupt: asyncio.Event,
        tty: bool = False,
        send_prompt: Callable[[str], Awaitable[None]] | None = None,
        window: Window | None = None,
    ) -> int:
        """Run a command in the container, as exec does; returns its exit code.

        ``window`` is that of a real terminal.  For ``send_prompt`` see ``ShellContext``.
        """
        if self.is_frozen:
            stderr.write(FROZEN)
            return EXIT_CRASH
        context = self.shell_context(stdin, stdout, stderr, interrupt, tty=tty)
        context.send_prompt = send_prompt
        command = self.spawn(_run_detached(context, argv), f"exec.{argv[0]}")
        try:
            return await command
        except asyncio.CancelledError:
            caller = asyncio.current_task()
            if caller is not None and caller.cancelling():
                raise
            return EXIT_KILLED


async def _run_detached(context: ShellContext, argv: Sequence[str]) -> int:
    """Run a command that keeps its sockets if its caller is killed, as a daemon does."""
    if (caller := CURRENT_OWNER.get()) is not None:
        CURRENT_OWNER.set(replace(caller, parent=None))
    return await run_command(context, argv)
