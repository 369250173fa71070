"""Memory before forks: large pages, and what the C library has free between its blocks."""

from __future__ import annotations

import contextlib
import gc
from typing import Final

# Larger blocks are rarely free between others, and fill a page of their own anyway.
MAX_GAP_BYTES: Final = 1032
# Sizes of blocks are multiples of this.
_STEP: Final = 16
# There are some hundred gaps after the imports of a cluster.  The limit is for C libraries that do
# not allocate upwards, where the end of the heap is not recognized: it costs them up to 2 MB once.
MAX_GAPS: Final = 2000
# Too large for any gap, so it lies at the end of the heap.
_END_BYTES: Final = 100_000
# Python keeps objects up to this size in pools, each with blocks of one size.
MAX_SMALL_BYTES: Final = 512
POOL_BYTES: Final = 16 * 1024
# Imports leave half as many.  The limit is for a Python without pools (PYTHONMALLOC=malloc).
MAX_POOL_GAPS: Final = 100_000

# What a page table of x86-64 and most others can describe by one entry.
LARGE_PAGE: Final = 1 << 21
# Linux 6.1: put what is there into a large page now, whatever the machine's setting is.
_MADV_COLLAPSE: Final = 25


def use_large_pages() -> None:
    """Put this process's data into large pages where the system can; it takes some 50 ms.

    A fork copies an entry for each page, and its end removes it: a quarter of the entries are left.
    So it pays for whoever forks dozens of processes.  These still copy small pages when they write.
    """
    try:
        import ctypes

        advise = ctypes.CDLL(None).madvise
        with open("/proc/self/maps") as file:
            lines = file.read().splitlines()
    except (ImportError, AttributeError, OSError):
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
    """Return garbage, and what the C library has free between its blocks; it takes a few ms.

    glibc returns by itself only what is free at the end of its heap.  Other libraries have no such
    function, and need none.
    """
    # A role's process has hidden what it imported; in others a search may take a second.
    if gc.get_freeze_count():
        gc.collect()
    # Processes that never free much do not import it, and a Python that was built without libffi
    # does not have it.
    with contextlib.suppress(ImportError, AttributeError):
        import ctypes

        ctypes.CDLL(None).malloc_trim(0)


def fill_gaps() -> None:
    """Use up what the C library has free between its blocks, for good; it takes a millisecond.

    A forked process would get these gaps first when it allocates, each on another page that it must
    copy.  Afterwards it gets adjacent blocks at the end of the heap.
    """
    try:
        import ctypes
    except ImportError:  # as above
        return
    python = ctypes.pythonapi
    allocate = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_size_t)(("PyMem_RawMalloc", python))
    free = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyMem_RawFree", python))
    end = allocate(_END_BYTES)
    if end is None:
        return
    left = MAX_GAPS
    for size in range(MAX_GAP_BYTES, 0, -_STEP):
        while left and (allocate(size) or end) < end:
            left -= 1
    free(end)


def fill_pools() -> None:
    """The same for Python's pools of small objects; it takes 30 ms.

    It pays only if objects are immortal: else a forked process copies most of these pages anyway.
    """
    try:
        import ctypes
    except ImportError:  # as above
        return
    signature = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_size_t)
    allocate = signature(("PyObject_Malloc", ctypes.pythonapi))
    left = MAX_POOL_GAPS
    for size in range(MAX_SMALL_BYTES, 0, -_STEP):
        sizes = [size] * (POOL_BYTES // size)
        # Until as many blocks as a pool has come from no more than two.
        while left > 0 and len({block // POOL_BYTES for block in map(allocate, sizes)}) > 2:
            left -= len(sizes)
