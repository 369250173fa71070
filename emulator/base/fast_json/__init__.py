"""Strict, compact JSON with orjson's interface, from orjson or else the standard library.

orjson is optional: a browser has none, and its wheels need glibc 2.39, which Debian 12 lacks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.base.fast_json import standard as _library
else:
    try:
        import orjson as _library
    except ModuleNotFoundError:
        from podwire.emulator.base.fast_json import standard as _library

OPT_APPEND_NEWLINE: Final = _library.OPT_APPEND_NEWLINE
OPT_PASSTHROUGH_SUBCLASS: Final = _library.OPT_PASSTHROUGH_SUBCLASS
JSONDecodeError: Final = _library.JSONDecodeError
dumps: Final = _library.dumps
loads: Final = _library.loads
