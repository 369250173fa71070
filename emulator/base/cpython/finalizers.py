"""Frees an object without running its finalizer, for which Python has no public function.

CPython finalizes an object at most once, and records that in a bit of the collector's header.  With
that bit set, a suspended coroutine or generator is freed without receiving ``GeneratorExit``, and
an instance without a call of its ``__del__``.  An untested interpreter may have another header, so
there the object is never freed.
"""

from __future__ import annotations

import ctypes
import gc
from typing import Final

from podwire.emulator.base.cpython.tuning import reason_untested

# In the word before the object: see PyGC_Head in CPython's pycore_gc.h.
_FINALIZED: Final = 1
_WORD_BYTES: Final = ctypes.sizeof(ctypes.c_size_t)


def disable_finalizer(target: object) -> None:
    """Make sure that the finalizer of an object never runs."""
    if gc.is_tracked(target) and not reason_untested():
        word = ctypes.c_size_t.from_address(id(target) - _WORD_BYTES)
        # The word also links the collector's list.  No other thread or collection can change it
        # during this statement, which contains no call and creates no container.
        word.value |= _FINALIZED
    if not gc.is_finalized(target):
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(target))  # never freed
