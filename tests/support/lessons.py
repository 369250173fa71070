"""The example lesson of docs/lessons.md."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

PAGE = Path(__file__).parents[2] / "docs" / "lessons.md"
EXAMPLE = PAGE.read_text().partition("```yaml\n")[2].partition("```")[0]
MANUAL = PAGE.with_name("writing-lessons.md").read_text()
WALKTHROUGH = MANUAL.partition("````yaml\n")[2].partition("````")[0]


def example_with(**fields: Any) -> str:
    """The example, with some fields replaced."""
    return yaml.safe_dump({**yaml.safe_load(EXAMPLE), **fields})


def walkthrough_with(*steps: dict[str, Any], **fields: Any) -> str:
    """The walk-through, with other steps if some are given, and with some fields replaced."""
    replaced = {"steps": [{"title": "A step", **step} for step in steps]} if steps else {}
    return yaml.safe_dump({**yaml.safe_load(WALKTHROUGH), **replaced, **fields})
