"""Creates the names that nodes look up before all imports of the command line.

A name exists once in the interpreter.  One that an import has created before ``intern_names``
(``order.py``) lies among others, on a page that each node copies.  So this module imports next to
nothing, and is told the names by the last cluster that recorded an order.  A missing or outdated
file only costs memory, as does that of another network: most names are the same.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.files.user_files import cache_path, read_user_file

if TYPE_CHECKING:
    from collections.abc import Iterable

# The names of an order have about 100 KB.
MAX_BYTES: Final = 1 << 20
KIND: Final = "names-"
# Makes a short key of this module's path.
_MODULUS: Final = 2**61 - 1

_names: Final[list[str]] = []


def early_file(network: str) -> str:
    """The name of the file of this installation for a pod network."""
    return f"{KIND}{int.from_bytes(os.fsencode(__file__)) % _MODULUS:x}-{network}"


def intern_early_names(words: Iterable[str]) -> None:
    """Create the names of the first pod network among ``words`` that has a file.

    Call it before importing what uses them; other words do not matter.
    """
    folder = cache_path()
    if folder is None:
        return
    for word in words:
        network = word.rpartition("=")[2]
        if not network.isidentifier():
            continue
        try:
            path = os.path.join(folder, early_file(network))
            text = read_user_file(path, MAX_BYTES).decode()
        except (OSError, ValueError):
            continue
        _names.extend(map(sys.intern, text.split("\n")))
        return
