"""Collects a node's garbage when its work is done.

Python collects after a number of new objects, which pods that start are too: it looks at all of
them and finds nothing.  Pods that end leave garbage, and the next ones would take new pages.
"""

from __future__ import annotations

import gc
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.runtime.ticks import until_tick

if TYPE_CHECKING:
    from collections.abc import Callable

# How often to look whether there is work, and the processor time that a node uses meanwhile if
# there is any.  Of a hundred that share one processor each gets twice as much; an idle one needs a
# tenth of it.
PERIOD_S: Final = 10.0
WORK_S: Final = 0.05
# More new objects than this are collected although there was no work: an idle node's heartbeats
# leave a few each.
MAX_NEW: Final = 700


async def collect_when_idle(
    collect: Callable[[], object] = gc.collect, used_s: Callable[[], float] = time.process_time
) -> None:
    """Collect once after each time of work; returns only when cancelled."""
    had_work, before_s = True, used_s()
    while True:
        await until_tick(PERIOD_S)
        now_s = used_s()
        if now_s - before_s > WORK_S:
            had_work = True
        elif had_work or gc.get_count()[0] > MAX_NEW:
            collect()
            had_work, now_s = False, used_s()
        before_s = now_s
