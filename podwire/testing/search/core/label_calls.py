"""Finds the labels of ``podwire.sometimes`` in source code, since a call may never run."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final, NamedTuple, TypeGuard

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator, Mapping

_FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)
_DEFINITIONS: Final = (*_FUNCTIONS, ast.ClassDef)


class SearchedTest(NamedTuple):
    """The name of a test function, and those of the classes around it, with their bases."""

    name: str
    classes: frozenset[str] = frozenset()


def labels_in(module: ast.Module, test: SearchedTest) -> Iterator[str]:
    """Yield the literal labels in a module, except those of other tests.

    A function or class belongs to other tests if they name it, directly or through others, and the
    rest of the module does not.
    """
    definitions = {each.name: each for each in module.body if isinstance(each, _DEFINITIONS)}
    other_tests = {each for each in ast.walk(module) if _is_other_test(each, test)}
    function = definitions.get(test.name)
    if function is not None and test.classes:  # it only has the same name as the method
        other_tests.add(function)
    of_others = _used_by([part for each in other_tests for part in ast.walk(each)], definitions)
    rest = [each for each in module.body if each is function or each not in of_others]
    own = {*rest, *_used_by(_parts_of(rest, other_tests), definitions)}
    names = {"sometimes", *_aliases_in(module)}
    for node in _parts_of([each for each in module.body if each in own], other_tests):
        match node:
            case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)) if name in names:
                yield from _label_of(node)


def _aliases_in(module: ast.Module) -> Iterator[str]:
    for node in ast.walk(module):
        match node:
            case ast.alias(name="sometimes", asname=str(name)):
                yield name


def _is_test_function(node: ast.AST) -> TypeGuard[ast.FunctionDef | ast.AsyncFunctionDef]:
    return isinstance(node, _FUNCTIONS) and node.name.startswith("test")


def _is_other_test(node: ast.AST, test: SearchedTest) -> bool:
    if isinstance(node, ast.ClassDef) and node.name.startswith("Test"):
        return node.name not in test.classes and any(map(_is_test_function, node.body))
    return _is_test_function(node) and node.name != test.name


def _parts_of(nodes: Iterable[ast.AST], omitted: Container[ast.AST]) -> Iterator[ast.AST]:
    """Yield nodes and all that they contain, except within ``omitted``."""
    for node in nodes:
        if node not in omitted:
            yield node
            yield from _parts_of(ast.iter_child_nodes(node), omitted)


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
