"""Finds the labels of ``podwire.sometimes`` in source code, since a call may never run."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


def labels_in(node: ast.AST, test_name: str) -> Iterator[str]:
    """Yield the literal labels in a syntax tree, except those in tests other than ``test_name``."""
    match node:
        case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
            if name.startswith("test") and name != test_name:
                return
        case ast.Call(func=ast.Name(id="sometimes") | ast.Attribute(attr="sometimes")):
            yield from _label_of(node)
    for child in ast.iter_child_nodes(node):
        yield from labels_in(child, test_name)


def _label_of(call: ast.Call) -> Iterator[str]:
    """Yield the label of a call ``sometimes(condition, label)``, if it is a literal string."""
    arguments = call.args[1:2]
    for keyword in call.keywords:
        if keyword.arg == "label":
            arguments.append(keyword.value)
    for argument in arguments:
        if isinstance(argument, ast.Constant) and isinstance(argument.value, str):
            yield argument.value
