"""Finds out whether all runs of a search can share the part of a test before ``chaos()``.

They cannot if that part draws random numbers, which each seed must vary, starts threads, which a
fork loses, keeps descriptors open, which forks share, or changes something outside the process,
which each run may need to change again.  That part includes the setup of function-scoped fixtures,
because each run tears them down.
"""

from __future__ import annotations

import contextlib
import os
import random
import sys
import tempfile
import threading
import traceback
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.descriptors import open_paths
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.search.file_events import Use

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.search.file_events import FileEvents
    from podwire.testing.search.shared_files import RunFiles
    from podwire.testing.simulation.simulation import Simulation

# The audit events (PEP 578) that can change something outside the process, other than a file.  A
# cluster in virtual time raises none of them.
_EFFECTS: Final = frozenset(
    (
        *("os.system", "os.fork", "os.forkpty", "os.posix_spawn", "subprocess.Popen"),
        *("os.kill", "os.killpg", "syslog.syslog"),
        *("socket.connect", "socket.sendto", "socket.sendmsg"),
    )
)
# These only pass on the calls of other code.
_WRAPPERS: Final = tuple(
    f"podwire.testing.{name}"
    for name in ("instances.", "patches.", "serving.", "search.file_events", "search.setup_effects")
)
# This function creates the anonymous files of a pod's service account, which runs can share.
_ACCOUNT_FILES: Final = ("podwire.testing.serving.in_cluster", "_on_host")


class SetupEffects:
    """Observes a run from its creation until ``end``."""

    def __init__(self, simulation: Simulation, events: FileEvents, files: RunFiles) -> None:
        self._simulation, self._events, self._files = simulation, events, files
        # None until the test begins, with its own seed.
        self._states: object = None
        self._threads = {*threading.enumerate()}
        self._descriptors = _descriptors()
        # Sockets and pipes that were opened earlier, for example by a fixture.
        self._channels = {n for n, path in open_paths().items() if not path.startswith("/")}
        self._has_effects = self._has_changed_files = False
        # Whether synchronous fixtures use a server, a port or a process, for which runs compete.
        self.of_fixtures = False
        self._is_observing = True
        events.listeners.append(self._on_file)
        sys.addaudithook(self._on_event)
        # They stay in place: the patches of ``serve`` wrap them, and outlast the setup.
        self._patches = contextlib.ExitStack()
        writes = PatchSet(
            {"os: write": self._write, "socket.socket: send sendall": self._write},
            redirect_builtins=True,
        )
        self._patches.enter_context(writes.installed())

    @contextlib.contextmanager
    def ignoring_descriptors(self) -> Generator[None]:
        """Let runs share the descriptors that the block opens."""
        earlier = _descriptors()
        yield
        self._descriptors |= _descriptors() - earlier

    def begin_test(self) -> None:
        """Note that the synchronous fixtures have been set up."""
        opened = _descriptors() - self._descriptors
        self.of_fixtures = self._has_effects or any(each.startswith("socket:") for each in opened)
        self._has_effects |= not self._threads.issuperset(threading.enumerate())
        self._states = self._random_states()

    def _random_states(self) -> object:
        return random.getstate(), self._simulation.entropy.getstate()

    def _on_event(self, event: str, _: tuple[Any, ...]) -> None:
        if event in _EFFECTS:
            self._has_effects = True

    def _on_file(self, path: str, use: Use) -> None:
        if Use.CHANGES in use:
            is_in_fixture = self._states is None
            is_copied = self._files.is_private(path) and (is_in_fixture or _is_podwires_call())
            self._has_changed_files |= not is_copied

    def _write(self, original: Hook, target: Any, /, *args: Any) -> Any:
        if self._is_observing:
            number = target if isinstance(target, int) else target.fileno()
            self._has_effects |= number in self._channels
        return original(target, *args)

    def end(self) -> bool:
        """Return whether the run so far can be shared."""
        self._is_observing = False
        self._events.listeners.remove(self._on_file)
        has_drawn = self._random_states() != self._states
        has_opened = not _descriptors() <= self._descriptors
        has_written = self._has_changed_files or self._files.has_written_open_state()
        has_effects = self._has_effects or self._simulation.threads.is_used
        return not (has_drawn or has_opened or has_written or has_effects)


def _is_podwires_call() -> bool:
    """Return whether Podwire changes a file for the cluster, rather than for the test or a pod.

    The innermost frame that is neither a wrapper nor in the standard library decides.
    """
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if (module, frame.f_code.co_name) == _ACCOUNT_FILES:
            return True
        is_standard = module.partition(".")[0] in sys.stdlib_module_names
        if not is_standard and not module.startswith(_WRAPPERS):
            return module.startswith("podwire.")
    return False


def _descriptors() -> set[str]:
    """Return what this process has open, except the files that each fork opens again."""
    worker_directory = os.path.realpath(tempfile.gettempdir())
    return {path for path in open_paths().values() if not path.startswith(f"{worker_directory}/")}
