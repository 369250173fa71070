"""Notifies a caller that waits for a message, rather than an exit, when a command has finished.

Other callers wait for the process to exit, so for them ``podwire up --detach`` must fork the
supervisor.
"""

from __future__ import annotations

import contextlib
import os


def respond(answers: int, number: int) -> None:
    """Write a pid or an exit code to a caller's pipe, as one line."""
    with contextlib.suppress(OSError):  # it no longer waits
        os.write(answers, b"%d\n" % number)


class Caller:
    """The one that waits."""

    def __init__(self, answers: int) -> None:
        """``answers`` is the descriptor where it expects an exit code."""
        self.answers = answers
        self.is_notified = False

    def notify(self, exit_code: int) -> None:
        """Release the caller; this process keeps running."""
        self.is_notified = True
        respond(self.answers, exit_code)
        os.close(self.answers)


_caller: Caller | None = None


def expect_message(answers: int) -> None:
    """Record that the caller of this process waits for a message."""
    global _caller
    _caller = Caller(answers)


def waiting_caller() -> Caller | None:
    """Who waits for a message of this process; None if it waits for the end, as shells do."""
    return _caller
