"""A process's resource use, as reported by the kernel."""

from __future__ import annotations

import mmap
import os
import time

from podwire.emulator.host.linux.usage import need_more_than, used_by

# More than the interpreter itself allocates or frees during the test.
MUCH = 64 << 20


def test_memory_and_time_of_a_process() -> None:
    me = [os.getpid()]
    before = used_by(me)
    # Straight from the kernel: the interpreter may still have that much from earlier tests.
    held = mmap.mmap(-1, MUCH, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    held.write(b"\1" * MUCH)
    until = time.process_time() + 0.05
    while time.process_time() < until:
        pass
    now = used_by(me)
    # Some memory left by other tests may have been freed in between.
    assert now.memory - before.memory > MUCH * 0.7
    assert now.cpu_s > before.cpu_s
    assert need_more_than(now.memory - MUCH // 2, me)
    assert not need_more_than(now.memory + MUCH // 2, me)
    held.close()


def test_exited_processes_use_nothing() -> None:
    assert used_by([-1, 0]) == (0.0, 0)
