"""Disposes of an event loop other than asyncio's, such as trio's, whose thread gets ``Killed``.

Such a loop does not expect an exception from its wait for I/O, and leaves its tasks suspended.
The garbage collector would resume them without their loop, in the middle of some later test.
They are therefore freed without finalizers, as after a crash.
"""

from __future__ import annotations

import asyncio
import gc
import itertools
import traceback
import types
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.testing.instances.errors import is_users
from podwire.testing.instances.instance import outside_pods
from podwire.testing.instances.ownership import is_process_wide
from podwire.testing.instances.thread_exit import prepare_remains

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.testing.instances.instance import Instance

# The search for a coroutine ends after this many objects; it visits the nearest ones first.
MAX_OBJECTS: Final = 20_000


def abandon_foreign_loop(instance: Instance, waiting: types.FrameType) -> None:
    """Disable the tasks of the library, if any, whose wait ``Killed`` is about to leave."""
    if asyncio._get_running_loop() is None:
        outside_pods().run(_abandon, instance, waiting)


def _abandon(instance: Instance, waiting: types.FrameType) -> None:
    stack = (frame for frame, _ in traceback.walk_stack(waiting))
    frames = list(itertools.takewhile(lambda each: not is_users(each.f_code.co_filename), stack))
    frames = [f for f in frames if not str(f.f_globals.get("__name__")).startswith("podwire.")]
    if _has_suspended_coroutine(value for each in frames for value in each.f_locals.values()):
        prepare_remains(instance)
        instance.remains.add_frames(frames)


def _has_suspended_coroutine(roots: Iterable[object]) -> bool:
    """Search the objects that some roots refer to, except for asyncio's tasks."""
    seen: dict[int, object] = {}
    waiting = deque(roots)
    while waiting and len(seen) < MAX_OBJECTS:
        each = waiting.popleft()
        cls = type(each)
        if type(each) is types.CoroutineType and each.cr_suspended:
            return True
        is_opaque = is_process_wide(cls) or issubclass(cls, asyncio.Future | types.FunctionType)
        if id(each) not in seen and not is_opaque:
            seen[id(each)] = each
            waiting.extend(filter(gc.is_tracked, gc.get_referents(each)))
    return False
