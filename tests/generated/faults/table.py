"""All rows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from tests.generated.faults.rows import Row

ROWS: Final[tuple[Row, ...]] = ()
