"""Prints every exported name with its public members, in the syntax of ``find_names.py``.

Runs as a separate process, with the checkout that it describes on ``PYTHONPATH``.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import textwrap
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator

MODULES = ("podwire", "podwire.networks", "podwire.images")


def members(kind: type) -> list[str]:
    """Return the public names that Podwire defines for a class or for its instances."""
    names: set[str] = set()
    for each in kind.__mro__:
        if each.__module__.partition(".")[0] == "podwire":
            names.update(vars(each), inspect.get_annotations(each), _assigned(each))
    return sorted(name for name in names if not name.startswith("_"))


def _assigned(kind: type) -> Iterator[str]:
    """Yield the attributes that the methods of a class assign to ``self``."""
    try:
        source = textwrap.dedent(inspect.getsource(kind))
    except OSError:  # the class was created by a call
        return
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
                yield node.attr


def arguments(callee: Any, *, is_method: bool = False) -> str:
    """Return the arguments of a function, or of a class's constructor, in parentheses."""
    try:
        parameters = [*inspect.signature(callee).parameters.values()]
    except ValueError:  # a built-in constructor
        return ""
    words = []
    for each in parameters[1:] if is_method else parameters:
        if each.kind is each.POSITIONAL_OR_KEYWORD:
            words.append(each.name)
        elif each.kind is each.VAR_POSITIONAL:
            words.append("*")
        elif each.kind is each.KEYWORD_ONLY:
            words.append(f"{each.name}=")
    return f"({', '.join(words)})"


def describe(name: str, value: Any) -> Iterator[str]:
    """Yield the line of an exported value, and those of its members if it is a class."""
    if not inspect.isclass(value):
        yield name + (arguments(value) if inspect.isfunction(value) else "")
        return
    # The constructors of these are Python's, and differ between its versions.
    is_generated = hasattr(value, "__members__") or getattr(value, "_is_protocol", False)
    yield name + ("" if is_generated else arguments(value))
    for member in members(value):
        found = inspect.getattr_static(value, member, None)
        signature = arguments(found, is_method=True) if inspect.isfunction(found) else ""
        yield f"{name}.{member}{signature}"


def main() -> None:
    for module_name in MODULES:
        module = importlib.import_module(module_name)
        for name in module.__all__:
            for line in describe(name, getattr(module, name)):
                print(module_name, line)


if __name__ == "__main__":
    main()
