"""The version of the measurement method, which each row of a CSV file records; pure."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted

if TYPE_CHECKING:
    from collections.abc import Iterable

METHOD_COLUMN: Final = "method"
# Raise this with any change that gives an unchanged network other figures.  Method 2 measures
# complete nodes, with echoes at a fixed rate.
METHOD: Final = 2
# Rows stored before 0.6.0 have no method: it was 1 up to 0.4.0, and 2 in 0.5.0.
UNRECORDED: Final = 0


def mixing_warning(stored: Iterable[int], *, adds_rows: bool) -> str:
    """Return a warning if a file whose rows have these methods has or gets several, or ""."""
    rows = Counter(stored)
    methods = {*rows, METHOD} if adds_rows else {*rows}
    if len(methods) <= 1:
        return ""
    others = []
    for method in sorted(methods - {METHOD}):
        origin = "without a recorded method" if method == UNRECORDED else f"of method {method}"
        others.append(f"{counted(rows[method], 'row')} {origin}")
    warning = (
        f"it has {' and '.join(others)}, and this version measures with method {METHOD}. Do not "
        "mix the figures of different methods: use another file, or repeat the older runs."
    )
    if UNRECORDED in rows:
        warning += f" If Podwire 0.5.0 wrote the rows, enter 2 in their column {METHOD_COLUMN!r}."
    return warning
