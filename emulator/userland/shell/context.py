"""The description of a command, and its context: namespace, files, variables, streams."""

from __future__ import annotations

import asyncio
import logging
import posixpath
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, NamedTuple, Protocol

from podwire.emulator.base import linux
from podwire.emulator.base.eras import MODERN
from podwire.emulator.userland.permissions import DEFAULT_UMASK
from podwire.emulator.userland.program_io import ByteSink
from podwire.emulator.userland.program_io import Files as ProgramFiles
from podwire.emulator.userland.shell.processes import Processes

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable, Coroutine, Mapping
    from typing import Any

    from podwire.emulator.base.clock import Clock
    from podwire.emulator.base.eras import Tools
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.wire.messages import MessageParser
    from podwire.emulator.userland.shell.commands.table import Commands

MAX_DIGITS = 18  # always fits into 64 bits
# The limit of a command substitution's output and of a variable: ARG_MAX of Linux is 2 MiB.
MAX_EXPANSION_BYTES = 2 * 1024 * 1024
# Size of a pipe's buffer, as on Linux.
PIPE_BYTES = 65536
# What stdio collects before it writes to a pipe.
STDIO_BYTES = 4096
READ_BYTES = 65536
# Lines that mean Ctrl-C and Ctrl-D; ``podwire shell`` sends them, as it edits lines by itself.
INTERRUPT = "\x03"
END_OF_INPUT = "\x04"


class Files(ProgramFiles, Protocol):
    """A file system as commands use it; ``files.py`` and ``disk_files.py`` implement it."""

    def write(
        self,
        path: str,
        data: bytes,
        *,
        append: bool = False,
        umask: int | None = None,
        is_open: bool = False,
    ) -> None: ...

    def make_dir(self, path: str, *, umask: int | None = None) -> None: ...

    def for_rename(self, source: str, target: str) -> Files | None: ...

    def remove_dir(self, path: str) -> None: ...

    def set_mtime(self, path: str, mtime: float) -> None: ...

    def set_owner(self, path: str, owner: tuple[int, int]) -> None: ...

    def is_mount(self, path: str) -> bool: ...


class Buffer:
    """Keeps the output of a command, for command substitution, probes and tests."""

    def __init__(self, limit: int = MAX_EXPANSION_BYTES) -> None:
        self.data = bytearray()
        self._limit = limit

    def write(self, data: bytes) -> None:
        """Append the bytes; raises BrokenPipeError if there are more than ``limit`` in total."""
        if len(self.data) + len(data) > self._limit:
            raise BrokenPipeError
        self.data += data

    async def drain(self) -> None:
        """Let other tasks run."""
        await asyncio.sleep(0)

    @property
    def text(self) -> str:
        """The output as text."""
        return self.data.decode("utf-8", "replace")


class _PausableTransport(asyncio.Transport):
    """The transport of a pipe's StreamReader, which pauses it while its buffer is full."""

    def __init__(self) -> None:
        super().__init__()
        self.flowing = asyncio.Event()
        self.flowing.set()

    def pause_reading(self) -> None:
        self.flowing.clear()

    def resume_reading(self) -> None:
        self.flowing.set()


class Pipe:
    """A pipe between two commands; ``reader`` is its read end."""

    def __init__(self, reader: asyncio.StreamReader | None = None) -> None:
        self.reader = asyncio.StreamReader(limit=PIPE_BYTES) if reader is None else reader
        self._transport = _PausableTransport()
        self.reader.set_transport(self._transport)
        self._reader_closed = False
        self._writer_closed = False
        # The bytes that were written since the reader's last turn, and since the last ``drain``.
        self._batch_bytes = 0
        self._has_new_data = False

    def write(self, data: bytes) -> None:
        """Append the bytes; raises BrokenPipeError if an end is closed."""
        if self._reader_closed or self._writer_closed:
            raise BrokenPipeError
        if data:
            self.reader.feed_data(data)
            self._batch_bytes += len(data)
            self._has_new_data = True

    async def drain(self) -> None:
        """Wait while the pipe is full; raises BrokenPipeError if the reader exits meanwhile.

        A busy writer lets the reader run only after STDIO_BYTES.  As on Linux, a short output is
        therefore complete before ``head -1`` exits, and does not fail under ``pipefail``.
        """
        is_full = not self._transport.flowing.is_set()
        is_busy, self._has_new_data = self._has_new_data, False
        if is_busy and self._batch_bytes < STDIO_BYTES and not is_full:
            return
        self._batch_bytes = 0
        await asyncio.sleep(0)
        await self._transport.flowing.wait()
        if is_full and self._reader_closed:
            raise BrokenPipeError

    def close_write(self) -> None:
        """Close the write end: the reader gets an end of file."""
        self._writer_closed = True
        self.reader.feed_eof()

    def close_read(self) -> None:
        """Close the read end: further writes fail."""
        self._reader_closed = True
        self._transport.flowing.set()


@dataclass(frozen=True, slots=True)
class Command:
    """The description of a command.

    ``run`` gets the words of the command line, including the command's name, and returns the exit
    status.  ``usage`` is the text that the real tool prints for wrong usage, or one line if it is
    never printed; ``busybox_usage`` is the text of busybox's version, if it differs.

    ``on_node`` is True if nodes have the command.  ``in_images`` lists the images that have it:
    ``gnu`` and ``busybox`` mean all images with those tools, other words single images by the last
    part of their name, such as ``netshoot``.  SIGINT cancels an ``interruptible`` command; the
    others check ``ctx.interrupt`` themselves, or never wait.
    """

    run: Callable[[ShellContext, list[str]], Coroutine[Any, Any, int]]
    usage: str
    busybox_usage: str = ""
    on_node: bool = True
    in_images: tuple[str, ...] = ("gnu", "busybox")
    interruptible: bool = False

    def usage_for(self, ctx: ShellContext) -> str:
        """The usage text of the GNU or busybox version, depending on the context."""
        return self.busybox_usage if ctx.style == "busybox" and self.busybox_usage else self.usage


class ShellAtPrompt(NamedTuple):
    """An interactive shell that waits for a line; ``names`` are its builtins and functions."""

    ctx: ShellContext
    aliases: Mapping[str, str]
    names: tuple[str, ...]


class Console:
    """What a terminal with completion shares with the interactive shells that run in it.

    Each of them starts with ``aliases``.  ``at_prompt`` is None while a command runs, including
    one that relays the prompt of a shell on another machine or in a pod.
    """

    def __init__(self, aliases: Mapping[str, str]) -> None:
        self.aliases = aliases
        self.at_prompt: ShellAtPrompt | None = None


@dataclass(slots=True)
class ShellContext:
    """The context in which commands run: a node or a container.

    ``style`` is the kind of tools, "gnu" (nodes, Debian images) or "busybox"; ``tools`` selects
    among versions and output formats that changed over the years.  ``interrupt`` is set by
    SIGINT.  With ``tty``, a shell prints a prompt.  If the user's side edits lines (``podwire
    shell``), ``send_prompt`` asks it for a line, with an empty prompt if a command reads input.
    ``edit(program, name, text)`` opens a text in the user's editor; both are None for no text.

    ``processes`` are those in the background; the owner stops them.  The command that ``is_first``
    is process 1 of a container, which exits with it.  ``prompts`` are the machine's PS1 for
    its user and for root, if they are not those of the style.
    """

    commands: Commands
    kernel: Kernel
    ns: NetNs
    network: StackNetwork
    files: Files
    hostname: str
    env: dict[str, str]
    stdout: ByteSink
    stderr: ByteSink
    clock: Clock
    rng: random.Random
    stdin: asyncio.StreamReader | None = None
    style: str = "gnu"
    tools: Tools = MODERN.tools
    interrupt: asyncio.Event = field(default_factory=asyncio.Event)
    cwd: str = "/"
    # ``$?``; inside a command, ``read_input`` sets it to 1 if a file cannot be read.
    status: int = 0
    depth: int = 0  # of nested shells, which the interpreter limits
    tty: bool = False
    send_prompt: Callable[[str], Awaitable[None]] | None = None
    edit: Callable[[str, str, bytes | None], Awaitable[bytes | None]] | None = None
    processes: Processes = field(default_factory=Processes)
    is_first: bool = False
    prompts: tuple[str, str] = ("", "")
    # Of a container that does not run as root: the numbers of its user and groups.
    uid: int = 0
    groups: tuple[int, ...] = (0,)
    umask: int = DEFAULT_UMASK
    # Of a privileged container: records an Event for a sysctl that is not emulated, which is then
    # no error, so that init containers succeed.
    warn: Callable[[str], None] | None = None
    # False in a container that is not privileged, where /proc/sys is mounted read-only.
    may_set_sysctls: bool = True
    # The shell that runs, the path by which it was called, its script, if that is a file, and the
    # line of the command.
    shell: str = "sh"
    shell_path: str = ""
    script: str = ""
    line: int = 1
    # True if an enclosing shell waits for the background jobs that write to its output.
    is_in_shell: bool = False
    # The node's log, for the tracebacks of internal errors.
    log: logging.Logger = field(default_factory=lambda: logging.getLogger("podwire.shell"))
    # Of a machine: where it reaches the cluster's etcd without credentials, or "".
    etcd_endpoints: str = ""
    console: Console | None = None
    # Loads the parsers of the cluster's control protocols, for tcpdump.
    message_parsers: Callable[[], tuple[MessageParser, ...]] = tuple
    # The sleep in each iteration of a shell's loop; with 0, an endless loop stops virtual time.
    loop_pause_s: float = 0.0

    @property
    def has_bash(self) -> bool:
        """Whether the shell is bash: by its name, or as every shell with GNU tools here."""
        return self.style != "busybox" or self.shell == "bash"

    def out(self, text: str) -> None:
        """Write text to standard output."""
        self.stdout.write(text.encode("utf-8", "surrogateescape"))

    def err(self, text: str) -> None:
        """Write text to standard error."""
        self.stderr.write(text.encode("utf-8", "surrogateescape"))

    def complain(self, text: str, builtin: str = "") -> None:
        """Print an error of the shell, or of a builtin, with its place as ash, dash and bash do."""
        name = self.script or self.shell_path or self.shell
        command = f"{builtin}: " if builtin else ""
        if self.style == "busybox":
            place = command + (f"line {self.line}: " if self.script else "")
        elif self.shell == "bash":
            text = text.replace(": not found", ": command not found")
            place = f"line {self.line}: {command}" if self.script else command
        else:
            place = f"{self.line}: {command}"
        self.err(f"{name}: {place}{text}\n")

    def path(self, name: str) -> str:
        """The absolute path of a file on the command line."""
        return posixpath.join(self.cwd, name)

    async def read(self) -> bytes:
        """Read from standard input what is available; waits for input, returns b"" at its end."""
        if self.stdin is None:
            return b""
        if self.send_prompt is None:
            return await self.stdin.read(READ_BYTES)
        await self.send_prompt("")
        data = await self.stdin.read(READ_BYTES)
        return b"" if data == f"{END_OF_INPUT}\n".encode() else data

    def redirected(
        self,
        *,
        stdin: asyncio.StreamReader | None = None,
        stdout: ByteSink | None = None,
        stderr: ByteSink | None = None,
    ) -> ShellContext:
        """A copy with other streams; the variables are shared, not copied."""
        same_stdin = stdin is None or stdin is self.stdin
        return replace(
            self,
            tty=self.tty and same_stdin,
            send_prompt=self.send_prompt if same_stdin else None,
            stdin=stdin if stdin is not None else self.stdin,
            stdout=stdout if stdout is not None else self.stdout,
            is_in_shell=self.is_in_shell and stdout is None,
            stderr=stderr if stderr is not None else self.stderr,
        )

    def subshell(self) -> ShellContext:
        """A copy with its own variables and working directory."""
        return replace(self, env=dict(self.env), depth=self.depth + 1)


def whole_number(text: str) -> int | None:
    """The value of up to 18 decimal digits, None for any other text."""
    return int(text) if text.isascii() and text.isdigit() and len(text) <= MAX_DIGITS else None


def parse_seconds(text: str) -> float | None:
    """A number of seconds; None unless it is finite and not negative, as timers require."""
    try:
        value = float(text)
    except ValueError:
        return None
    return value if 0 <= value < float("inf") else None


def os_error_text(error: OSError) -> str:
    """The text of the error's errno, such as ``No such file or directory``."""
    if reason := getattr(error, "reason", ""):  # a TLS error, whose errno is OpenSSL's
        return str(reason)
    if linux.errno_of(error) > 0 and error.strerror != "not emulated":
        return linux.reason(error)
    return error.strerror or type(error).__name__
