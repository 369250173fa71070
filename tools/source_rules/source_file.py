"""One parsed file, which all rules share."""

from __future__ import annotations

import ast
from collections import defaultdict
from typing import Final

_LEAVES: Final = (ast.Name, ast.Constant)


class SourceFile:
    """A file's text and syntax tree; ``path`` is relative to the repository."""

    def __init__(self, path: str, text: str) -> None:
        self.path = path
        self.text = text
        self.tree = ast.parse(text, path)
        self._by_type = _nodes_by_type(self.tree)

    @property
    def module(self) -> str:
        """The name by which the file is imported."""
        return "podwire." + self.path.removeprefix("podwire/").removesuffix(".py").replace("/", ".")

    def nodes[Node: ast.AST](self, *types: type[Node]) -> list[Node]:
        """Return all nodes of these types."""
        return [node for each in types for node in self._by_type[each]]


def _nodes_by_type(tree: ast.AST) -> dict[type, list[ast.AST]]:
    """Group a tree's nodes, without the nested generators that make ``ast.walk`` slow."""
    by_type = defaultdict(list)
    pending = [tree]
    for value in pending:
        if isinstance(value, ast.AST):
            by_type[type(value)].append(value)
            if not isinstance(value, _LEAVES):
                for field in value._fields:
                    pending.append(getattr(value, field))
        elif isinstance(value, list):
            pending += value
    return by_type
