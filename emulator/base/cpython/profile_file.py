"""Stores the code layout profile (``code_layout.py``) for later clusters.

The user's cache directory has one file per installation, Python and pod network.  If it is missing,
damaged or unwritable, nodes only take more memory, so nothing here raises.
"""

from __future__ import annotations

import functools
import json
import os
import sys
import zlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython import interned_strings
from podwire.emulator.base.cpython.code_layout import Profile
from podwire.emulator.base.files.cache_files import cache_folder, write_user_file
from podwire.emulator.base.files.user_files import read_user_file

if TYPE_CHECKING:
    from collections.abc import Mapping

# A profile file has about 100 KB; a much larger file is something else.
MAX_BYTES: Final = 1 << 20
KIND: Final = "order-"


class ProfileFile:
    """This installation's file for one pod network; ``profile`` is what it contained."""

    def __init__(self, network: str, folder: Path | None = None) -> None:
        """``folder`` replaces the user's cache folder."""
        self._network = network
        folder = folder or cache_folder() or Path(os.devnull)
        key = zlib.crc32(repr((__file__, sys.version, network)).encode())
        self.path = folder / f"{KIND}{key:08x}.json"
        # Installing another version writes this module's file again.
        self._installation = Path(__file__).stat().st_mtime_ns
        self.profile = self.read()

    def read(self) -> Profile:
        """The profile in the file, or an empty one."""
        try:
            return self._parse(_read(self.path, os.stat(self.path).st_mtime_ns))
        except OSError, ValueError, TypeError, LookupError, AttributeError, RecursionError:
            return Profile()

    def _parse(self, data: Any) -> Profile:
        functions, until_ready = (
            {module: frozenset(found) for module, found in by_module.items()}
            for by_module in (data["functions"], data.get("until_ready", {}))
        )
        names = tuple(data["names"])
        if not set(map(type, names)) <= {str}:
            raise TypeError("a name is not a string")
        return Profile(
            functions,
            names,
            with_pods=data["with_pods"] is True,
            is_current=data["installation"] == self._installation,
            until_ready=until_ready,
        )

    def write(self, profile: Profile) -> None:
        """Replace the file atomically."""
        data = {
            "installation": self._installation if profile.is_current else None,
            "with_pods": profile.with_pods,
            "functions": _sorted(profile.functions),
            "until_ready": _sorted(profile.until_ready),
            "names": profile.names,
        }
        write_user_file(self.path, json.dumps(data).encode(), KIND)
        if profile.is_current:
            early = self.path.with_name(interned_strings.strings_file(self._network))
            write_user_file(early, "\n".join(profile.names).encode(), interned_strings.KIND)


@functools.lru_cache(1)
def _read(path: Path, changed_ns: int) -> Any:
    """What the file has; it is read again when it has changed, also in a forked process."""
    return json.loads(read_user_file(path, MAX_BYTES))


def _sorted(functions: Mapping[str, frozenset[str]]) -> dict[str, list[str]]:
    return {module: sorted(names) for module, names in functions.items()}
