"""Reads parts of the manual's pages, so that a test can run the example under one heading."""

from __future__ import annotations

import ast
import re

from tests.support.documented_commands import FENCE, matches
from tests.support.paths import ROOT


def section(page: str, heading: str | None = None) -> str:
    """Return the text from a heading of docs/PAGE.md to the next one, or else the whole page."""
    text = (ROOT / f"docs/{page}.md").read_text()
    if heading is None:
        return text
    _, rest = text.split(f"## {heading}\n")
    return re.split(r"\n##+ ", rest)[0]


def listing(language: str, page: str, heading: str | None = None) -> str:
    """Return the joined code blocks of one language; fail if there is none."""
    return "\n\n".join(listings(language, page, heading))


def listings(language: str, page: str, heading: str | None = None) -> list[str]:
    """Return the code blocks of one language; fail if there is none."""
    blocks = FENCE.finditer(section(page, heading))
    bodies = [block["body"] for block in blocks if block["language"] == language]
    assert bodies, f"docs/{page}.md has no {language} block under {heading or 'its title'}"
    return bodies


def readme_project() -> dict[str, str]:
    """Return the README's application, its manifests and its tests, by their file names."""
    application, test, gossip_test = listings("python", "../README")
    return {
        "prices.py": application,
        "prices.yaml": listing("yaml", "../README"),
        "test_prices.py": test,
        "test_gossip.py": gossip_test,
    }


def assert_shown(output: str, page: str, heading: str | None = None) -> None:
    """Require that the section's ``text`` block is an excerpt of the output."""
    shown = listing("text", page, heading)
    assert matches(f"…\n{shown}…", output), f"The page shows:\n{shown}\nGot:\n{output}"


async def run_async_listing(page: str, heading: str, **names: object) -> None:
    """Run a section's Python, which awaits outside a function, with these global names."""
    source = listing("python", page, heading)
    code = compile(source, f"<{page}: {heading}>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    await eval(code, names)
