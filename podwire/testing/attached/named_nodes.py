"""Finds out whether a test was written for the default names of nodes (pure).

No marker states that a test says ``node="node-0"``, and ``nodes=2`` also matches Compose's
``kube-0`` and ``kube-1``.  So the strings in the test's file decide.
"""

from __future__ import annotations

import ast
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

_FIRST_NAME: Final = "node-0"
_DEFAULT_NAME: Final = re.compile(r"node-\d+")
_WORD: Final = re.compile(r"[\w-]+")


def missing_nodes(source: str, test: str, nodes: Collection[str]) -> list[str]:
    """Return the default names that a test of a module uses, and a cluster of ``nodes`` lacks.

    The result is empty if the cluster has default names, or if the test uses one of its other
    names.  An unknown name is then deliberate, such as that of a node that the test adds.
    """
    if _FIRST_NAME in nodes:
        return []
    words = {word for text in _strings(ast.parse(source), test) for word in _WORD.findall(text)}
    default_names = set(filter(_DEFAULT_NAME.fullmatch, words))
    if (words - default_names).intersection(nodes):
        return []
    return sorted(default_names.difference(nodes))


def _strings(tree: ast.AST, test: str) -> Iterator[str]:
    """Yield all string literals, except docstrings and those of other tests."""
    match tree:
        case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
            if name.startswith("test") and name != test:
                return
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
    for child in ast.iter_child_nodes(tree):
        yield from _strings(child, test)
