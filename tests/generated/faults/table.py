"""All rows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from tests.generated.faults.link_rows import LINK_ROWS

if TYPE_CHECKING:
    from tests.generated.faults.rows import Row

ROWS: Final[tuple[Row, ...]] = (*LINK_ROWS,)
