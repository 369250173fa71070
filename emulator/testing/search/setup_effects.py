"""Finds out whether all runs of a search can share the part of a test before ``chaos()``.

They cannot if that part draws random numbers, which each seed must vary, starts threads, which a
fork loses, keeps descriptors open, which forks share, or changes something outside the process,
which each run may need to change again.
"""

from __future__ import annotations

import os
import random
import sys
import tempfile
import traceback
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.descriptors import open_paths

if TYPE_CHECKING:
    from types import FrameType

    from podwire.emulator.testing.simulation.simulation import Simulation

# The audit events (PEP 578) that can change something outside the process.
_EFFECTS: Final = frozenset(
    (
        *("open", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.truncate", "os.symlink"),
        *("os.system", "os.fork", "os.posix_spawn", "subprocess.Popen"),
        *("socket.connect", "socket.sendto", "sqlite3.connect"),
    )
)
_WRITING: Final = os.O_WRONLY | os.O_RDWR


class SetupEffects:
    """Observes a run from its creation until ``end``."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._states = self._random_states()
        self._descriptors = _descriptors()
        self._has_effects = False
        self._is_observing = True
        sys.addaudithook(self._on_event)

    def _random_states(self) -> object:
        return random.getstate(), self._simulation.entropy.getstate()

    def _on_event(self, event: str, arguments: tuple[Any, ...]) -> None:
        if not self._is_observing or event not in _EFFECTS:
            return
        if event == "open":
            _path, _mode, flags = arguments
            if not flags & _WRITING:
                return
        if not _is_infrastructure(sys._getframe(1)):
            self._has_effects = True

    def end(self) -> bool:
        """Return whether the run so far can be shared."""
        self._is_observing = False
        has_drawn = self._random_states() != self._states
        has_opened = not _descriptors() <= self._descriptors
        uses_threads = self._simulation.threads.is_used
        return not (has_drawn or has_opened or uses_threads or self._has_effects)


def _is_infrastructure(caller: FrameType) -> bool:
    """Return whether a call comes from Podwire or from an import, rather than from the test.

    The innermost frame that is not in the rest of the standard library decides.
    """
    for frame, _ in traceback.walk_stack(caller):
        module = str(frame.f_globals.get("__name__"))
        if module.startswith(("podwire.", "importlib", "_pytest.assertion")):
            return True
        package = module.partition(".")[0]
        if package not in sys.stdlib_module_names:
            return False
    return False


def _descriptors() -> set[str]:
    """Return what this process has open, except the files that each fork opens again."""
    worker_directory = os.path.realpath(tempfile.gettempdir())
    return {path for path in open_paths().values() if not path.startswith(f"{worker_directory}/")}
