"""Finds the labels of ``podwire.sometimes`` in source code, since a call may never run."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)
_DEFINITIONS: Final = (*_FUNCTIONS, ast.ClassDef)


def labels_in(module: ast.Module, test_name: str) -> Iterator[str]:
    """Yield the literal labels in a module, except those of tests other than ``test_name``.

    A function or class belongs to other tests if they name it, directly or through others, and the
    rest of the module does not.
    """
    definitions = {each.name: each for each in module.body if isinstance(each, _DEFINITIONS)}
    other_tests = [each for each in ast.walk(module) if _is_other_test(each, test_name)]
    of_others = _used_by([part for each in other_tests for part in ast.walk(each)], definitions)
    test = definitions.get(test_name)
    rest = [each for each in module.body if each is test or each not in of_others]
    own = {*rest, *_used_by(_parts_of(rest, test_name), definitions)}
    for node in _parts_of([each for each in module.body if each in own], test_name):
        match node:
            case ast.Call(func=ast.Name(id="sometimes") | ast.Attribute(attr="sometimes")):
                yield from _label_of(node)


def _is_other_test(node: ast.AST, test_name: str) -> bool:
    return isinstance(node, _FUNCTIONS) and node.name.startswith("test") and node.name != test_name


def _parts_of(nodes: Iterable[ast.AST], test_name: str) -> Iterator[ast.AST]:
    """Yield nodes and all that they contain, without other tests."""
    for node in nodes:
        if not _is_other_test(node, test_name):
            yield node
            yield from _parts_of(ast.iter_child_nodes(node), test_name)


def _used_by(nodes: Iterable[ast.AST], definitions: Mapping[str, ast.stmt]) -> set[ast.stmt]:
    """Return the definitions that the nodes name, and those that these name in turn."""
    used: set[ast.stmt] = set()
    pending = [*nodes]
    while pending:
        match pending.pop():
            # A parameter or a string can name a fixture.
            case ast.Name(id=name) | ast.arg(arg=name) | ast.Constant(value=str(name)):
                if name in definitions and definitions[name] not in used:
                    used.add(definitions[name])
                    pending += ast.walk(definitions[name])
    return used


def _label_of(call: ast.Call) -> Iterator[str]:
    """Yield the label of a call ``sometimes(condition, label)``, if it is a literal string."""
    arguments = call.args[1:2]
    for keyword in call.keywords:
        if keyword.arg == "label":
            arguments.append(keyword.value)
    for argument in arguments:
        if isinstance(argument, ast.Constant) and isinstance(argument.value, str):
            yield argument.value
