"""All rows."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from tests.generated.faults.component_rows import COMPONENT_ROWS
from tests.generated.faults.disruption_rows import DISRUPTION_ROWS
from tests.generated.faults.incident_rows import INCIDENT_ROWS
from tests.generated.faults.link_rows import LINK_ROWS
from tests.generated.faults.process_rows import PROCESS_ROWS

if TYPE_CHECKING:
    from tests.generated.faults.rows import Row

ROWS: Final[tuple[Row, ...]] = (
    *LINK_ROWS,
    *PROCESS_ROWS,
    *COMPONENT_ROWS,
    *INCIDENT_ROWS,
    *DISRUPTION_ROWS,
)
