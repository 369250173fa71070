"""The site's home page, and the titles of its reference pages."""

from __future__ import annotations

import re
from typing import Final

import yaml

from tests.support.documented_commands import parse
from tests.support.paths import ROOT

# Their pages are named after an interface or a list, such as "Command line".
SECTIONS_WITH_OWN_NAMES: Final = ("Interfaces", "Features and limits")
FIRST_PICTURE: Final = re.compile(r"!\[(.*)\]\((?:docs/)?(.*)\)")
# MkDocs takes a title only from the first line, and otherwise shows the name of the file.
TITLE: Final = re.compile(r"# .+ reference")


def test_the_home_page_has_the_diagram_and_the_first_commands_of_the_readme() -> None:
    home, readme = ((ROOT / name).read_text() for name in ("docs/index.md", "README.md"))
    assert FIRST_PICTURE.findall(home)[0] == FIRST_PICTURE.findall(readme)[0]
    (shown,) = parse(home).steps
    quick_start = next(
        step for step in parse(readme).steps if step.commands[0].startswith("podwire up")
    )
    assert shown.commands == quick_start.commands[:3]


def test_reference_pages_are_named_after_their_topic() -> None:
    # BaseLoader reads MkDocs's custom tags as plain data.
    config = yaml.load((ROOT / "mkdocs.yml").read_text(), yaml.BaseLoader)
    (sections,) = (tab["Reference"] for tab in config["nav"] if "Reference" in tab)
    titles = {
        page: (ROOT / "docs" / page).read_text().splitlines()[0]
        for section in sections
        for name, pages in section.items()
        if name not in SECTIONS_WITH_OWN_NAMES
        for page in pages
    }
    assert titles
    others = {page: title for page, title in titles.items() if not TITLE.fullmatch(title)}
    assert not others, 'name these pages "TOPIC reference"'
