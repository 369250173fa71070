"""A terminal as the cluster sees it: it takes programs' output, and gives them whole lines.

Keys and the editing of a line are the job of the ``console``, outside the simulation.
"""

from __future__ import annotations

import abc
import asyncio
import codecs
import collections
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import END_OF_INPUT, INTERRUPT

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from podwire.emulator.userland.shell.context import Pipe, ShellContext

# The speed of the terminal in the cluster's time, which leaves the page responsive during 'yes'.
OUTPUT_CHARS_PER_S: Final = 200_000
# Programs wait for the terminal each time that they have written this much.
BUFFER_CHARS: Final = 8192
ESCAPE_SEQUENCE: Final = r"\x1b(?:\[[0-?]*[ -/]*[@-~]|O.|[^\x00-\x1f])"


class Display(abc.ABC):
    """Shows a terminal to someone; it must not change the simulation."""

    @abc.abstractmethod
    def print(self, text: str) -> None:
        """Show a program's output."""

    def print_report(self, text: str) -> None:
        """Show a report of ``podwire``, which a display may wrap to its width."""
        self.print(text)

    def echo(self, line: str) -> None:
        """Show a line that a program has read."""
        self.print(f"{line}\n")

    def abandon_line(self) -> None:
        """Leave the line that is being typed, if anyone types."""
        return

    def prompted(self) -> None:
        """Notice that a program waits for a line."""
        return


class Terminal:
    """A ``ByteSink`` for the shell, and the source of its ``stdin`` and ``interrupt``."""

    stdin: Pipe  # each shell brings a new one

    def __init__(self, display: Display) -> None:
        self.interrupt = asyncio.Event()
        # That of the line being read: empty if a command reads it, None if nothing does.
        self.prompt: str | None = None
        # The context with which the current shell was started.
        self.context: ShellContext | None = None
        self._display = display
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        # Lines that no program has requested yet; the input log's limits bound them.
        self._lines: collections.deque[str] = collections.deque()
        self._buffered_chars = 0
        self._is_line_empty = True
        # A pod's terminal is attached, and it has responded since the last Ctrl-C.
        self._is_remote = self._has_responded = False

    @property
    def is_at_prompt(self) -> bool:
        """Whether a shell waits for a line."""
        return bool(self.prompt)

    def write(self, data: bytes) -> None:
        """Show a program's output."""
        self._show(data, self._display.print)

    def write_report(self, text: str) -> None:
        """Show a report of ``podwire``; for the simulation, this is the same as ``write``."""
        self._show(text.encode("utf-8", "surrogateescape"), self._display.print_report)

    def _show(self, data: bytes, print_text: Callable[[str], None]) -> None:
        self._has_responded |= bool(data)
        if text := self._decoder.decode(data):
            self._buffered_chars += len(text)
            self._is_line_empty = text.endswith(("\n", "\r"))
            print_text(text)

    async def drain(self) -> None:
        """Wait for the terminal, if its buffer is full."""
        chars = self._buffered_chars if self._buffered_chars > BUFFER_CHARS else 0
        self._buffered_chars -= chars
        await asyncio.sleep(chars / OUTPUT_CHARS_PER_S)

    async def request_line(self, prompt: str) -> None:
        """See ``ShellContext.send_prompt``."""
        self.write(prompt.encode(errors="replace"))
        self.prompt = prompt
        if self._lines:
            self._pass_line(self._lines.popleft())
        else:
            self._display.prompted()

    def enter(self, line: str) -> None:
        """Give a line to the next program that requests one; END_OF_INPUT stands for Ctrl-D."""
        if self.prompt is None:
            self._lines.append(line)
        else:
            self._pass_line(line)

    def end_input(self) -> None:
        """Send Ctrl-D to the program that reads; a partial line stays for the next one."""
        self.write(b"" if self._is_line_empty else b"\n")
        self._submit(f"{END_OF_INPUT}\n")

    @contextlib.contextmanager
    def attached(self) -> Generator[None]:
        """Pass Ctrl-C to a pod's terminal during this block, as long as that responds."""
        self._is_remote = self._has_responded = True
        try:
            yield
        finally:
            self._is_remote = False

    def send_interrupt(self) -> None:
        """Handle Ctrl-C."""
        self._lines.clear()
        self._display.abandon_line()
        if self._is_remote and self._has_responded and self.prompt is not None:
            self._has_responded = False
            self._submit(INTERRUPT)  # the pod echoes it
            return
        self._display.print("^C\n")
        self._is_line_empty = True
        if self.prompt:
            self._submit(f"{INTERRUPT}\n")
        else:
            self.prompt = None
            # A shell clears the interrupt when it reads a line, so let it read a pending one.
            asyncio.get_running_loop().call_soon(self.interrupt.set)

    def _pass_line(self, line: str) -> None:
        if line == END_OF_INPUT:
            self.end_input()
            return
        self._display.echo(line)
        self._is_line_empty = True
        self._submit(f"{line}\n")

    def _submit(self, text: str) -> None:
        self.prompt = None
        self.stdin.write(text.encode(errors="replace"))
