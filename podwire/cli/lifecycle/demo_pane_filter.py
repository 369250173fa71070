"""Fits a component's log into its pane of ``podwire demo --tmux``.

Run as a program, it reads the log from stdin.  Its arguments are the component's name, and the
terminal of the window that shows the unchanged lines of all components.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import sys
import textwrap
from collections import deque
from typing import Final

from podwire.emulator.base.text.event_colors import allows_color, colored

_LOG_LINE: Final = re.compile(
    r"(?P<time>\d\d:\d\d:\d\d)\.\d{3} (?P<level>[A-Z]) (?P<logger>\S+): (?P<message>.*)"
)
# A pane shows only the warnings and errors of these, which would push the routes out of view.
_QUIET_DAEMONS: Final = ("kubelet", "kube-proxy")
_INDENT: Final = "    "
# A narrower pane has no room for the time in front of an IPv4 route.
MIN_COLUMNS_FOR_TIME: Final = 88
# The lines that are wrapped again when the pane's size changes; as many as tmux's history has.
MAX_LINES: Final = 2000
# A longer line is split.
MAX_LINE_BYTES: Final = 65536
_CLEAR_SCREEN_AND_HISTORY: Final = "\x1b[H\x1b[2J\x1b[3J"


def pane_rows(line: str, component: str, columns: int) -> list[str]:
    """Return the rows for a line: without what the pane's title says, and wrapped at words."""
    found = _LOG_LINE.fullmatch(line)
    if found is None:
        return [line]
    time, level, logger, message = found.groups()
    daemon = "" if logger == component else logger.removeprefix(f"{component}.")
    # The component itself reports when all its daemons are ready.
    is_progress = bool(daemon) and message.startswith("ready:")
    is_routine = is_progress or message.startswith("lease renewed:")
    if level == "I" and (is_routine or daemon.partition(".")[0] in _QUIET_DAEMONS):
        return []
    time = time if columns >= MIN_COLUMNS_FOR_TIME else ""
    words = (time, "" if level == "I" else level, f"{daemon}:" if daemon else "", message)
    return textwrap.wrap(
        " ".join(filter(None, words)),
        columns,
        subsequent_indent=_INDENT,
        break_on_hyphens=False,
    )


class Pane:
    """Prints lines without an empty row below them, for which a small pane has no room."""

    def __init__(self, component: str, log_terminal: str) -> None:
        self._component = component
        self._complete_log = os.open(log_terminal, os.O_WRONLY | os.O_NOCTTY)
        self._has_color = allows_color(os.environ)
        self._lines: deque[str] = deque(maxlen=MAX_LINES)
        self._separator = ""

    def add(self, line: str) -> None:
        """Print a line in the pane and in the window of logs."""
        with contextlib.suppress(OSError):  # the user has closed that window
            os.write(self._complete_log, f"{self._in_color(line, line)}\n".encode())
        self._lines.append(line)
        self._print(line)
        sys.stdout.flush()

    def redraw(self) -> None:
        """Print the lines again, for the pane's current width."""
        sys.stdout.write(_CLEAR_SCREEN_AND_HISTORY)
        self._separator = ""
        for line in self._lines:
            self._print(line)
        sys.stdout.flush()

    def _print(self, line: str) -> None:
        for row in pane_rows(line, self._component, os.get_terminal_size().columns):
            sys.stdout.write(self._separator + self._in_color(row, line))
            self._separator = "\n"

    def _in_color(self, text: str, line: str) -> str:
        found = _LOG_LINE.fullmatch(line)
        return colored(text, found["message"]) if found and self._has_color else text


async def main(component: str, log_terminal: str) -> None:
    """Copy stdin to the pane and to the window of logs."""
    pane = Pane(component, log_terminal)
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGWINCH, pane.redraw)
    # Unlike a blocking read, the thread lets the pane be redrawn while the component is quiet.
    while line := await asyncio.to_thread(sys.stdin.buffer.readline, MAX_LINE_BYTES):
        pane.add(line.decode(errors="replace").rstrip("\n"))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
