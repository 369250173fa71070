"""Applies the kernel's rule for the signals of a container's process 1 to a host process."""

from __future__ import annotations

import re
import signal
from pathlib import Path


def first_process_ignores(pid: int, number: int) -> bool:
    """Return whether the process would ignore a signal of the kubelet, if it were process 1.

    That process receives only SIGKILL, SIGSTOP, and the signals that it handles or blocks.
    """
    if number <= 0 or number in (signal.SIGKILL, signal.SIGSTOP):
        return False
    try:
        status = Path(f"/proc/{pid}/status").read_bytes()
        # During sigwait(), the status does not show the awaited signals as blocked.
        if b"sigtimedwait" in Path(f"/proc/{pid}/wchan").read_bytes():
            return False
    except OSError:
        return False
    masks = re.findall(rb"^Sig(?:Cgt|Blk):\s*(\w+)", status, re.MULTILINE)
    return not any(int(mask, 16) >> (number - 1) & 1 for mask in masks)
