"""PID 1 of a pod whose containers share a process namespace.

Like Kubernetes' ``pause``, it only adopts orphans.  No container can inspect it, whatever its
privileges: it is a fork of the runner, which cannot be traced.
"""

from __future__ import annotations

import ctypes
import os
import signal
from typing import TYPE_CHECKING, Final

from podwire.emulator.host.linux import calls
from podwire.emulator.host.linux.root_ids import become_container_root

if TYPE_CHECKING:
    from typing import NoReturn

NAME: Final = b"/pause"
# Of /proc/self/stat, counted behind the name: where the command line begins and ends.
ARGUMENTS: Final = slice(45, 47)


def start_pause() -> int:
    """Fork it into the PID namespace that was chosen for children; returns its pid."""
    child = os.fork()
    if child == 0:
        _pause()
    return child


def _pause() -> NoReturn:
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel then reaps them
        _rename()
        become_container_root()
        os.closerange(0, os.sysconf("SC_OPEN_MAX"))
        while True:
            signal.pause()
    finally:
        os._exit(1)


def _rename() -> None:
    """Show containers another command line than the runner's, which names folders of the host."""
    with open("/proc/self/stat", "rb") as file:
        begin, end = map(int, file.read().rpartition(b")")[2].split()[ARGUMENTS])
    ctypes.memset(begin, 0, end - begin)
    ctypes.memmove(begin, NAME, min(len(NAME), end - begin - 1))
    name = ctypes.create_string_buffer(NAME[1:])
    calls.prctl(calls.PR_SET_NAME, ctypes.addressof(name))
