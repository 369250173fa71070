"""Chooses the libraries of which each container gets a copy, as of the project's modules.

A library with a global registry sees every copy of the project, and may reject the second one.
Importing all libraries again would take seconds for each start, and some do not support it.
"""

from __future__ import annotations

import functools
import importlib.metadata
import importlib.util
import re
import sys
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Sequence

# The packages that need no ``separate=``; their distributions have the same names.
REGISTRIES: Final = ("prometheus_client",)
# More entries than ``sys.path`` has in a test session, apart from temporary ones.
MAX_CACHED_DIRECTORIES: Final = 256
_NAMES: Final = "|".join(each.replace("_", "[-_.]") for each in REGISTRIES)
_REQUIREMENT: Final = re.compile(
    rf"^Requires-Dist: ({_NAMES})(?![\w.-])(?!.*extra ==)", re.I | re.M
)


def separate_libraries(given: Sequence[str]) -> list[str]:
    """Return the packages, with those of ``separate=``; raises UsageError."""
    if not isinstance(given, list | tuple):
        raise UsageError(f"serve: separate must be a list such as ['django'], got {given!r}")
    for name in given:
        is_name = isinstance(name, str) and name.isidentifier()
        is_library = is_name and name != "podwire" and name not in sys.stdlib_module_names
        if not (is_library and (name in sys.modules or importlib.util.find_spec(name))):
            raise UsageError(
                f"serve: {name!r} in separate= is not an installed library; pass the name with "
                "which you import its top-level package"
            )
    dependents = (name for directory in sys.path for name in _dependents_in(str(directory)))
    return [*given, *REGISTRIES, *dependents]


@functools.lru_cache(maxsize=MAX_CACHED_DIRECTORIES)
def _dependents_in(directory: str) -> frozenset[str]:
    """Return the packages that require a registry.  If shared, they would keep one copy of it."""
    return frozenset(
        file.parts[0].removesuffix(".py")
        for each in importlib.metadata.distributions(path=[directory])
        if _REQUIREMENT.search(each.read_text("METADATA") or "") and each.name != "podwire"
        for file in each.files or ()
        if file.suffix == ".py"
    )
