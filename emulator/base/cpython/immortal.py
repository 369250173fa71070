"""Makes the zygote's objects immortal (PEP 683), which halves the pages that a node copies.

Python writes an object's reference count whenever it uses the object, so a forked node copies each
page that it reads.  Immortal objects are neither counted nor freed.
"""

from __future__ import annotations

import gc
import sys
from types import CodeType, FunctionType, ModuleType
from typing import Final

from podwire.emulator.base.cpython.tuning import is_enabled

# An immortal object reports a billion references or more; no other has a tenth of that.
MOST_REFERENCES: Final = 1 << 27
# The reference count that marks an immortal object, in its first 32 bits: see CPython's refcount.h.
_IMMORTAL_COUNT: Final = 3 << 30
# The next 32 bits have a flag too, which the interpreter's stack relies on.
_IMMORTAL_FLAG: Final = 1 << 16


def make_all_immortal() -> int:
    """Make all objects immortal, in a microsecond each, and return how many were mortal.

    Objects that the collector has frozen are found only through others.
    """
    if not is_enabled():
        return 0
    try:
        import ctypes
    except ImportError:  # built without libffi
        return 0
    words = ctypes.cast(4, ctypes.POINTER(ctypes.c_uint32))  # all memory; ctypes rejects address 0
    _tag_modules()
    references = sys.getrefcount
    made = 0
    found = gc.get_objects()
    while mortal := {id(each): each for each in found if references(each) < MOST_REFERENCES}:
        for address in mortal:
            words[address // 4 - 1] = _IMMORTAL_COUNT
            words[address // 4] |= _IMMORTAL_FLAG
        made += len(mortal)
        found = gc.get_referents(*mortal.values())
        for each in mortal.values():
            kind = type(each)
            if kind is str:
                hash(each)  # cached in the string, so no node writes it
            elif kind is dict:
                found += each  # get_referents omits keys that are strings
            elif kind is CodeType:
                found += (each.co_consts, each.co_names, each.co_name, each.co_qualname)
                found += (each.co_filename, each.co_exceptiontable)
            elif issubclass(kind, type):
                type.__getattribute__(each, "__init__")  # the first lookup assigns a version tag
    return made


def _tag_modules() -> None:
    """Assign each module's dict its version tag, which every node would otherwise write."""
    code = (lambda: __name__).__code__
    for module in list(sys.modules.values()):
        if type(module) is ModuleType:
            read_name = FunctionType(code.replace(), vars(module))
            for _ in range(3):
                read_name()
