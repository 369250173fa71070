"""Points ``import_slots`` to callbacks, and restores them."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import threading
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.cpython import import_slots

if TYPE_CHECKING:
    from collections.abc import Container


class ChangedSlots:
    """The slots that one interceptor has changed; it must never be freed."""

    def __init__(self) -> None:
        # Callers hold it, so that no thread protects a page while another writes to it.
        self.lock = threading.RLock()
        # The previous content of each slot, and its new one.
        self._originals: dict[int, int] = {}
        self._replacements: dict[int, int] = {}
        if import_slots.is_supported():
            # The fork handlers of libraries run while the interpreter cannot run callbacks.
            restore = functools.partial(import_slots.write, self._originals)
            resume = functools.partial(import_slots.write, self._replacements)
            os.register_at_fork(before=restore, after_in_parent=resume, after_in_child=resume)
            # These run around the handlers above.
            acquire, release = self.lock.acquire, self.lock.release
            os.register_at_fork(before=acquire, after_in_parent=release, after_in_child=release)

    def __contains__(self, address: int) -> bool:
        return address in self._originals

    def change(self, address: int, function: int) -> None:
        """Write the address of a function into a slot."""
        self._originals.setdefault(address, import_slots.read(address))
        import_slots.write({address: function})
        self._replacements[address] = function

    def restore(self, *, except_for: Container[int] = ()) -> None:
        """Give the slots their previous content."""
        addresses = [address for address in self._originals if address not in except_for]
        import_slots.write({address: self._originals[address] for address in addresses})
        for address in addresses:
            del self._originals[address], self._replacements[address]


def address_of(function: Any) -> int:
    """Return the address of the code that a ``ctypes`` function calls."""
    return ctypes.c_size_t.from_address(ctypes.addressof(function)).value


@functools.cache
def c_function_address(name: str) -> int:
    """Return the address of a function of the C library or of the interpreter."""
    return address_of(ctypes.CFUNCTYPE(None)((name, ctypes.pythonapi)))


def slot_of(name: str, function: object) -> import_slots.Slot | None:
    """Return the slot of a ``ctypes`` function, if it calls the C library's function ``name``."""
    if not isinstance(function, ctypes._CFuncPtr):  # type: ignore[attr-defined]
        return None
    with contextlib.suppress(AttributeError):  # this C library lacks it
        if address_of(function) == c_function_address(name):
            return import_slots.Slot(name, ctypes.addressof(function))
    return None
