"""Records which functions a node ran, as the code layout profile for later clusters.

The interpreter counts calls and specializes instructions inside a code object.  So a function ran
if the memory of its code object has changed since the fork.  The check runs when the node is ready
and when it stops, and costs nothing in between.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from array import array
from dataclasses import replace
from types import FunctionType
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.code_layout import all_functions, profile_of

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable
    from typing import Any

    from podwire.emulator.base.cpython.code_layout import Profile
    from podwire.emulator.base.cpython.profile_file import ProfileFile
    from podwire.emulator.host.role import RoleEnv

    Role = Callable[[RoleEnv], Coroutine[Any, Any, None]]

MEMORY: Final = "/proc/self/mem"


class Coverage:
    """Finds out which of some functions ran since it was created, also in a forked process.

    It misses functions that ran so often before that their code objects change no more.
    """

    def __init__(self, functions: Iterable[FunctionType]) -> None:
        """Raises OSError if this process cannot read ``/proc/self/mem``."""
        self._functions = list(functions)
        codes = [function.__code__ for function in self._functions]
        head = object.__basicsize__
        # Addresses, not objects: touching each object would make the node copy all their pages.
        self._addresses = array("Q", [id(code) + head for code in codes])
        self._sizes = array("Q", [code.__sizeof__() - head for code in codes])
        self._before = self._hashes()

    def ran(self) -> list[FunctionType]:
        """The functions that ran; raises OSError as the constructor does."""
        hashes = zip(self._before, self._hashes(), strict=True)
        return [self._functions[at] for at, (old, new) in enumerate(hashes) if old != new]

    def _hashes(self) -> array[int]:
        """A hash of each function's code object in memory, without its reference count."""
        with open(MEMORY, "rb", buffering=0) as memory:
            descriptor = memory.fileno()
            places = zip(self._sizes, self._addresses, strict=True)
            return array("q", [hash(os.pread(descriptor, *place)) for place in places])


class ProfileRecorder:
    """Writes the profile file when a node exits.

    A profile that was recorded without pods is used until a node has pods; the next cluster then
    records a new one.
    """

    def __init__(self, profile: Profile, file: ProfileFile, run_pod: Callable[..., object]) -> None:
        """Create it before the fork.  ``run_pod`` is a function that runs only if a node has pods.

        Raises OSError as Coverage does.
        """
        assert isinstance(run_pod, FunctionType)
        self._profile = profile
        self._file = file
        self._run_pod = run_pod
        self._coverage = Coverage([run_pod] if profile.is_current else all_functions())
        self._until_ready: list[FunctionType] = []

    async def record(self, node: Role, env: RoleEnv) -> None:
        """Run the node; when it exits, save which functions it ran, unless it never was ready."""
        ready = False

        def on_ready(info: str) -> None:
            nonlocal ready
            ready = True
            env.on_ready(info)
            if not self._profile.is_current:
                with contextlib.suppress(OSError):
                    self._until_ready = self._coverage.ran()

        running = asyncio.create_task(node(replace(env, on_ready=on_ready)), name=env.log.name)
        try:
            await asyncio.wait([running])
        finally:
            # Before it is stopped: what runs only then would lie among the rest.
            if ready:
                self.save()
            running.cancel()
            await running

    def save(self) -> None:
        """Write the functions that ran until now; if that fails, nothing happens."""
        try:
            ran = self._coverage.ran()
        except OSError:
            return
        if not self._profile.is_current:
            with_pods = self._run_pod in ran
            profile = profile_of(ran, until_ready=self._until_ready, with_pods=with_pods)
            self._file.write(profile)
        elif ran:
            self._file.write(replace(self._profile, is_current=False))
