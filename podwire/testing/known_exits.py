"""Records which exits of its programs a test knows of, so that ``chaos()`` accepts them.

A test has *awaited* an exit if it has waited for the program's end.  It has only *seen* one if it
has received a status with the exit code: it may have been polling, or looking for something else.
"""

from __future__ import annotations

from asyncio.subprocess import Process
from enum import IntEnum
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# Far more containers than fail in one ``chaos()`` block; the oldest are forgotten.
MAX_EXITS: Final = 10_000
# Success, and the codes after SIGINT and SIGTERM, with which a test stops a program.
REQUESTED_CODES: Final = (0, 130, 143)
EXIT_KILLED: Final = 137


class Awareness(IntEnum):
    """What a test knows of an exit."""

    UNNOTICED = 0
    SEEN = 1
    AWAITED = 2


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
        # By the pod's UID and the container's name.
        self._known: dict[tuple[str, str], Awareness] = {}

    def note(self, pod: Object, awareness: Awareness) -> None:
        """Record the containers that have failed in a pod."""
        for container, _ in failed_containers(pod):
            self._known[pod["metadata"]["uid"], container] = max(awareness, self.of(pod, container))
            if len(self._known) > MAX_EXITS:
                del self._known[next(iter(self._known))]

    def of(self, pod: Object, container: str) -> Awareness:
        """Return what the test knows of a container's exit."""
        return self._known.get((pod["metadata"]["uid"], container), Awareness.UNNOTICED)


class ObservedProcess(Process):
    """The test's own handle of a process; Podwire's waits use the original, and do not count."""

    def __init__(self, process: Process) -> None:
        vars(self).update(vars(process))
        self.awareness = Awareness.UNNOTICED

    @property
    def returncode(self) -> int | None:
        """The exit code, or None while the process runs."""
        code = super().returncode
        if code is not None:
            self.awareness = max(self.awareness, Awareness.SEEN)
        return code

    async def wait(self) -> int:
        """Wait for the exit, and return its code; ``communicate`` also ends with this call."""
        code = await super().wait()
        self.awareness = Awareness.AWAITED
        return code
