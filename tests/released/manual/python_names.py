"""The names in the API reference, with their members and parameters.

A recorded line is a module and a name, such as ``podwire Cluster.cut(a, b, *, loss=)``.  Of the
parameters, ``a`` can be passed by position, ``loss=`` by name, and ``*`` is any number of values.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import re
from typing import TYPE_CHECKING, Any, Final

from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.released.checkout import Checkout

_SECTION: Final = re.compile(r"^(#{2,4}) (.*)\n((?:(?!#{2,4} ).*\n)*)", re.MULTILINE)
_CODE: Final = re.compile(r"\n```python\n(.*?)\n```", re.DOTALL)
_ATTRIBUTE: Final = re.compile(r"^\| (?:`|<code>)(?:async def )?(\w+)", re.MULTILINE)


def record(checkout: Checkout) -> list[str]:
    """Return a line for each class, function, method, attribute and type alias."""
    return [*dict.fromkeys(_documented_names(checkout))]


def _documented_names(checkout: Checkout) -> Iterator[str]:
    for page in sorted(checkout.path.glob("docs/*-api.md")):
        module = "podwire"
        text = page.read_text().partition("\n## pytest fixtures")[0]
        for _, heading, body in _SECTION.findall(text):
            if heading in ("podwire.networks", "podwire.images"):
                module = heading
            elif heading == "Type aliases":
                yield from (f"{module} {name}" for name in re.findall(r"^(\w+) =", body, re.M))
            elif heading != "Errors" and " " not in heading:  # the others group several names
                name = heading.removeprefix("podwire.")
                yield from (f"{module} {each}" for each in _names(name, body))


def _names(name: str, body: str) -> Iterator[str]:
    code = found[1] if (found := _CODE.match(body)) else ""
    # The reference shows a type alias that it took for a function with Python's placeholder.
    if re.match(r"(class|def|async def) \w+\(", code) and "inspect._empty" not in code:
        yield f"{name}({', '.join(_arguments(code))})"
    else:
        yield name
    if code.startswith(f"class {name}:"):
        yield from (f"{name}.{field}" for field in re.findall(r"^    (\w+):", code, re.MULTILINE))
    yield from (f"{name}.{attribute}" for attribute in _ATTRIBUTE.findall(body))


def _arguments(signature: str) -> list[str]:
    # A default's repr need not be Python, and only the names matter.
    source = re.sub(r'= (<[^>]*>|b".*")', "= ...", re.sub(r"^class", "def", signature))
    (function,) = ast.parse(f"{source}: ...").body
    assert isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
    found = function.args
    rest = ["*"] if found.vararg else []
    return [*(a.arg for a in found.args), *rest, *(f"{a.arg}=" for a in found.kwonlyargs)]


def differences(recorded: list[str]) -> Iterator[Difference]:
    for line in recorded:
        module, _, signature = line.partition(" ")
        path, has_parameters, parameters = signature.removesuffix(")").partition("(")
        owner_name, _, name = path.rpartition(".")
        owner = importlib.import_module(module)
        if owner_name:
            owner = getattr(owner, owner_name, None)
        if owner is None:  # the line of the class reports that
            continue
        if not hasattr(owner, name):
            if not (isinstance(owner, type) and _is_set_by(owner, name)):
                yield Difference(path, f"it is gone from {module}")
        elif has_parameters:
            callee = getattr(owner, name)
            # A class method is already bound, so its signature has no ``cls`` to skip.
            has_self = bool(owner_name) and not inspect.ismethod(callee)
            yield from _changed_parameters(path, parameters, callee, has_self=has_self)


def _is_set_by(kind: type, name: str) -> bool:
    """Return whether the instances of a class have an attribute that the class lacks."""
    for each in kind.__mro__[:-1]:
        if name in getattr(each, "__annotations__", {}):
            return True
        if re.search(rf"\bself\.{name}\b[^=\n]*=", inspect.getsource(each)):
            return True
    return False


def _changed_parameters(
    path: str, recorded: str, callee: Any, *, has_self: bool
) -> Iterator[Difference]:
    parameters = [*inspect.signature(callee).parameters.values()][1 if has_self else 0 :]
    in_order = [each.name for each in parameters if each.kind is each.POSITIONAL_OR_KEYWORD]
    by_name = {each.name for each in parameters if each.kind is not each.VAR_POSITIONAL}
    before = [*filter(None, recorded.split(", "))]
    for position, word in enumerate(before):
        if word == "*":
            if not any(each.kind is each.VAR_POSITIONAL for each in parameters):
                yield Difference(path, "it no longer takes any number of values")
        elif word.removesuffix("=") not in by_name:
            yield Difference(f"{path}({word.removesuffix('=')}=)", "the parameter is gone")
        elif not word.endswith("=") and in_order[position : position + 1] != [word]:
            yield Difference(f"{path}({word}=)", f"it is no longer parameter {position + 1}")
    for each in parameters:
        is_named = each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)
        is_new = each.name not in before and f"{each.name}=" not in before
        if is_named and is_new and each.default is each.empty:
            yield Difference(f"{path}({each.name}=)", "the parameter is new, and required")
