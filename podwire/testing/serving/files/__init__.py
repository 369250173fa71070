"""Gives each pod the files and locks of a process, and releases them when its program dies.

All pods share one process, so the kernel neither tells their locks apart nor cleans up after them.
``descriptors`` records what each instance has open, ``locks`` keeps the locks of pods apart, and
``databases`` does both for SQLite.  The objects stay usable after their instance's death, because
the next instance may find them in a module's variables.  ``shared_buffers``,
``shared_readers`` and ``shared_transactions`` undo a crashed pod's unfinished work in what other
code has opened.  ``native`` releases what native libraries have opened.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.testing.serving.files import (
    bound_methods,
    databases,
    descriptors,
    locks,
    native,
    shared_buffers,
    shared_readers,
    shared_transactions,
)

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.instances.instance import Instance


@contextlib.contextmanager
def files_in_pods() -> Generator[None]:
    """Track the files, locks and databases of served code; blocks may overlap."""
    with contextlib.ExitStack() as stack:
        for module in (descriptors, locks, databases, shared_buffers, shared_transactions):
            stack.enter_context(module.PATCHES.installed())
        stack.callback(bound_methods.mark)
        yield


def release(instance: Instance) -> None:
    """Do what the kernel does with the files of a process that has crashed or exited."""
    databases.release(instance)
    shared_readers.release(instance)
    shared_transactions.release(instance)
    shared_buffers.release(instance)
    descriptors.release(instance)
    locks.release(instance)
    native.release(instance)
