"""A terminal as the user sees it: turns keys into inputs, and output into text for xterm.js.

It is outside the simulation.  Only finished lines, Ctrl-C and Ctrl-D reach the cluster and its
input log, so editing, completion and the size of the window never change a run.
"""

from __future__ import annotations

import collections
import re
from typing import TYPE_CHECKING, Final

from podwire.apps.browser.core.input_log import Kind
from podwire.apps.browser.line_editor import KEY, LineEditor, position_after
from podwire.cli.virtual_shell.terminal import ESCAPE_SEQUENCE, Display
from podwire.diagnosis.core.output.wrapping import wrap_report
from podwire.emulator.userland.shell.context import END_OF_INPUT, INTERRUPT

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.apps.browser.completion import Completion

# Keys that no program has read yet; a pasted manifest fits.
MAX_TYPE_AHEAD_CHARS: Final = 256 * 1024
# Of the output that the page has not taken, as during a replay, older text is dropped beyond this.
MAX_PENDING_CHARS: Final = 512 * 1024
# A longer last line of output is not a prompt, and is not redrawn.
MAX_PROMPT_CHARS: Final = 1024
# Clicked commands that wait for the prompt; no lesson shows this many.
MAX_OFFERED: Final = 100
_CONTINUATION_PROMPT: Final = "> "
_CLEAR_SCREEN: Final = "\x1b[H\x1b[2J"


class Console(Display):
    """Draws a terminal.  As with readline, keys are edited only while a line is read."""

    def __init__(
        self,
        prompt: Callable[[], str | None],
        submit: Callable[[Kind, str], None],
        complete: Callable[[str], Completion],
    ) -> None:
        """``prompt`` returns the terminal's prompt, or None while no program reads a line.

        ``submit`` passes an input to the cluster.
        """
        self._complete_word = complete
        # Whether the last key was a Tab that could not complete its word.
        self._is_ambiguous = False
        self._prompt = prompt
        self._submit_input = submit
        self._editor = LineEditor()
        # The keys that were typed ahead, and the output since the last newline, such as a prompt.
        self._keys = self._last_line = ""
        self._pending: collections.deque[str] = collections.deque()
        self._pending_chars = 0
        # The inputs that are on their way to the terminal; further keys wait for their effect.
        self._submitted = 0
        # The commands that the user has clicked, and that have not been typed yet.
        self.offered: collections.deque[str] = collections.deque()
        # The last of them, until the user presses a key.
        self._last_offer = ""

    @property
    def line(self) -> str:
        """What the user has typed and not entered yet."""
        return self._editor.line

    def print(self, text: str) -> None:
        """Show a program's output, in front of the line that is being typed."""
        if not self._editor.is_blank:
            self._draw(self._editor.hide())
        self._draw(text.replace("\n", "\r\n"))
        last = re.split(r"[\r\n]|\x1b\[H", self._last_line + text[-MAX_PROMPT_CHARS:])[-1]
        self._last_line = re.sub(ESCAPE_SEQUENCE, "", last)[-MAX_PROMPT_CHARS:].expandtabs()
        self._show_line()

    def print_report(self, text: str) -> None:
        """See ``Display``."""
        self.print(wrap_report(text, self._editor.columns))

    def echo(self, line: str) -> None:
        """Show a line that a program has read; in a replay, nobody has typed it."""
        if line == self._editor.line:
            self._draw(self._editor.finish(remember=True))
            self.print("\n")
        else:
            self._editor.remember(line)
            self.print(line.replace("\t", " ") + "\n")

    def abandon_line(self) -> None:
        """See ``Display``."""
        self._draw(self._editor.finish(remember=False))

    def prompted(self) -> None:
        """Edit the keys that were typed ahead."""
        self._read_keys()

    def delivered(self) -> None:
        """Notice that a submitted input has reached the terminal."""
        self._submitted = max(self._submitted - 1, 0)
        self._read_keys()

    def take_output(self) -> str:
        """Return the text that the page has not received yet."""
        text = "".join(self._pending)
        self._pending.clear()
        self._pending_chars = 0
        return text

    def resize(self, columns: int) -> None:
        """Redraw the line for another width."""
        self._editor.columns = max(columns, 2)
        self.print("")

    def type(self, keys: str) -> None:
        """Handle keys or pasted text."""
        self._last_offer = ""
        if INTERRUPT in keys:
            self._keys, keys = "", keys.rpartition(INTERRUPT)[2]
            self._submit(Kind.INTERRUPT)
        was_ambiguous, self._is_ambiguous = self._is_ambiguous, False
        # A lone Tab asks for completion, where a command begins; a pasted one is text.
        if keys == "\t" and self._is_at_command():
            self._complete(lists=was_ambiguous)
        elif len(self._keys) + len(keys) > MAX_TYPE_AHEAD_CHARS:
            self._reject(f"at most {MAX_TYPE_AHEAD_CHARS} characters can be typed ahead")
        else:
            self._keys += keys
            self._read_keys()

    def offer(self, command: str) -> None:
        """Type a clicked command, without Enter, as soon as that would replace nothing."""
        is_double_click = command == self._last_offer
        if is_double_click or len(self.offered) >= MAX_OFFERED:
            return
        self._last_offer = command
        self.offered.append(command)
        self._read_keys()

    def _is_at_command(self) -> bool:
        return not self._submitted and self._prompt() not in (None, "", _CONTINUATION_PROMPT)

    def _complete(self, *, lists: bool) -> None:
        """Complete the word before the cursor, or list its candidates, as readline does."""
        from podwire.apps.browser.completion import in_columns

        found = self._complete_word(self._editor.before_cursor)
        self._is_ambiguous = bool(found.candidates)
        if found.insertion:
            try:
                self._draw(self._editor.insert(found.insertion))
            except OverflowError:
                self._draw("\a")
        elif lists and found.candidates:
            table = in_columns(found.candidates, self._editor.columns)
            self.print(f"{self._editor.line}\n{table}{self._last_line}")
        else:
            self._draw("\a")

    def _read_keys(self) -> None:
        while not self._submitted and self._prompt() is not None:
            if self.offered and not self._keys and self._editor.is_blank and self._is_at_command():
                self._keys = self.offered.popleft()
            if (found := KEY.match(self._keys)) is None:
                return
            key, self._keys, line = found[0], self._keys[found.end() :], self._editor.line
            if key[0] in "\r\n":
                self._submit(Kind.COMMAND if self._is_at_command() else Kind.LINE, line)
            elif key == END_OF_INPUT and self._editor.is_blank:
                self._submit(Kind.END_OF_INPUT)
            elif key == "\f":
                self._draw(self._editor.hide() + _CLEAR_SCREEN + self._last_line)
                self._show_line()
            else:
                try:
                    self._draw(self._editor.press(key))
                except OverflowError as error:
                    self._reject(str(error))

    def _reject(self, reason: str) -> None:
        """Discard the input: the rest of a truncated script must not run."""
        self._keys = ""
        self.abandon_line()
        self.print(f"\npodwire: input discarded: {reason}\n")
        self._submit(Kind.INTERRUPT)

    def _submit(self, kind: Kind, text: str = "") -> None:
        self._submitted += 1
        self._submit_input(kind, text)

    def _show_line(self) -> None:
        _, column = position_after(self._last_line, 0, self._editor.columns)
        self._draw(self._editor.show(column))

    def _draw(self, text: str) -> None:
        if not text:
            return
        self._pending.append(text)
        self._pending_chars += len(text)
        while self._pending_chars > MAX_PENDING_CHARS and len(self._pending) > 1:
            self._pending_chars -= len(self._pending.popleft())
