"""Finds the variables that a module's source defines, and that its functions change (pure)."""

from __future__ import annotations

import ast
from typing import Final

# The methods that change a dict, a list or a set.
MUTATORS: Final = frozenset(
    {"add", "append", "clear", "discard", "extend", "insert", "pop", "popitem", "remove"}
    | {"reverse", "setdefault", "sort", "subtract", "update"}
    | {"difference_update", "intersection_update", "symmetric_difference_update"}
)
_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)


def assigned_names(tree: ast.AST) -> set[str]:
    """Return the names that a module assigns, rather than imports."""
    names = (each for each in ast.walk(tree) if isinstance(each, ast.Name))
    return {each.id for each in names if isinstance(each.ctx, ast.Store)}


def mutated_names(tree: ast.AST) -> set[str]:
    """Return the names before each change, as ``state`` and ``A`` in ``state.A[k].add(v)``."""
    functions = [each for each in ast.walk(tree) if isinstance(each, _FUNCTIONS)]
    names: set[str] = set()
    for function in functions:
        for node in ast.walk(function):
            match node:
                case (
                    ast.Subscript(value=target, ctx=ast.Store() | ast.Del())
                    | ast.AugAssign(target=target)
                ):
                    names |= _names_in(target)
                case ast.Attribute(value=target, attr=method) if method in MUTATORS:
                    names |= _names_in(target)
    return names


def _names_in(target: ast.expr) -> set[str]:
    match target:
        case ast.Name(id=name):
            return {name}
        case ast.Attribute(value=owner, attr=name):
            return {name} | _names_in(owner)
        case ast.Subscript(value=owner) | ast.Call(func=owner):
            return _names_in(owner)
    return set()
