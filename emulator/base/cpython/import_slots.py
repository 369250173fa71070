"""Finds the slots through which the loaded shared libraries call functions of the C library.

A library does not contain the address of ``connect``.  It calls whatever the dynamic linker has
written into a slot of its global offset table, and its relocations list these slots by name.
Writing another address there intercepts the calls of that one library, as ``LD_PRELOAD`` would
for a whole process.  Only 64-bit ELF on Linux is supported.
"""

from __future__ import annotations

import ctypes
import functools
import os
import struct
import sys
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

# Tags of the dynamic section.
_PLTRELSZ, _STRTAB, _SYMTAB, _RELA, _RELASZ, _STRSZ, _JMPREL = 2, 5, 6, 7, 8, 10, 23
_RELACOUNT: Final = 0x6FFFFFF9
# Elf64_Dyn: tag and value.
_DYNAMIC: Final = struct.Struct("qQ")
# Elf64_Rela: the slot's offset, the symbol's index in the upper half of a word, and an addend.
_RELOCATION: Final = struct.Struct("QQq")
# Elf64_Sym: the name's offset, and the section that defines it, which is 0 for an import.
_SYMBOL: Final = struct.Struct("IxxH16x")
_RTLD_DI_LINKMAP: Final = 2
_PROT_WRITE: Final = 2
_PROTECTIONS: Final = {"r": 1, "w": _PROT_WRITE, "x": 4}
# The protection of each read-only page that has slots; their libraries are never unloaded.
_READ_ONLY_PAGES: Final[dict[int, int]] = {}


class _LinkMap(ctypes.Structure):
    """An entry of the dynamic linker's list of libraries."""

    _fields_ = (
        ("base", ctypes.c_size_t),
        ("path", ctypes.c_char_p),
        ("dynamic", ctypes.c_size_t),
        ("next", ctypes.c_size_t),
    )


class Slot(NamedTuple):
    """Where a library keeps the address of a function."""

    function: str
    address: int


def is_supported() -> bool:
    """Return whether this process has libraries in the expected format."""
    return sys.platform == "linux" and sys.maxsize > 2**32


@functools.cache
def _linker() -> Any:
    # PyDLL keeps the interpreter's lock, so that no import changes the list of libraries.
    linker = ctypes.PyDLL(None)
    linker.dlopen.argtypes = (ctypes.c_char_p, ctypes.c_int)
    linker.dlopen.restype = ctypes.c_void_p
    linker.dlinfo.argtypes = (ctypes.c_void_p, ctypes.c_int, ctypes.c_void_p)
    linker.mprotect.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    return linker


@functools.cache
def _link_map(path: bytes | None) -> _LinkMap | None:
    """Return the entry of a loaded library, which stays loaded from now on; None is the program."""
    handle = _linker().dlopen(path, os.RTLD_LAZY | os.RTLD_NOLOAD)
    address = ctypes.c_size_t()
    if not handle or _linker().dlinfo(handle, _RTLD_DI_LINKMAP, ctypes.byref(address)) != 0:
        return None
    return _LinkMap.from_address(address.value)


def loaded_libraries() -> list[str]:
    """Return the paths of the shared libraries in this process."""
    paths = []
    entry = _link_map(None)
    while entry is not None and entry.next:
        entry = _LinkMap.from_address(entry.next)
        if b"/" in (entry.path or b""):  # the kernel's vDSO is not a file
            paths.append(os.fsdecode(entry.path))
    return paths


def imported_slots(path: str, functions: Collection[str]) -> list[Slot]:
    """Return the slots through which a loaded library calls these functions of other libraries."""
    library = _link_map(os.fsencode(path))
    if library is None:
        return []
    tags = _read_dynamic_section(library)
    names = _find_names(_read_strings(library, tags), functions)
    if not names:
        return []
    relocations = _read_relocations(library, tags)
    count = 1 + max((info >> 32 for _, info, _ in relocations), default=0)
    symbols = ctypes.string_at(_absolute(library, tags[_SYMTAB]), count * _SYMBOL.size)
    slots = []
    for offset, info, addend in relocations:
        name, section = _SYMBOL.unpack_from(symbols, (info >> 32) * _SYMBOL.size)
        if name in names and section == 0 and addend == 0:
            slots.append(Slot(names[name], library.base + offset))
    return slots


def _read_dynamic_section(library: _LinkMap) -> dict[int, int]:
    tags: dict[int, int] = {}
    address = library.dynamic
    while True:
        tag, value = _DYNAMIC.unpack(ctypes.string_at(address, _DYNAMIC.size))
        if tag == 0:
            return tags
        tags[tag] = value
        address += _DYNAMIC.size


def _absolute(library: _LinkMap, address: int) -> int:
    """Add the library's base to an address of the dynamic section, unless the linker has."""
    base: int = library.base
    return address if address >= base else base + address


def _read_strings(library: _LinkMap, tags: dict[int, int]) -> bytes:
    return ctypes.string_at(_absolute(library, tags[_STRTAB]), tags[_STRSZ])


def _find_names(strings: bytes, functions: Collection[str]) -> dict[int, str]:
    """Return the offsets of names in a string table, where one may be the end of another."""
    names = {}
    for function in functions:
        wanted = function.encode() + b"\0"
        offset = strings.find(wanted)
        while offset >= 0:
            names[offset] = function
            offset = strings.find(wanted, offset + 1)
    return names


def _read_relocations(library: _LinkMap, tags: dict[int, int]) -> list[tuple[int, int, int]]:
    tables = b""
    if _JMPREL in tags:
        tables += ctypes.string_at(_absolute(library, tags[_JMPREL]), tags[_PLTRELSZ])
    if _RELA in tags:
        # The table begins with the many relocations that have no symbol.
        skipped = tags.get(_RELACOUNT, 0) * _RELOCATION.size
        start = _absolute(library, tags[_RELA]) + skipped
        tables += ctypes.string_at(start, tags[_RELASZ] - skipped)
    return list(_RELOCATION.iter_unpack(tables))


def changeable(slots: list[Slot]) -> list[Slot]:
    """Return those of a library's slots that may be passed to ``write``."""
    pages = {_page_of(slot.address) for slot in slots}
    usable = set()
    for page, protection in _read_protections(pages).items():
        if protection & _PROT_WRITE:
            usable.add(page)
        elif _protect(page, protection | _PROT_WRITE):
            _protect(page, protection)
            _READ_ONLY_PAGES[page] = protection
            usable.add(page)
    return [slot for slot in slots if _page_of(slot.address) in usable]


def _read_protections(pages: set[int]) -> dict[int, int]:
    found = {}
    with open("/proc/self/maps", encoding="latin-1", newline="\n") as mappings:
        for line in mappings:
            addresses, permissions, _ = line.split(maxsplit=2)
            start, end = (int(each, 16) for each in addresses.split("-"))
            for page in pages:
                if start <= page < end:
                    found[page] = sum(_PROTECTIONS.get(letter, 0) for letter in permissions)
    return found


def _page_of(address: int) -> int:
    return address - address % os.sysconf("SC_PAGE_SIZE")


def _protect(page: int, protection: int) -> bool:
    status: int = _linker().mprotect(page, os.sysconf("SC_PAGE_SIZE"), protection)
    return status == 0


def read(address: int) -> int:
    """Return the address of the function in a slot."""
    return ctypes.c_size_t.from_address(address).value


def write(contents: Mapping[int, int]) -> None:
    """Write the addresses of functions into slots; a read-only page is writable only meanwhile.

    The caller must keep other threads from calling ``write`` or ``changeable``.
    """
    pages = _READ_ONLY_PAGES.keys() & map(_page_of, contents)
    try:
        for page in pages:
            if not _protect(page, _READ_ONLY_PAGES[page] | _PROT_WRITE):
                raise OSError(f"cannot make the page at {page:#x} writable")
        for address, function in contents.items():
            ctypes.c_size_t.from_address(address).value = function
    finally:
        for page in pages:
            _protect(page, _READ_ONLY_PAGES[page])
