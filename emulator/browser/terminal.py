"""The page's terminal: turns keys into lines for a shell, and its output into text for xterm.js."""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.browser.line_editor import ESCAPE_SEQUENCE, KEY, LineEditor, position_after
from podwire.emulator.userland.shell.context import END_OF_INPUT, INTERRUPT

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.emulator.userland.shell.context import Pipe

# Keys that no program has read yet; a pasted manifest fits.
MAX_TYPE_AHEAD_CHARS: Final = 256 * 1024
# Programs wait while this much output has not been taken.
MAX_PENDING_CHARS: Final = 8192
# A longer last line of output is not a prompt, and is not redrawn.
MAX_PROMPT_CHARS: Final = 1024
_CLEAR_SCREEN: Final = "\x1b[H\x1b[2J"


class Terminal:
    """A ``ByteSink`` for the shell, and the source of its ``stdin`` and ``interrupt``.

    As with readline, keys are edited only while a program requests a line; others wait.
    """

    stdin: Pipe  # each shell brings a new one

    def __init__(self) -> None:
        self.interrupt = asyncio.Event()
        self._editor = LineEditor()
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._keys = self._pending = self._last_line = ""
        self._taken = asyncio.Event()
        # That of the line being read: empty if a command reads it, None if nothing does.
        self._prompt: str | None = None
        # A pod's terminal is attached, and it has responded since the last Ctrl-C.
        self._is_remote = self._has_responded = False

    def write(self, data: bytes) -> None:
        """Show a program's output, in front of the line that is being typed."""
        text = self._decoder.decode(data)
        self._has_responded |= bool(data)
        if self._editor.line:
            self._pending += self._editor.hide()
        self._print(text)
        self._show_line()

    async def drain(self) -> None:
        """Wait while the page is behind."""
        await asyncio.sleep(0)
        while len(self._pending) > MAX_PENDING_CHARS:
            self._taken.clear()
            await self._taken.wait()

    def take_output(self) -> str:
        """Return the text that the page has not received yet."""
        text, self._pending = self._pending, ""
        self._taken.set()
        return text

    async def request_line(self, prompt: str) -> None:
        """See ``ShellContext.send_prompt``."""
        self.write(prompt.encode(errors="replace"))
        self._prompt = prompt
        self._read_keys()

    @property
    def is_at_prompt(self) -> bool:
        """Whether a shell waits for a line."""
        return bool(self._prompt)

    def end_input(self) -> None:
        """Send Ctrl-D to the program that reads; a partial line stays for the next one."""
        self.write(b"\n" if self._last_line else b"")
        self._submit(f"{END_OF_INPUT}\n")

    @contextlib.contextmanager
    def attached(self) -> Generator[None]:
        """Pass Ctrl-C to a pod's terminal during this block, as long as that responds."""
        self._is_remote = self._has_responded = True
        try:
            yield
        finally:
            self._is_remote = False

    def resize(self, columns: int) -> None:
        """Redraw the line for another width."""
        self._editor.columns = max(columns, 2)
        self.write(b"")

    def type(self, keys: str) -> None:
        """Handle keys or pasted text."""
        if INTERRUPT in keys:
            self._keys, keys = "", keys.rpartition(INTERRUPT)[2]
            self._interrupt()
        # A lone Tab asks for completion, which the shell lacks; a pasted one is text.
        if keys == "\t":
            self._pending += "\a"
        elif len(self._keys) + len(keys) > MAX_TYPE_AHEAD_CHARS:
            self._reject(f"at most {MAX_TYPE_AHEAD_CHARS} characters can be typed ahead")
        else:
            self._keys += keys
            self._read_keys()

    def _read_keys(self) -> None:
        while self._prompt is not None and (found := KEY.match(self._keys)):
            key, self._keys, line = found[0], self._keys[found.end() :], self._editor.line
            if key[0] in "\r\n":
                self._end_line("", remember=True)
                self._submit(f"{line}\n")
            elif key == END_OF_INPUT and not line:
                self.end_input()
            elif key == "\f":
                self._pending += self._editor.hide() + _CLEAR_SCREEN + self._last_line
                self._show_line()
            else:
                try:
                    self._pending += self._editor.press(key)
                except OverflowError as error:
                    self._reject(str(error))

    def _reject(self, reason: str) -> None:
        """Discard the input: the rest of a truncated script must not run."""
        self._keys = ""
        self._interrupt(f"\npodwire: input discarded: {reason}")

    def _interrupt(self, echo: str = "^C") -> None:
        if self._is_remote and self._has_responded and self._prompt is not None:
            self._has_responded = False
            self._pending += self._editor.finish(remember=False)
            self._submit(INTERRUPT)  # the pod echoes it
            return
        self._end_line(echo, remember=False)
        if self._prompt:
            self._submit(f"{INTERRUPT}\n")
        else:
            self._prompt = None
            # A shell clears the interrupt when it reads a line, so let it read a pending one.
            asyncio.get_running_loop().call_soon(self.interrupt.set)

    def _end_line(self, echo: str, *, remember: bool) -> None:
        self._pending += self._editor.finish(remember=remember)
        self._print(f"{echo}\n")
        self._show_line()

    def _submit(self, text: str) -> None:
        self._prompt = None
        self.stdin.write(text.encode(errors="replace"))

    def _print(self, text: str) -> None:
        self._pending += text.replace("\n", "\r\n")
        last = re.split(r"[\r\n]|\x1b\[H", self._last_line + text[-MAX_PROMPT_CHARS:])[-1]
        self._last_line = re.sub(ESCAPE_SEQUENCE, "", last)[-MAX_PROMPT_CHARS:].expandtabs()

    def _show_line(self) -> None:
        _, column = position_after(self._last_line, 0, self._editor.columns)
        self._pending += self._editor.show(column)
