"""Keeps the order of a node's functions (``order.py``) in a file, for the next clusters.

There is one file for each installation, Python and pod network, in the user's cache folder.  If it
is missing, damaged or cannot be written, nodes only take more memory, so nothing here raises.
"""

from __future__ import annotations

import functools
import json
import os
import sys
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython import interned_strings as early_names
from podwire.emulator.base.cpython.code_layout import Order
from podwire.emulator.base.files.cache_files import cache_folder, write_user_file
from podwire.emulator.base.files.user_files import read_user_file

if TYPE_CHECKING:
    from collections.abc import Mapping

# An order file has about 100 KB; a much larger file is something else.
MAX_BYTES: Final = 1 << 20
KIND: Final = "order-"


class OrderFile:
    """The order file of this installation for one pod network; ``order`` is what it contained."""

    def __init__(self, network: str, folder: Path | None = None) -> None:
        """``folder`` replaces the user's cache folder."""
        self._network = network
        folder = folder or cache_folder() or Path(os.devnull)
        key = zlib.crc32(repr((__file__, sys.version, network)).encode())
        self.path = folder / f"{KIND}{key:08x}.json"
        # Installing another version writes this module's file again.
        self._installation = Path(__file__).stat().st_mtime_ns
        self.order = self.read()

    def read(self) -> Order:
        """The order in the file, or an empty one."""
        try:
            return self._parse(_read(self.path, os.stat(self.path).st_mtime_ns))
        except (OSError, ValueError, TypeError, LookupError, AttributeError, RecursionError):
            return Order()

    def _parse(self, data: Any) -> Order:
        functions, until_ready = (
            {module: frozenset(found) for module, found in by_module.items()}
            for by_module in (data["functions"], data.get("until_ready", {}))
        )
        names = tuple(data["names"])
        if not all(type(name) is str for name in names):
            raise TypeError("a name is not a string")
        return Order(
            functions,
            names,
            with_pods=data["with_pods"] is True,
            is_current=data["installation"] == self._installation,
            until_ready=until_ready,
        )

    def write(self, order: Order) -> None:
        """Replace the file atomically."""
        data = {
            "installation": self._installation if order.is_current else None,
            "with_pods": order.with_pods,
            "functions": _sorted(order.functions),
            "until_ready": _sorted(order.until_ready),
            "names": order.names,
        }
        write_user_file(self.path, json.dumps(data).encode(), KIND)
        if order.is_current:
            early = self.path.with_name(early_names.early_file(self._network))
            write_user_file(early, "\n".join(order.names).encode(), early_names.KIND)


@functools.lru_cache(1)
def _read(path: Path, changed_ns: int) -> Any:
    """What the file has; it is read again when it has changed, also in a forked process."""
    return json.loads(read_user_file(path, MAX_BYTES))


def _sorted(functions: Mapping[str, frozenset[str]]) -> dict[str, list[str]]:
    return {module: sorted(names) for module, names in functions.items()}
