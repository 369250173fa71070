"""Generates the stub in which type checkers and editors read ``SyncCluster``'s derived members."""

from __future__ import annotations

import ast
import collections.abc
import contextlib
import pathlib
import textwrap
import typing
from typing import TYPE_CHECKING, Any, Final

import podwire
from docs.tools.api_reference import format_signature
from podwire.testing.sync import DERIVED, derive_method

if TYPE_CHECKING:
    from collections.abc import Iterator

NOTICE: Final = """\
# Generated from Cluster by 'make generate'; do not edit.  See sync.py.
# Overloads are checked in Cluster, which marks those that overlap on purpose.
# mypy: disable-error-code=overload-overlap"""
# The modules that provide the types in the public API's signatures.
SOURCES: Final = (collections.abc, contextlib, pathlib, typing, podwire)


def generate() -> str:
    """Return the stub."""
    members = "\n".join(_declarations(name, member) for name, member in DERIVED.items())
    definition = "class SyncMethods:\n" + textwrap.indent(members, "    ")
    return "\n".join([NOTICE, "", *_imports(definition), "", definition])


def _declarations(name: str, member: Any) -> str:
    """Declare a member, with the overloads that it has in ``Cluster``."""
    if isinstance(member, property):
        return _member(name, member)
    overloads = []
    for original in typing.get_overloads(getattr(podwire.Cluster, name)):
        derived = derive_method(name, original)
        derived.__doc__ = member.__doc__
        overloads.append(f"@overload\n{_member(name, derived)}")
    return "\n".join(overloads) or _member(name, member)


def _member(name: str, member: Any) -> str:
    decorator = ""
    if isinstance(member, property):
        decorator, member = "@property\n", member.fget
    head, _, rest = format_signature(member, name).partition("(")
    if name == "__init__":
        head, rest = "def __init__", f"{rest} -> None"
    if rest.startswith("\n"):
        receiver = "\n    self,"
    else:
        receiver = "self" if rest.startswith(")") else "self, "
    return f'{decorator}{head}({receiver}{rest}:\n    """{member.__doc__}"""\n'


def _imports(definition: str) -> Iterator[str]:
    """Yield the import statements for the names in a class definition."""
    nodes = list(ast.walk(ast.parse(definition)))
    names = {node.id for node in nodes if isinstance(node, ast.Name)}
    qualifiers = [node.value for node in nodes if isinstance(node, ast.Attribute)]
    for qualifier in sorted(names.intersection(map(ast.unparse, qualifiers))):
        yield f"import {qualifier}"
    for module in SOURCES:
        provided = names.intersection(module.__all__)
        names -= provided
        yield from (f"from {module.__name__} import {name}" for name in sorted(provided))
