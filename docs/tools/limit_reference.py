"""Generates the columns of unsupported features in docs/features.md from limits.yaml.

The rest of the page, including the other cells of those tables, is written by hand.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any, Final

import yaml

from docs.tools import ROOT

SOURCE: Final = "docs/tools/limits.yaml"
_TABLE: Final = re.compile(
    r"^(\|.*\| (?:Not supported|Rejected, for example) \|\n.*\n)((?:\|.*\n)+)", re.MULTILINE
)
# The marks of code spans and links.
_MARKUP: Final = re.compile(r"[`\[]|\]\(.*?\)")


@dataclass(frozen=True)
class Limit:
    """An entry of limits.yaml, whose first lines describe the fields."""

    text: str
    probes: tuple[dict[str, Any], ...] = ()
    untested: str = ""

    def __post_init__(self) -> None:
        if bool(self.probes) == bool(self.untested):
            raise ValueError(f"{SOURCE}: {self.text!r} needs either 'probes' or 'untested'")


def read_limits() -> dict[str, list[Limit]]:
    """Return the limits by the name of their row."""
    rows = yaml.safe_load((ROOT / SOURCE).read_text(encoding="utf-8"))
    return {name: [Limit(**entry) for entry in entries] for name, entries in rows.items()}


def generate(page: str, limits: dict[str, list[Limit]]) -> str:
    """Return the page with up-to-date columns; raises ValueError if their rows differ."""
    names = {_name(row) for table in _TABLE.finditer(page) for row in table[2].splitlines()}
    if unmatched := names ^ limits.keys():
        raise ValueError(f"only one of features.md and {SOURCE} has the row {min(unmatched)!r}")

    def with_limits(row: str) -> str:
        other_cells = row.rsplit("|", 2)[0]
        cell = "; ".join(limit.text for limit in limits[_name(row)])
        return f"{other_cells}| {cell} |\n"

    return _TABLE.sub(
        lambda table: table[1] + "".join(map(with_limits, table[2].splitlines())), page
    )


def _name(row: str) -> str:
    return _MARKUP.sub("", row.split("|")[1]).strip()
