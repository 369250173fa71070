"""Interns the strings of the code layout profile before the command line imports anything else.

An interned string exists once.  If an import creates it first, it lies among unrelated objects on a
page that every node copies.  So this module imports almost nothing and reads a plain list, which is
written with the profile.  A missing or outdated list only costs memory.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.tuning import is_enabled
from podwire.emulator.base.files.user_files import cache_path, read_user_file

if TYPE_CHECKING:
    from collections.abc import Iterable

# The strings of a profile have about 100 KB.
MAX_BYTES: Final = 1 << 20
KIND: Final = "names-"
# Makes a short key of this module's path.
_MODULUS: Final = 2**61 - 1

_strings: Final[list[str]] = []


def strings_file(network: str) -> str:
    """Return the name of this installation's file for a pod network."""
    return f"{KIND}{int.from_bytes(os.fsencode(__file__)) % _MODULUS:x}-{network}"


def intern_cached_strings(words: Iterable[str]) -> None:
    """Intern the strings of the first pod network among ``words`` that has a file.

    Call it before importing what uses them; other words do not matter.
    """
    folder = cache_path()
    if folder is None or not is_enabled():
        return
    for word in words:
        network = word.rpartition("=")[2]
        if not network.isidentifier():
            continue
        try:
            path = os.path.join(folder, strings_file(network))
            text = read_user_file(path, MAX_BYTES).decode()
        except OSError, ValueError:
            continue
        _strings.extend(map(sys.intern, text.split("\n")))
        return
