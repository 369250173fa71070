"""Finds the labels of ``podwire.sometimes`` in source code, since a call may never run."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


def labels_in(node: ast.AST, test_name: str) -> Iterator[str]:
    """Yield the literal labels of a module, except those in other tests."""
    match node:
        case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
            if name.startswith("test") and name != test_name:
                return
        case ast.Call(func=ast.Name(id="sometimes") | ast.Attribute(attr="sometimes")):
            named = [each.value for each in node.keywords if each.arg == "label"]
            for each in (*node.args[1:2], *named):
                if isinstance(each, ast.Constant) and isinstance(each.value, str):
                    yield each.value
    for child in ast.iter_child_nodes(node):
        yield from labels_in(child, test_name)
