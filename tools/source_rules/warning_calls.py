"""Rules that keep a new warning from breaking a program that runs with warnings as errors."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

HELPER: Final = "emulator/base/user_warnings.py"
# Functions and decorators that issue a warning, in ``warnings`` and ``typing_extensions``.
FUNCTIONS: Final = {"warn", "warn_explicit", "showwarning", "deprecated", "*"}
MODULES: Final = ("warnings", "_warnings", "typing_extensions")
# The only calls whose warnings a filter may raise: one in each file.
RAISABLE: Final = {
    "emulator/base/truth_tests.py": "Raisable.ASSERTED_FAILURE",
    "podwire/testing/blocks.py": "Raisable.UNUSED_BLOCK",
    "podwire/testing/sync.py": "Raisable.UNUSED_BLOCK",
}


def other_ways_to_warn(file: SourceFile) -> Iterator[ast.AST]:
    """Warn with issue_warning of base/user_warnings.py, which the user's filters cannot raise."""
    if file.path == HELPER:
        return
    modules = {each.asname or each.name for each in file.nodes(ast.alias) if each.name in MODULES}
    for statement in file.nodes(ast.ImportFrom):
        if statement.module in MODULES and any(each.name in FUNCTIONS for each in statement.names):
            yield statement
    for node in file.nodes(ast.Attribute):
        match node:
            case ast.Attribute(ast.Name(module), name) if module in modules and name in FUNCTIONS:
                yield node
            case ast.Attribute(_, "issue_config_time_warning"):
                yield node
            case ast.Attribute(
                ast.Name("item" | "node") | ast.Attribute(_, "item" | "node"), "warn"
            ):
                yield node
    for call in file.nodes(ast.Call):
        # pytest's ``Node.warn`` under any name
        match call:
            case ast.Call(ast.Attribute(_, "warn"), [ast.Call(category)]):
                if ast.unparse(category).endswith("Warning"):
                    yield call


def new_raisable_warnings(file: SourceFile) -> Iterator[ast.AST]:
    """Do not pass raisable: a warning that a release adds must never become an exception."""
    uses = [each for each in file.nodes(ast.keyword) if each.arg == "raisable"]
    if uses and file.path in RAISABLE and RAISABLE[file.path] in ast.unparse(uses[0]):
        del uses[0]
    yield from uses
