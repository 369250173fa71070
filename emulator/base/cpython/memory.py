"""Tunes the memory of a process: large pages, the C allocator, and buffers of the interpreter."""

from __future__ import annotations

import contextlib
import functools
import gc
import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.tuning import is_enabled

if TYPE_CHECKING:
    from collections.abc import Callable

# asyncio allocates a receive buffer of 256 KiB per TLS connection.  A node keeps half a dozen
# watches open and the API server of 100 nodes a thousand, all with little traffic; longer data (a
# record has up to 16 KiB) takes several reads.
TLS_BUFFER_BYTES: Final = 8 * 1024
_DEFAULT_TLS_BUFFER_BYTES: Final = 256 * 1024
# What a page table of x86-64 and most others can describe by one entry.
LARGE_PAGE: Final = 1 << 21
# Linux 6.1: put what is there into a large page now, whatever the machine's setting is.
_MADV_COLLAPSE: Final = 25
# The most free heap that ``keep_freed_memory`` keeps: two copies of TCP's largest send window.
MAX_KEPT_BYTES: Final = 8 * 1024 * 1024


def use_large_pages() -> None:
    """Move this process's data into large pages if the system can; this takes about 50 ms.

    A fork copies one page table entry per page, and a quarter of them remain.  That pays off in a
    process that forks dozens of others, which still copy only small pages when they write.
    """
    if not is_enabled():
        return
    try:
        import ctypes

        advise = ctypes.CDLL(None).madvise
        with open("/proc/self/maps") as file:
            lines = file.read().splitlines()
    except ImportError, AttributeError, OSError:
        return
    advise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    for line in lines:
        area, access, _, _, inode, *name = line.split()
        if not access.startswith("rw-p") or inode != "0" or name not in ([], ["[heap]"]):
            continue
        begin, end = (int(address, 16) for address in area.split("-"))
        for page in range(-(-begin // LARGE_PAGE) * LARGE_PAGE, end - LARGE_PAGE + 1, LARGE_PAGE):
            advise(page, LARGE_PAGE, _MADV_COLLAPSE)


def trim() -> None:
    """Collect garbage and return the C allocator's free memory to the system, in a few ms.

    glibc returns only the free end of its heap by itself.  Other C libraries need no such call.
    """
    # A component has frozen its imports; in other processes a collection can take a second.
    if gc.get_freeze_count():
        gc.collect()
    if is_enabled() and (malloc_trim := load_malloc_trim()) is not None:
        malloc_trim(0)


@functools.cache
def load_malloc_trim() -> Callable[[int], object] | None:
    """Return glibc's function, if there is one; call it before forking processes that trim."""
    # Imported late: most processes never free much, and a build without libffi lacks it.
    with contextlib.suppress(ImportError, AttributeError):
        import ctypes

        return ctypes.CDLL(None).malloc_trim
    return None


@functools.cache
def keep_freed_memory() -> None:
    """Let a process that carries bulk traffic reuse the memory of its packets.

    glibc returns the end of its heap when 128 KiB are free.  A few large packets exceed that, so
    each would pay for a page fault per 4 KiB, which doubles its cost.  Freeing a large block sets
    that threshold to twice its size: see "dynamic mmap threshold" in mallopt(3).
    """
    if is_enabled():
        with contextlib.suppress(OSError):
            # The failing call allocates a block and frees it; ``bytes`` would also write to it.
            os.read(-1, MAX_KEPT_BYTES // 2)


def use_small_tls_buffers() -> None:
    """Give this process's future TLS connections receive buffers of ``TLS_BUFFER_BYTES``."""
    if is_enabled():
        from asyncio import sslproto

        sslproto.SSLProtocol.max_size = TLS_BUFFER_BYTES


def use_default_tls_buffers() -> None:
    """Undo ``use_small_tls_buffers``, with which bulk data takes twice the CPU time."""
    if is_enabled():
        from asyncio import sslproto

        sslproto.SSLProtocol.max_size = _DEFAULT_TLS_BUFFER_BYTES


def clear_type_cache() -> None:
    """Empty the attribute cache before a fork: evicting an entry would write to a shared page."""
    if is_enabled():
        sys._clear_internal_caches()
