"""Reads the pages for users in a checkout."""

from __future__ import annotations

import re
import textwrap
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pathlib import Path

# They describe the work on Podwire itself or, in a checkout of 0.7.0, earlier releases.
_OTHER_PAGES: Final = ("test-suite", "common-changes", "upgrading", "upgrading-archive")
_FENCE: Final = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)


def read_pages(root: Path) -> dict[str, str]:
    """Return the text of each page by its path."""
    files = (root / "README.md", *root.glob("docs/*.md"), *root.glob("examples/**/*.md"))
    return {
        file.relative_to(root).as_posix(): file.read_text()
        for file in sorted(files)
        if file.stem not in _OTHER_PAGES
    }


def listings(page: str, language: str) -> list[str]:
    """Return a page's code blocks of one language."""
    return [textwrap.dedent(body) for found, body in _FENCE.findall(page) if found == language]


def inline_code(page: str) -> list[str]:
    """Return what a page has in single backticks."""
    return [" ".join(code.split()) for code in re.findall(r"`([^`]+)`", _FENCE.sub("", page))]
