"""Fits a component's log into its pane of ``podwire demo --tmux``.

Run as a program, it reads the log from stdin.  Its arguments are the component's name, and the
terminal of the window that shows the unchanged lines of all components.
"""

from __future__ import annotations

import contextlib
import os
import re
import sys
import textwrap
from typing import Final

_LOG_LINE: Final = re.compile(
    r"(?P<time>\d\d:\d\d:\d\d)\.\d{3} (?P<level>[A-Z]) (?P<logger>\S+): (?P<message>.*)"
)
# A pane shows only the warnings and errors of these, which would push the routes out of view.
_QUIET_DAEMONS: Final = ("kubelet", "kube-proxy")
_INDENT: Final = "    "
# A narrower pane has no room for the time in front of an IPv4 route.
MIN_COLUMNS_FOR_TIME: Final = 88


def pane_rows(line: str, component: str, columns: int) -> list[str]:
    """Return the rows for a line: without what the pane's title says, and wrapped at words."""
    found = _LOG_LINE.fullmatch(line)
    if found is None:
        return [line]
    time, level, logger, message = found.groups()
    daemon = "" if logger == component else logger.removeprefix(f"{component}.")
    # The component itself reports when all its daemons are ready.
    is_progress = bool(daemon) and message.startswith("ready:")
    if level == "I" and (is_progress or daemon.partition(".")[0] in _QUIET_DAEMONS):
        return []
    time = time if columns >= MIN_COLUMNS_FOR_TIME else ""
    words = (time, "" if level == "I" else level, f"{daemon}:" if daemon else "", message)
    return textwrap.wrap(
        " ".join(filter(None, words)),
        columns,
        subsequent_indent=_INDENT,
        break_long_words=False,
        break_on_hyphens=False,
    )


def main(component: str, log_terminal: str) -> None:
    """Copy stdin to the pane and to the window of logs."""
    complete_log = os.open(log_terminal, os.O_WRONLY | os.O_NOCTTY)
    for line in sys.stdin.buffer:
        with contextlib.suppress(OSError):  # the user has closed that window
            os.write(complete_log, line)
        text = line.decode(errors="replace").rstrip("\n")
        for row in pane_rows(text, component, os.get_terminal_size().columns):
            print(row, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
