"""Runs functions as another user, without a program that this user would have to find."""

from __future__ import annotations

import encodings.idna  # noqa: F401  (sockets need it, and another user may not be able to import it)
import os
import pickle
import signal
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable


NOBODY = 65534
TIMEOUT_S = 60


def as_nobody[T](function: Callable[[], T]) -> T:
    """Call it in a child process; its result or exception comes back."""
    if os.geteuid() != 0:
        pytest.skip("needs root, to become another user")
    readable, writable = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            signal.alarm(TIMEOUT_S)
            os.setgroups([])
            os.setgid(NOBODY)
            os.setuid(NOBODY)
            try:
                answer = True, function()
            except Exception as error:
                answer = False, error
            os.write(writable, pickle.dumps(answer))
        finally:
            os._exit(0)
    os.close(writable)
    with open(readable, "rb") as results:
        data = results.read()
    os.waitpid(child, 0)
    done, found = pickle.loads(data)
    if not done:
        raise found
    return found
