"""Rules that keep patches and private parts of other packages in a few known places."""

from __future__ import annotations

import ast
import sys
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

FENCED: Final = ("emulator/base/cpython/", "emulator/host/")
AIOHTTP_ADAPTER: Final = ("emulator/net/aio/stack_http.py", "emulator/net/aio/stack_connector.py")
# pyproject.toml limits these dependencies to their tested minor versions.
BOUNDED: Final = ("aiohttp",)
# Attributes that the standard library documents as settings.
SETTINGS: Final = {
    *("sys.stdout", "sys.stderr", "sys.pycache_prefix", "sys.dont_write_bytecode"),
    *("tempfile.tempdir", "logging.lastResort"),
}


def patches_of_imports(file: SourceFile) -> Iterator[ast.AST]:
    """Do not assign or delete an attribute of an imported name."""
    if file.path.startswith(FENCED):
        return
    imported = {(alias.asname or alias.name).partition(".")[0] for alias in file.nodes(ast.alias)}
    targets = [node for node in file.nodes(ast.Attribute) if not isinstance(node.ctx, ast.Load)]
    for call in file.nodes(ast.Call):
        if isinstance(call.func, ast.Name) and call.func.id in ("setattr", "delattr"):
            targets += call.args[:1]
    for target in targets:
        code = ast.unparse(target)
        if code.partition(".")[0] in imported and code not in SETTINGS:
            yield target


def private_parts_of_aiohttp(file: SourceFile) -> Iterator[ast.AST]:
    """Subclass aiohttp's classes and use their private attributes only in emulator/net/aio."""
    if file.path in AIOHTTP_ADAPTER or "aiohttp" not in file.text:
        return
    for definition in file.nodes(ast.ClassDef):
        for base in definition.bases:
            if ast.unparse(base).startswith(("web.", "aiohttp.")):
                yield base
    for node in file.nodes(ast.Attribute):
        match node.value:
            case ast.Name("request" | "response" | "session" | "connector"):
                if node.attr.startswith("_") and node.attr not in ("_replace", "_asdict"):
                    yield node


def private_imports_of_libraries(file: SourceFile) -> Iterator[ast.AST]:
    """Import private parts only of a dependency that is limited to its tested minor version."""
    # The table of patches has the tested versions of the libraries that users' tests bring.
    if file.path.startswith("podwire/testing/"):
        return
    imports = [(node, alias.name) for node in file.nodes(ast.Import) for alias in node.names]
    for node in file.nodes(ast.ImportFrom):
        imports += [(node, f"{node.module}.{alias.name}") for alias in node.names]
    for node, name in imports:
        package, *parts = name.split(".")
        if package in sys.stdlib_module_names or package in ("podwire", *BOUNDED):
            continue
        if any(part.startswith("_") or part == "internal" for part in parts):
            yield node
