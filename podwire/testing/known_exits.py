"""Records which exits of its programs a test knows of, which excuses them.

A test has *awaited* an exit if it has waited for the program's end.  A wait for something else has
*reported* a final exit if it fails because of it.  To have *read* the pod may be incidental, so it
counts only for ``chaos()``, and only in the pods of manifests, which have no ``may_fail``.
"""

from __future__ import annotations

import asyncio
import math
from asyncio.subprocess import Process
from enum import Enum
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# Far more containers than fail in one test; the oldest are forgotten.
MAX_EXITS: Final = 10_000
# Success, and the codes after SIGINT and SIGTERM, with which a test stops a program.
REQUESTED_CODES: Final = (0, 130, 143)
EXIT_KILLED: Final = 137


class Awareness(Enum):
    """How a test has learned of an exit."""

    READ = "read"
    REPORTED = "reported"
    AWAITED = "awaited"


def is_error(end: Object) -> bool:
    """Return whether a container's ``terminated`` state is a failure of the program itself."""
    return end.get("reason") == "Error" and end["exitCode"] not in (*REQUESTED_CODES, EXIT_KILLED)


def failed_containers(pod: Object) -> Iterator[tuple[str, int]]:
    """Yield the name and exit code of each container that has failed, and has not restarted."""
    for status in dig(pod, "status", "containerStatuses") or ():
        if is_error(end := dig(status, "state", "terminated") or {}):
            yield status["name"], end["exitCode"]


class KnownExits:
    """The failed containers in the pods that a test has received."""

    def __init__(self) -> None:
        # Until when the test has awaited exits, by the pod's UID and the container's name.
        self._known: dict[str, dict[str, float]] = {}

    def note(self, pod: Object, awareness: Awareness) -> None:
        """Record the containers that have failed in a pod."""
        has_failed = dig(pod, "status", "phase") == "Failed"
        is_final = has_failed or pod["spec"].get("restartPolicy") == "Never"
        if awareness is not Awareness.AWAITED and not is_final:
            return
        for status in dig(pod, "status", "containerStatuses") or ():
            if any(dig(status, key, "terminated", "exitCode") for key in ("state", "lastState")):
                known = self._known.setdefault(pod["metadata"]["uid"], {})
                known.setdefault(status["name"], -math.inf)
                if awareness is not Awareness.READ:
                    known[status["name"]] = asyncio.get_running_loop().time()
        if len(self._known) > MAX_EXITS:
            del self._known[next(iter(self._known))]

    def awaited_at(self, uid: str) -> float:
        """Return the event loop's time until which the test has awaited the exits of a pod."""
        return max(self._known.get(uid, {}).values(), default=-math.inf)

    def has(self, pod: Object, container: str) -> bool:
        """Return whether the test knows of a container's exit."""
        return container in self._known.get(pod["metadata"]["uid"], ())


class ObservedProcess(Process):
    """The test's own handle of a process; Podwire's waits use the original, and do not count."""

    def __init__(self, process: Process) -> None:
        vars(self).update(vars(process))
        # Whether the test has seen the exit code.
        self.is_awaited = False

    @property
    def returncode(self) -> int | None:
        """The exit code, or None while the process runs."""
        code = super().returncode
        self.is_awaited |= code is not None
        return code

    async def wait(self) -> int:
        """Wait for the exit, and return its code; ``communicate`` also ends with this call."""
        code = await super().wait()
        self.is_awaited = True
        return code
