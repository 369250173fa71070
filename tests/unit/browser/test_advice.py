"""Messages that the page can print suggest only the subcommands that the page has."""

from __future__ import annotations

import ast
import re
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.commands import advise, advising_in_browser, log_of
from podwire.emulator.browser.commands import AVAILABLE
from podwire.emulator.cli import overview
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

# Their suggestions are used only inside ``advise``, or in clusters that the page cannot start.
EXEMPT = {
    "diagnosis/core/routing/machines.py": ["machines"],
    "diagnosis/core/routing/sessions.py": ["node"],
    "diagnosis/core/services/containers.py": ["images"],
    "userland/workloads/registry.py": ["images"],
    "userland/workloads/stored_images.py": ["images", "kind"],
}


def suggested(node: ast.AST) -> Iterator[str]:
    """Yield the subcommands that code names, other than in docstrings and with a page's variant."""
    match node:
        case ast.Expr(ast.Constant()):
            return
        case ast.Call(ast.Name("advise"), _, [variant]):
            node = variant
        case ast.Call(ast.Name("suggest"), [ast.Constant(str(name)), *_]):
            yield name.split()[0]
        case ast.Constant(str(text)):
            yield from re.findall(r"\bpodwire ([a-z]+)", text)
    for child in ast.iter_child_nodes(node):
        yield from suggested(child)


@pytest.mark.slow
def test_a_missing_subcommand_is_suggested_only_with_a_variant_for_the_page() -> None:
    missing = overview.subcommands().keys() - set(AVAILABLE)
    found = {}
    for package in ("diagnosis", "userland"):
        for path in (ROOT / "emulator" / package).rglob("*.py"):
            text = path.read_text()
            if not re.search(r"suggest\(|podwire (?!import)[a-z]", text):
                continue
            if names := sorted(missing.intersection(suggested(ast.parse(text)))):
                found[path.relative_to(ROOT / "emulator").as_posix()] = names
    assert found == EXEMPT


def test_the_variant_applies_only_inside_the_block() -> None:
    with advising_in_browser():
        assert advise("host", in_browser="page") == "page"
        assert log_of("node-1", is_supervised=True) == "podwire exec node-1 -- journalctl"
    assert advise("host", in_browser="page") == "host"
