"""The differences from kube-apiserver that the built-in API server keeps, with their reasons."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from tests.generated.differential.known import Known
    from tests.generated.requests.comparing import Difference

# A pattern is searched in a difference's signature and detail, which " | " separates.
KNOWN: Final[tuple[Known, ...]] = ()


def explanation(difference: Difference) -> Known | None:
    """Return the entry that covers a difference."""
    text = f"{difference.signature} | {difference.detail}"
    return next((known for known in KNOWN if re.search(known.pattern, text)), None)
