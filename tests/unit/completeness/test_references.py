"""References to the manual from outside it; ``make docs`` checks the links between its pages."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from pymdownx.slugs import slugify

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

REFERENCE: Final = re.compile(r"\bdocs/([\w-]+\.md)(?:#([\w-]+))?")
CODE_BLOCK: Final = re.compile(r"^```.*?^```$", re.MULTILINE | re.DOTALL)
HEADING: Final = re.compile(r"^#+ (.+)$", re.MULTILINE)
DIRECTORIES: Final = ("podwire", "emulator", "agents", "etcd", "chart", "examples")
SUFFIXES: Final = (".py", ".md", ".yaml", ".tpl", ".txt", ".js")


def anchors(page: Path) -> set[str]:
    headings = HEADING.findall(CODE_BLOCK.sub("", page.read_text()))
    return {slugify(case="lower")(heading, "-") for heading in headings}


def broken_references(text: str) -> list[str]:
    broken = []
    for reference in REFERENCE.finditer(text):
        page, anchor = ROOT / "docs" / reference[1], reference[2]
        if not page.exists() or (anchor and anchor not in anchors(page)):
            broken.append(reference[0])
    return broken


def referring_files() -> Iterator[Path]:
    yield from (ROOT / name for name in ("Makefile", "compose.yaml"))
    yield from ROOT.glob("*.md")
    for directory in DIRECTORIES:
        yield from (path for path in (ROOT / directory).rglob("*") if path.suffix in SUFFIXES)


def test_every_referenced_page_and_anchor_exists() -> None:
    broken = [
        f"{path.relative_to(ROOT)}: {reference}"
        for path in referring_files()
        if "docs/" in (text := path.read_text())
        for reference in broken_references(text)
    ]
    assert broken == []


def test_a_missing_page_or_anchor_is_reported() -> None:
    text = "(see docs/gone.md), docs/dns.md#gone, docs/dns.md and docs/dns.md#cluster-dns."
    assert broken_references(text) == ["docs/gone.md", "docs/dns.md#gone"]
