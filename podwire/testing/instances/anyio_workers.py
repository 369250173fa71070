"""Rejects the worker threads of anyio 4.17 and later, in pods and in virtual time.

These versions have one pool for the whole process.  An idle worker of one pod or simulation would
take the job of another, which then waits forever or survives its pod's crash.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.instances.instance import CURRENT, rejection

PROBLEM: Final = (
    "anyio 4.17 and later share their worker threads within a process, so anyio.to_thread, which "
    "kr8s and the synchronous handlers of Starlette and FastAPI use, works neither in served code "
    "nor in virtual time: pip install 'anyio<4.17', or start the program with run()"
)


def reject_shared_worker(thread: object) -> None:
    """Raise UsageError if a thread that is about to start belongs to such a pool."""
    if type(thread).__module__ == "anyio._backends._asyncio" and hasattr(thread, "pool"):
        error = UsageError(PROBLEM)
        raise error if CURRENT.get() is None else rejection(error)
