"""Replaces the generated blocks in the text of a page, such as docs/benchmarks.md.

A block lies between ``<!-- bench NAME -->`` and ``<!-- end: SOURCE -->``.  The source names the
host, the version and the commit of its figures.  The block ``source`` is derived from all others,
so that the page never attributes an older table to the latest run.
"""

from __future__ import annotations

import re
from typing import Final

BLOCK: Final = re.compile(
    r"^<!-- bench (?P<name>\S+) -->\n(?P<text>.*?)^<!-- end(?:: (?P<source>[^\n]*))? -->\n",
    re.MULTILINE | re.DOTALL,
)
SUMMARY: Final = "source"
# The table of a section that has no block yet goes before this line.
NEW_BLOCKS: Final = "<!-- new tables -->\n"


def with_table(page: str, name: str, table: str, source: str) -> str:
    """Return the page with a section's new table."""
    page = _with_block(page, name, f"<!-- bench {name} -->\n{table}\n<!-- end: {source} -->\n")
    return with_text(page, SUMMARY, _summary(page))


def with_text(page: str, name: str, text: str) -> str:
    """Return the page with the new text of a block that is derived from tables."""
    return _with_block(page, name, f"<!-- bench {name} -->\n{text}\n<!-- end -->\n")


def blocks(page: str) -> dict[str, re.Match[str]]:
    """Return the page's blocks by name; each has the groups ``text`` and ``source``."""
    return {found["name"]: found for found in BLOCK.finditer(page)}


def _with_block(page: str, name: str, block: str) -> str:
    if found := blocks(page).get(name):
        return page[: found.start()] + block + page[found.end() :]
    if NEW_BLOCKS not in page:
        raise ValueError(f"the page has neither <!-- bench {name} --> nor {NEW_BLOCKS.strip()}")
    return page.replace(NEW_BLOCKS, f"{block}\n{NEW_BLOCKS}")


def _summary(page: str) -> str:
    sections: dict[str, list[str]] = {}
    for found in BLOCK.finditer(page):
        if found["source"]:
            sections.setdefault(found["source"], []).append(f"`{found['name']}`")
    if len(sections) == 1:
        return f"Unless stated, the tables were measured on {next(iter(sections))}."
    items = [f"- {', '.join(names)}: {source}." for source, names in sections.items()]
    return "\n".join(["The tables are from different runs:", "", *items])
