"""Sends a signal to all processes of a component."""

from __future__ import annotations

import contextlib
import os


def signal_component(pid: int, number: int) -> None:
    """Signal a component's process, if it still exists.

    A component with programs of its own, as the real control plane has, leads their process group.
    """
    with contextlib.suppress(ProcessLookupError):
        if os.getpgid(pid) == pid:
            os.killpg(pid, number)
        else:
            os.kill(pid, number)
