"""Rejects the pools whose threads would wait in real time, and so stop a simulation's clock."""

from __future__ import annotations

from typing import Any, Final

from podwire.emulator.net.sim.loop import NotSimulatedError
from podwire.testing.instances.instance import rejection
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.simulation.membership import THREAD


def _reject(pool: object) -> Exception:
    text = (
        f"a process pool or another pool of multiprocessing ({type(pool).__name__}) is not "
        "available in virtual time: use a ThreadPoolExecutor, or use real time and start the "
        "program with run()"
    )
    return rejection(NotSimulatedError(text))


def _submit(original: Hook, pool: Any, /, *args: Any, **options: Any) -> Any:
    # The first job starts the executor's thread; a thread from before the simulation still works.
    if THREAD.simulation is not None and pool._executor_manager_thread is None:
        raise _reject(pool)
    return original(pool, *args, **options)


def _start_workers(original: Hook, pool: object) -> Any:
    if THREAD.simulation is not None:
        raise _reject(pool)
    return original(pool)


PATCHES: Final = PatchSet(
    {
        "concurrent.futures.process.ProcessPoolExecutor: submit": _submit,
        "multiprocessing.pool.Pool: _repopulate_pool": _start_workers,
    }
)
