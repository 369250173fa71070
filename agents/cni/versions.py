"""Selects the version of the CNI specification for a configuration, as libcni does (pure)."""

from __future__ import annotations

import re
from typing import Any, Final

_DEFAULT: Final = "0.2.0"
# libcni ignores offered versions that are newer than its own.
_NEWEST: Final = (1, 1, 0)
_VERSION: Final = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9}){0,2}")


def parse_version(value: object) -> tuple[int, ...] | None:
    """Return the major, minor and patch number; None if the value is not a version."""
    if not isinstance(value, str) or not _VERSION.fullmatch(value):
        return None
    return (*map(int, value.split(".")), 0, 0)[:3]


def select_version(document: dict[str, Any], *, is_list: bool) -> str:
    """Return ``cniVersion``, or for a list of plugins the highest of it and ``cniVersions``."""
    declared = str(document.get("cniVersion", _DEFAULT))
    offered = document.get("cniVersions")
    if not is_list or not isinstance(offered, list):
        return declared
    supported: dict[tuple[int, ...], str] = {}
    for each in (*offered, document.get("cniVersion")):
        if (numbers := parse_version(each)) and numbers <= _NEWEST:
            supported[numbers] = str(each)
    return supported[max(supported)] if supported else declared
