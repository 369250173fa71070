"""Rules that keep patches and private parts of other packages in a few known places."""

from __future__ import annotations

import ast
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.source_rules.source_file import SourceFile

FENCED: Final = ("emulator/base/cpython/", "emulator/host/")
AIOHTTP_ADAPTER: Final = ("emulator/net/aio/stack_http.py", "emulator/net/aio/stack_connector.py")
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
