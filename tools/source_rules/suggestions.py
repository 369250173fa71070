"""Rules for the commands that messages suggest."""

from __future__ import annotations

import ast
import re
from typing import TYPE_CHECKING, Final

from podwire.cli import overview
from podwire.cli.virtual_shell.commands import AVAILABLE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

# Their suggestions are used only inside ``advise``, or in clusters that the page cannot start.
NEVER_IN_THE_PAGE: Final = {
    "podwire/diagnosis/core/routing/machines.py": {"machines"},
    "podwire/diagnosis/core/routing/sessions.py": {"node"},
    "podwire/diagnosis/core/services/containers.py": {"images", "up"},
    "emulator/userland/workloads/registry.py": {"up"},
    "emulator/userland/workloads/stored_images.py": {"images", "kind"},
}
MISSING_IN_THE_PAGE: Final = overview.subcommands().keys() - set(AVAILABLE)

_FORMATTED_COMMAND: Final = re.compile(
    r"(^|: |')(kubectl|podwire) [^'{]*\{(?!(server\.)?[A-Z_]+\})"
)
_MAY_SUGGEST: Final = re.compile(r"suggest\(|podwire (?!import)[a-z]")


def formatted_commands(file: SourceFile) -> Iterator[ast.AST]:
    """Use Command, suggest or kubectl, which quote their arguments."""
    if not file.path.startswith("podwire/diagnosis/"):
        return
    for node in file.nodes(ast.JoinedStr):
        if _FORMATTED_COMMAND.search("".join(map(_template, node.values))):
            yield node


def _template(part: ast.expr) -> str:
    return str(part.value) if isinstance(part, ast.Constant) else ast.unparse(part)


def subcommands_that_the_page_lacks(file: SourceFile) -> Iterator[ast.AST]:
    """The browser's page lacks this subcommand; add a variant with advise(in_browser=)."""
    runs_in_the_page = file.path.startswith(("podwire/diagnosis/", "emulator/userland/"))
    if runs_in_the_page and _MAY_SUGGEST.search(file.text):
        missing = MISSING_IN_THE_PAGE - NEVER_IN_THE_PAGE.get(file.path, set())
        yield from (node for node, subcommand in _suggested(file.tree) if subcommand in missing)


def _suggested(node: ast.AST) -> Iterator[tuple[ast.AST, str]]:
    """Yield the subcommands that code names, other than in docstrings and with a page's variant."""
    match node:
        case ast.Expr(ast.Constant()):
            return
        case ast.Call(ast.Name("advise"), _, [variant]):
            node = variant
        case ast.Call(ast.Name("suggest"), [ast.Constant(str(name)), *_]):
            yield node, name.split()[0]
        case ast.Constant(str(text)):
            yield from ((node, name) for name in re.findall(r"\bpodwire ([a-z]+)", text))
    for child in ast.iter_child_nodes(node):
        yield from _suggested(child)
