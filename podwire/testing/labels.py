"""``podwire.sometimes``: names the states that a fault search should reach."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable

MAX_LABELS: Final = 1000
# In a run of a search: one table of the labels so far, each with whether it was ever true.
TABLES: Final[list[dict[str, bool]]] = []
# During a ``chaos()`` block of such a run: the function that learns of each site that is reached.
LISTENERS: Final[list[Callable[[tuple[str, int]], None]]] = []


def sometimes(condition: object, label: str) -> None:
    """State that ``condition`` should be true in some run of a fault search.

    The search adds faults at the moments at which it is true, and its summary lists the labels
    that were never true.  The test and served code may call it; outside a search, it does nothing.

    Raises ``UsageError`` if ``label`` is not a string, or if a run has more than 1,000 labels.
    """
    given: object = label
    if not isinstance(given, str):
        raise UsageError(
            f"sometimes: label must be a string, got {label!r}; the condition comes first"
        )
    for table in TABLES:
        if label not in table and len(table) >= MAX_LABELS:
            raise UsageError(f"sometimes: more than {MAX_LABELS} labels; use constant strings")
        is_true = bool(condition)
        table[label] = table.get(label, False) or is_true
        for listener in LISTENERS if is_true else ():
            listener((label, 0))
