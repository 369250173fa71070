"""Copies a program's output to this process's standard streams and to a log."""

from __future__ import annotations

import contextlib
import fcntl
import os
import select
import termios
import threading
import time
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

CHUNK_BYTES: Final = 64 * 1024
NAMES: Final = {1: "stdout", 2: "stderr"}
WINDOW_SIZE_BYTES: Final = 8
OUTPUT_FLAGS: Final = 1


class Output:
    """The standard output and error of one run.

    A stream that is a terminal here is one for the program, too.  If both streams are the same
    file, they share one channel, which keeps their order.
    """

    def __init__(self, log: Callable[[str, bytes], None]) -> None:
        self._log = log
        is_shared = os.path.sameopenfile(1, 2)
        self._channels = {number: _channel(number) for number in ((1,) if is_shared else (1, 2))}
        self._terminals = {n: os.dup(ends[0]) for n, ends in self._channels.items() if os.isatty(n)}
        self._threads: list[threading.Thread] = []
        self.resize()

    def redirect(self) -> None:
        """In the forked child: replace the standard streams."""
        for number in NAMES:
            os.dup2(self._channels.get(number, self._channels[1])[1], number)

    def start(self) -> None:
        """In the parent, after the fork: start copying."""
        for number, (source, given) in self._channels.items():
            os.close(given)
            thread = threading.Thread(target=self._copy, args=(source, number), daemon=True)
            self._threads.append(thread)
            thread.start()

    def resize(self) -> None:
        """Give the program's terminals the size of the real ones."""
        for number, master in self._terminals.items():
            with contextlib.suppress(OSError):  # the terminal was closed
                size = fcntl.ioctl(number, termios.TIOCGWINSZ, bytes(WINDOW_SIZE_BYTES))
                fcntl.ioctl(master, termios.TIOCSWINSZ, size)

    def wait(self, timeout_s: float) -> bool:
        """Wait for the end of the output; returns False after the timeout."""
        deadline = time.monotonic() + timeout_s
        for thread in self._threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        return not any(thread.is_alive() for thread in self._threads)

    def close(self) -> None:
        """Release the terminals."""
        while self._terminals:
            os.close(self._terminals.popitem()[1])

    def _copy(self, source: int, number: int) -> None:
        # A terminal ends with EIO.  If the reader has gone, the program gets SIGPIPE.
        with contextlib.suppress(OSError):
            while data := os.read(source, CHUNK_BYTES):
                self._log(NAMES[number], data)
                while data:
                    select.select((), (number,), ())
                    with contextlib.suppress(BlockingIOError):
                        data = data[os.write(number, data) :]
        os.close(source)


def _channel(number: int) -> tuple[int, int]:
    """The ends for reading and for writing."""
    if not os.isatty(number):
        return os.pipe()
    master, terminal = os.openpty()
    modes = termios.tcgetattr(terminal)
    modes[OUTPUT_FLAGS] &= ~termios.OPOST  # the real terminal translates line ends
    termios.tcsetattr(terminal, termios.TCSANOW, modes)
    return master, terminal
