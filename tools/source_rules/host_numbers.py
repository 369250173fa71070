"""The rule that the emulation uses Linux's error and signal numbers on every host."""

from __future__ import annotations

import ast
import tomllib
from typing import TYPE_CHECKING, Final

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tools.source_rules.source_file import SourceFile

# These pass an exception's number on unchanged, or read those of real programs.
READERS: Final = {
    "podwire.emulator.kube.client.errors",
    "podwire.emulator.kube.client.rest",
    "podwire.testing.backends.chosen_network",
    "podwire.agents.node.control.programs.joined",
    "podwire.agents.routed.node.process",
}
OS_ERRORS: Final = {
    cls.__name__
    for cls in (OSError, *OSError.__subclasses__(), *ConnectionError.__subclasses__())
    if cls.__module__ == "builtins"
}
_SUSPECT_WORDS: Final = ("errno", "strerror", "Signals", *OS_ERRORS)


def _modules_of_the_host() -> tuple[str, ...]:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    (rule,) = (each for each in settings["contracts"] if each.get("protected_modules") == ["errno"])
    return (*rule["allowed_importers"], "podwire.emulator.host.watched_process")


HOST_MODULES: Final = _modules_of_the_host()


def numbers_of_the_host(file: SourceFile) -> Iterator[ast.AST]:
    """Take error numbers, their texts and signals from emulator/base/linux.py."""
    is_suspect = any(word in file.text for word in _SUSPECT_WORDS)
    if not is_suspect or file.module.startswith(HOST_MODULES):
        return
    for node in file.nodes(ast.Attribute, ast.alias, ast.Call):
        match node:
            case ast.Attribute(attr="errno") if file.module not in READERS:
                yield node
            case ast.Attribute(ast.Name("os"), "strerror") | ast.alias("strerror"):
                yield node
            case ast.Attribute(ast.Name("signal"), "Signals"):
                yield node
            case ast.Call(ast.Name(name), [first, _, *_]) if name in OS_ERRORS:
                if not ast.unparse(first).startswith("-"):
                    yield node
