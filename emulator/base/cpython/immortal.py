"""Saves memory of nodes: Python 3.12 and later stop counting references to what they share.

Python writes to an object whenever it uses it, to count its references, so a forked node copies
each page that it reads.  An immortal object (PEP 683) is not counted, and never freed; what the
zygote has when it forks nodes stays as long as they do anyway.  A node then copies half as many
pages.  Python 3.11 has no such objects.
"""

from __future__ import annotations

import gc
import sys
from types import CodeType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

# Other builds count references in other places.
HAS_IMMORTALS: Final = (
    sys.version_info >= (3, 12)
    and sys.implementation.name == "cpython"
    and sys.maxsize > 1 << 32
    and sys.byteorder == "little"
    and "t" not in sys.abiflags
)
# An immortal object shows a billion references or more; no other has a tenth of them.
MOST_REFERENCES: Final = 1 << 27
_FUNCTION: Final = "_Py_SetImmortal"
# These Pythons keep that function to themselves.  It sets an object's first 32 bits.
_BY_HAND: Final = ((3, 12), (3, 13))
_ALL_BITS: Final = 0xFFFF_FFFF


def make_all_immortal() -> int:
    """Returns how many objects were not yet, or 0 if this Python cannot.  Each takes a microsecond.

    Objects that the collector has frozen are found only through others.
    """
    make_immortal = _way_of_this_python()
    if make_immortal is None:
        return 0
    _number_modules()
    references = sys.getrefcount
    made = 0
    found = gc.get_objects()
    while mortal := {id(each): each for each in found if references(each) < MOST_REFERENCES}:
        make_immortal(mortal)
        made += len(mortal)
        found = gc.get_referents(*mortal.values())
        for each in mortal.values():
            kind = type(each)
            if kind is str:
                hash(each)  # it keeps it, so no node has to write it
            elif kind is dict:
                found += each  # the collector is not told of what cannot be part of a cycle
            elif kind is CodeType:
                found += (each.co_consts, each.co_names, each.co_name, each.co_qualname)
                found += (each.co_filename, each.co_exceptiontable)
            elif issubclass(kind, type):
                type.__getattribute__(each, "__init__")  # the first look-up gives it a number
    return made


def _number_modules() -> None:
    """Python numbers the names of a module when its code first runs twice; nodes would each."""
    code = (lambda: __name__).__code__
    for module in list(sys.modules.values()):
        if type(module) is ModuleType:
            read_name = FunctionType(code.replace(), vars(module))
            for _ in range(3):
                read_name()


def _way_of_this_python() -> Callable[[Iterable[int]], None] | None:
    """What makes the objects at some addresses immortal."""
    if not HAS_IMMORTALS:
        return None
    try:
        import ctypes
    except ImportError:  # built without libffi
        return None

    def by_hand(addresses: Iterable[int]) -> None:
        words = ctypes.cast(4, ctypes.POINTER(ctypes.c_uint32))  # all memory; 0 would be refused
        for address in addresses:
            words[address // 4 - 1] = _ALL_BITS

    def by_python(addresses: Iterable[int]) -> None:
        call = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)((_FUNCTION, ctypes.pythonapi))
        for address in addresses:
            call(address)

    if sys.version_info[:2] in _BY_HAND:
        return by_hand
    return by_python if hasattr(ctypes.pythonapi, _FUNCTION) else None
