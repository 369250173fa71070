"""Writes a value as one line of YAML, in flow style (pure)."""

from __future__ import annotations

import enum
import json
import re

from podwire.emulator.kube.manifests.scalars import plain_scalar


class Unquoted(enum.Enum):
    """The strings that are written without quotes, except for words such as ``no``."""

    NOTHING = r"(?!)"
    NAMES_AND_DURATIONS = r"[a-z][\w./-]*|\d+(\.\d+)?(us|ms|s)"
    NAMES_AND_URLS = r"(?a)[A-Za-z][\w./:-]*\w"
    # Names, options, paths and IPv4 addresses.
    ARGUMENTS = r"(--)?[A-Za-z/][\w./=-]*|\d+\.\d+\.[\d./]+"


def inline_yaml(
    value: object, unquoted: Unquoted = Unquoted.NOTHING, *, sort_keys: bool = False
) -> str:
    """Return the YAML of a JSON value, with escapes for unprintable characters."""

    def write(part: object) -> str:
        if isinstance(part, dict):
            keys = sorted(part) if sort_keys else list(part)
            return "{" + ", ".join(f"{write(key)}: {write(part[key])}" for key in keys) + "}"
        if isinstance(part, list | tuple):
            return "[" + ", ".join(map(write, part)) + "]"
        return _string(part, unquoted) if isinstance(part, str) else json.dumps(part)

    return write(value)


def _string(text: str, unquoted: Unquoted) -> str:
    if re.fullmatch(unquoted.value, text) and isinstance(plain_scalar(text.lower()), str):
        return text
    # JSON would escape some characters as surrogate pairs, which YAML does not have.
    quoted = json.dumps(text, ensure_ascii=False)
    if quoted.isprintable():
        return quoted
    return "".join(each if each.isprintable() else f"\\U{ord(each):08x}" for each in quoted)
