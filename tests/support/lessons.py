"""The example lesson of docs/lessons.md."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

PAGE = Path(__file__).parents[2] / "docs" / "lessons.md"
EXAMPLE = PAGE.read_text().partition("```yaml\n")[2].partition("```")[0]


def example_with(**fields: Any) -> str:
    """The example, with some fields replaced."""
    return yaml.safe_dump({**yaml.safe_load(EXAMPLE), **fields})
