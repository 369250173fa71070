"""Decides whether this package's optimizations apply; it imports almost nothing."""

from __future__ import annotations

import os
import sys
from typing import Final

from podwire.emulator.base.errors import UsageError

VARIABLE: Final = "PODWIRE_CPYTHON_TUNING"
# Before adding a version, run tests/e2e/cluster/test_immortal.py and test_second_start.py with it,
# and the tests of testing/patches: tests/e2e/testing/test_served_*.py and tests/sim/testing.
TESTED_VERSIONS: Final = ((3, 15),)
_ON: Final = ("on", "")


def check_variable() -> None:
    """Raise UsageError if the variable has an invalid value."""
    value = os.environ.get(VARIABLE, "")
    if value not in (*_ON, "off"):
        raise UsageError(f"{VARIABLE} must be 'on' or 'off', got {value!r}")


def reason_disabled() -> str:
    """Return why the optimizations are off, or an empty string if they are on."""
    if (value := os.environ.get(VARIABLE, "")) not in _ON:
        return f"{VARIABLE}={value}"
    return reason_untested()


def reason_untested() -> str:
    """Return how this interpreter differs from the tested ones, or an empty string."""
    # Debug, free-threaded, 32-bit and big-endian builds lay out objects differently.
    is_standard = sys.maxsize > 1 << 32 and sys.byteorder == "little" and not sys.abiflags
    if sys.implementation.name != "cpython" or not is_standard:
        return "tested only with the standard 64-bit build of CPython"
    if sys.version_info[:2] not in TESTED_VERSIONS:
        return "tested only with Python " + ", ".join("{}.{}".format(*v) for v in TESTED_VERSIONS)
    return ""


def is_enabled() -> bool:
    """Report whether the optimizations apply."""
    return not reason_disabled()
