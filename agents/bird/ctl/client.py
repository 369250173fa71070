"""BIRD's clients ``birdc`` and ``birdcl`` as commands of a node."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.ctl.core.completion import complete, help_text
from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.aio.unix_streams import open_unix
from podwire.emulator.userland.shell.context import END_OF_INPUT, INTERRUPT, Command
from podwire.emulator.userland.shell.input import input_lines

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping
    from pathlib import Path

    from podwire.emulator.userland.shell.context import ShellContext

# Where the socket is in the calico-node container.
SOCKETS: Final = ("/var/run/calico/bird.ctl", "/run/calico/bird.ctl")
SOCKETS6: Final = ("/var/run/calico/bird6.ctl", "/run/calico/bird6.ctl")
# The longest line of a reply: an AS_PATH that fills a message has some 10,000 numbers.
MAX_LINE: Final = 256 * 1024
PROMPT: Final = "bird> "
USAGE: Final = "Usage: birdc [-s <control-socket>] [-v] [-r] [-l]"
EXIT_SIGINT: Final = 130
# By the code of a reply's line: the state before and after, and the command that takes it back.
_CHANGES: Final = {
    "0003": ("running", "reconfigured", ""),
    "0007": ("running", "shut down", ""),
    "0009": ("enabled", "disabled", "enable"),
    "0011": ("disabled", "enabled", "disable"),
    "0012": ("enabled", "restarted", ""),
}


def client_command(
    socket: Path, paths: tuple[str, ...] = SOCKETS, others: Mapping[str, Path] | None = None
) -> Command:
    """Return the command for the daemon with this control socket on the host.

    ``paths`` are the socket's names on the machine; the first is the default.  ``others`` are the
    sockets of further daemons that ``-s`` can name.
    """
    sockets = {**(others or {}), **dict.fromkeys(paths, socket)}

    async def run(ctx: ShellContext, argv: list[str]) -> int:
        try:
            name, flags, words = _parse(argv[1:], paths[0])
        except UsageError as error:
            ctx.err(f"{argv[0]}: {error}\n{USAGE}\n")
            return 1
        try:
            if name not in sockets:
                raise linux.error(linux.ENOENT)
            reader, writer = await open_unix(str(sockets[name]), limit=MAX_LINE)
        except OSError as error:
            reason = linux.reason(error) if linux.errno_of(error) else error
            ctx.err(f"Unable to connect to server control socket ({name}): {reason}\n")
            return 1
        try:
            program = (argv[0],) if name == paths[0] else (argv[0], "-s", name)
            client = _Client(ctx, reader, writer, verbose="v" in flags, program=program)
            await client.print_reply()
            if "r" in flags:
                await client.send("restrict")
            if words:
                return await client.execute(" ".join(words))
            return await client.interact()
        except ConnectionResetError, EOFError:
            ctx.err("Connection closed by server\n")
            return 1
        finally:
            writer.close()

    return Command(run, usage=USAGE, interruptible=True)


def _parse(words: list[str], path: str) -> tuple[str, set[str], list[str]]:
    """The socket's path, the flags and the BIRD command."""
    flags = set()
    while words and words[0].startswith("-") and len(words[0]) > 1:
        letters = words.pop(0)[1:]
        if letters == "-":
            break
        while letters:
            letter, letters = letters[0], letters[1:]
            if letter == "s":
                if not letters and not words:
                    raise UsageError("option requires an argument -- 's'")
                path, letters = letters or words.pop(0), ""
            elif letter in "vrl":
                flags.add(letter)
            else:
                raise UsageError(f"invalid option -- '{letter}'")
    return path, flags, words


class _Client:
    """One session with the daemon."""

    def __init__(
        self,
        ctx: ShellContext,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        *,
        verbose: bool,
        program: tuple[str, ...],
    ) -> None:
        """``program`` are the words that reach this daemon, for the journal of changes."""
        self._program = program
        # The lines of the current reply that report a change.
        self._changes: list[str] = []
        self._ctx = ctx
        self._reader = reader
        self._writer = writer
        self._verbose = verbose

    async def execute(self, line: str) -> int:
        """Send a command, which may be abbreviated, and print the reply; returns the exit code."""
        try:
            await self.send(complete(line))
        except UsageError as error:
            self._ctx.out(f"{error}\n")
        return 0

    async def send(self, line: str) -> None:
        """Send a whole command and print the reply."""
        self._writer.write(f"{line}\n".encode())
        await self._writer.drain()
        try:
            await self.print_reply()
        finally:
            self._record(line)

    def _record(self, command: str) -> None:
        """Add to the journal what the daemon has reported as done."""
        lines, self._changes = self._changes, []
        if not lines:
            return
        from podwire.emulator.userland.shell.changes.requests import Request, record_requests

        requests = []
        for line in lines:
            before, after, opposite = _CHANGES[line[:4]]
            name = line[5:].rpartition(": ")[0]
            subject = " ".join(filter(None, (self._program[-1].replace("birdcl", "birdc"), name)))
            if opposite:
                undo = (*self._program, opposite, name)
                requests.append(Request("bird", subject, before, after, undo))
            else:
                requests.append(Request("bird", subject, before, after, lasts=lambda: False))
        record_requests(self._ctx, (*self._program, *command.split()), requests)

    async def print_reply(self) -> None:
        """Print a reply to its end; raises EOFError if the daemon closes the connection before."""
        while self._print(await self._reader.readline()):
            await self._ctx.stdout.drain()

    def _print(self, data: bytes) -> bool:
        """Print a line of the daemon; False if it ends a reply."""
        if not data:
            raise EOFError
        line = data.decode("utf-8", "replace").rstrip("\n")
        if line.startswith("+"):  # a log message that ``echo`` requested
            self._ctx.out(f">>> {line[1:]}\n")
            return True
        if line.startswith(" "):
            self._ctx.out(f"{'     ' if self._verbose else ''}{line[1:]}\n")
            return True
        if line[:4] in _CHANGES:
            self._changes.append(line)
        if not line.startswith("0000"):
            self._ctx.out(f"{line if self._verbose else line[5:]}\n")
        return line[4:5] == "-"

    async def interact(self) -> int:
        """Execute the lines of the input; returns the exit code."""
        ctx = self._ctx
        lines = input_lines(replace(ctx, send_prompt=None), (), "birdc")
        await self._prompt()
        while (line := await self._next_line(lines)) is not None:
            if line == INTERRUPT:
                return EXIT_SIGINT
            if line == END_OF_INPUT:
                break
            if ctx.send_prompt is None and not ctx.tty:
                ctx.out(f"{line}\n")
            command = line.strip()
            if command in ("quit", "exit"):
                return 0
            if command == "help":
                ctx.out("Press `?' for context sensitive help.\n")
            elif command.endswith("?"):
                self._help(command[:-1])
            elif command:
                await self.execute(command)
            await self._prompt()
        ctx.out("\n")
        return 0

    async def _next_line(self, lines: AsyncIterator[str]) -> str | None:
        """Wait for a line of the input, None at its end; print log messages meanwhile."""

        async def read() -> str | None:
            return await anext(lines, None)

        typed = asyncio.create_task(read(), name="birdc.input")
        message = asyncio.create_task(self._reader.readline(), name="birdc.log")
        try:
            while not typed.done():
                await asyncio.wait({typed, message}, return_when=asyncio.FIRST_COMPLETED)
                if message.done():
                    self._print(message.result())
                    await self._ctx.stdout.drain()
                    message = asyncio.create_task(self._reader.readline(), name="birdc.log")
            return typed.result()
        finally:
            # Only one task may read at a time; what has arrived stays in the reader.
            for task in (typed, message):
                task.cancel()
            await asyncio.wait({typed, message})

    def _help(self, beginning: str) -> None:
        try:
            self._ctx.out(f"{help_text(beginning)}\n")
        except UsageError as error:
            self._ctx.out(f"{error}\n")

    async def _prompt(self) -> None:
        if self._ctx.send_prompt is not None:
            await self._ctx.stdout.drain()
            await self._ctx.send_prompt(PROMPT)
        else:
            self._ctx.out(PROMPT)
