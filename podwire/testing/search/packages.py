"""Finds the source files of the installed packages whose lines guide a search."""

from __future__ import annotations

import importlib.util
import os
import sys

from podwire.emulator.base.errors import UsageError


def source_paths(name: str) -> list[str]:
    """Return how the paths of a package's or module's files begin; raises UsageError."""
    top_level = name.partition(".")[0]
    if top_level == "podwire" or top_level in sys.stdlib_module_names:
        raise UsageError(f"{name!r}: Podwire and the standard library cannot guide a search")
    spec = None
    if all(part.isidentifier() for part in name.split(".")):
        try:
            spec = importlib.util.find_spec(name)
        except ImportError, ValueError:  # its parent is missing, or is not a package
            spec = None
    if spec is None:
        raise UsageError(
            f"no package {name!r} is installed; use the name that you import, such as 'yaml' "
            "for PyYAML"
        )
    if spec.submodule_search_locations:
        return [os.path.join(folder, "") for folder in spec.submodule_search_locations]
    if spec.origin is None or not spec.origin.endswith(".py"):
        raise UsageError(f"{name!r} has no Python source, so it has no lines")
    return [spec.origin]
