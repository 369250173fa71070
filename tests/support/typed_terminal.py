"""A terminal in which a test types as a person does, and reads what is printed."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import struct
import termios
import time
from typing import TYPE_CHECKING, Self

import pytest

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# Wide enough that no line is wrapped.
COLUMNS = 1000
ANSWER_S = 30.0
PROMPT = r"[$#%] "


class TypedTerminal:
    """A program on a dedicated terminal, as a context manager that hangs up on exit.

    ``type`` waits for the next prompt, the text ``PROMPT`` at the end of the last line.
    """

    def __init__(self, argv: Sequence[str], env: Mapping[str, str], prompt: str = PROMPT) -> None:
        self._prompt = re.compile(rf"^.*{prompt}\Z", re.MULTILINE)
        self._pid, self._screen = pty.fork()
        if self._pid == 0:
            os.execvpe(argv[0], [*argv], {**env, "TERM": "dumb"})
        fcntl.ioctl(self._screen, termios.TIOCSWINSZ, struct.pack("HHHH", 50, COLUMNS, 0, 0))
        # The prompt that waits for a line now.
        self.prompt = ""
        self._until(self._prompt)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        os.close(self._screen)
        os.waitpid(self._pid, 0)

    def type(self, line: str) -> str:
        """Type a line and return what it prints up to the next prompt, with blanks for tabs."""
        os.write(self._screen, f"{line}\n".encode())
        return self._printed(line, self._until(self._prompt))

    def type_until(self, line: str, seen: str) -> str:
        """Type a line, press Ctrl-C when the regular expression ``seen`` is on the screen."""
        os.write(self._screen, f"{line}\n".encode())
        text = self._until(re.compile(seen))
        os.write(self._screen, b"\x03")
        return self._printed(line, text + self._until(self._prompt))

    def _printed(self, line: str, text: str) -> str:
        text = text.expandtabs().removeprefix(line.expandtabs()).removeprefix("\n")
        return text.removesuffix(self.prompt)

    def _until(self, wanted: re.Pattern[str]) -> str:
        """What appears on the screen up to the expression."""
        text, deadline = "", time.monotonic() + ANSWER_S
        data = b""
        while (found := wanted.search(text)) is None:
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self._screen], [], [], left)[0]:
                pytest.fail(f"no {wanted.pattern!r} within {ANSWER_S:.0f} s after:\n{text}")
            try:
                data += os.read(self._screen, 65536)
            except OSError:  # the program has exited
                pytest.fail(f"the program ended before {wanted.pattern!r}:\n{text}")
            text = data.decode("utf-8", "replace").replace("\r\n", "\n")
        if wanted is self._prompt:
            self.prompt = found[0]
        return text
