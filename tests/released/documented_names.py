"""Lists the names in a checkout's generated API reference, in the syntax of ``find_names.py``."""

from __future__ import annotations

import ast
import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_SECTION = re.compile(r"^(#{2,4}) (.*)\n((?:(?!#{2,4} ).*\n)*)", re.MULTILINE)
_CODE = re.compile(r"\n```python\n(.*?)\n```", re.DOTALL)
_ATTRIBUTE = re.compile(r"^\| (?:`|<code>)(?:async def )?(\w+)", re.MULTILINE)


def documented_names(checkout: Path) -> Iterator[str]:
    """Yield a line for each class, function, method, attribute and type alias."""
    for page in ("python-api.md", "extension-api.md"):
        module = "podwire"
        text = (checkout / "docs" / page).read_text().partition("\n## pytest fixtures")[0]
        for _, heading, body in _SECTION.findall(text):
            if heading in ("podwire.networks", "podwire.images"):
                module = heading
            elif heading == "Type aliases":
                yield from (f"{module} {name}" for name in re.findall(r"^(\w+) =", body, re.M))
            elif heading not in ("Result types", "Errors"):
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
