"""Whoever waits for a command, if it is told by a message when the command has done its work.

Others learn it from the end of the process.  So ``podwire up --detach`` forks one that lives on,
and here it need not.
"""

from __future__ import annotations

import contextlib
import os


class Caller:
    """The one that waits."""

    def __init__(self, answers: int) -> None:
        """``answers`` is the descriptor where it expects an exit code."""
        self.answers = answers
        self.is_notified = False

    def notify(self, exit_code: int) -> None:
        """Let it go on; this process goes on, too."""
        self.is_notified = True
        with contextlib.suppress(OSError):  # it has ended
            os.write(self.answers, str(exit_code).encode())
        os.close(self.answers)


_caller: Caller | None = None


def expect_message(answers: int) -> None:
    """Say that the caller of this process waits for a message."""
    global _caller
    _caller = Caller(answers)


def waiting_caller() -> Caller | None:
    """Who waits for a message of this process; None if it waits for the end, as shells do."""
    return _caller
