"""Interpreter tricks stay in base/cpython, and one switch turns them off.  All other patches are in
the table of testing/patches; tools/source_rules checks the rest of the source.  Import contracts
in pyproject.toml cover ctypes and redirects.py."""

from __future__ import annotations

import ast
import re
import sys
from asyncio import sslproto
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main
from podwire.cluster.client import machine_checks
from podwire.emulator.base.cpython import code_layout, immortal, memory, tuning
from podwire.testing.patches import table
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator


# The code that handles the objects of a user's libraries.
TEST_API = (
    *(f"podwire/testing/{each}/" for each in ("instances", "plugin", "serving", "simulation")),
    "podwire/pytest_plugin.py",
)
# Attributes that libraries let their users set, and two private ones that are Podwire's.
OPEN_ATTRIBUTES = {
    *("verify_flags", "verify_code", "verify_message", "library", "reason"),  # ssl
    *("obj", "sections", "kind_bin", "tbstyle", "inner_test"),  # pytest, its options and Hypothesis
    *("text_factory", "isolation_level"),  # sqlite3
    "tempdir",  # tempfile
    *("__cause__", "__traceback__"),  # exceptions
    *("_podwire_clock", "_chaos"),
}


def declared_fields(tree: ast.AST) -> set[str]:
    """Return the names of the data attributes that the classes of a module declare."""
    fields = set()
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                fields.add(name)
            case ast.FunctionDef(name=name, decorator_list=[ast.Attribute(attr="setter")]):
                fields.add(name)
            case ast.ClassDef(body=body):
                rows = (each for each in body if isinstance(each, ast.Assign | ast.AnnAssign))
                fields |= {re.split(r"\W", ast.unparse(row))[0] for row in rows}
    return fields


def object_patches(tree: ast.AST, public_fields: set[str]) -> Iterator[str]:
    """Yield calls of setattr, and assignments to attributes that Podwire does not declare."""
    allowed = OPEN_ATTRIBUTES | public_fields | declared_fields(tree)
    own_classes = {node.name for node in ast.walk(tree) if isinstance(node, ast.ClassDef)}
    for node in ast.walk(tree):
        match node:
            case ast.Call(args=[ast.Name(name), *_]) if name in own_classes:
                pass
            case ast.Attribute(attr=name, ctx=ast.Store()) if name not in allowed:
                yield ast.unparse(node)
            case ast.Call(func=ast.Name("setattr" | "delattr")):
                yield ast.unparse(node)


def requested_targets(tree: ast.AST) -> Iterator[str]:
    """Yield the targets that are passed to the installer; one that is no literal as its code."""
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Name("PatchSet"), args=[ast.Dict(keys), *_]):
                pass
            case ast.Call(func=ast.Name("PatchSet" | "assign"), args=[key, *_]):
                keys = [key]
            case _:
                continue
        for key in keys:
            is_literal = isinstance(key, ast.Constant)
            yield from table.split(key.value) if is_literal else [ast.unparse(node)]


def parse_all(*tops: str) -> dict[str, ast.AST]:
    paths = (path for top in tops for path in ROOT.glob(top))
    return {str(path.relative_to(ROOT)): ast.parse(path.read_text()) for path in paths}


def test_the_checks_find_violations() -> None:
    code = "class A:\n  own: int\nx.own = x.known = loop._ready = thread.run = 1\nsetattr(x, y, 1)"
    found = object_patches(ast.parse(code), {"known"})
    assert sorted(found) == ["loop._ready", "setattr(x, y, 1)", "thread.run"]
    code = "PatchSet({'a.B: c d': f})\nassign('e: f', x, 1)\nassign(name, x, 1)"
    assert list(requested_targets(ast.parse(code))) == [
        *("a.B: c", "a.B: d", "e: f", "assign(name, x, 1)")
    ]


def test_the_table_lists_exactly_the_patches_of_the_source() -> None:
    trees = parse_all("podwire/testing/**/*.py", "podwire/*.py")
    used = {target for tree in trees.values() for target in requested_targets(tree)}
    rows = [key for rows in table.TABLE.values() for key in rows]
    assert sorted(used) == sorted(target for key in rows for target in table.split(key))


@pytest.mark.slow
def test_the_test_api_patches_objects_only_through_the_table() -> None:
    trees = parse_all("podwire/testing/**/*.py", "emulator/net/sim/*.py", "podwire/*.py")
    fields = {name for tree in trees.values() for name in declared_fields(tree)}
    public = {name for name in fields if not name.startswith("_")}
    checked = (name for name in trees if name.startswith(TEST_API))
    found = [each for name in checked for each in object_patches(trees[name], public)]
    # These import a container's own copies of the user's modules, and change no library.
    assert sorted(found) == [
        "delattr(_load(self), attribute)",
        "empty.__class__",
        "setattr(_load(self), attribute, unwrapped(value))",
        "setattr(self.modules[parent], child, self.modules[name])",
    ]


def sample() -> None:
    """A function whose code could be moved."""


@pytest.mark.parametrize("cause", ["variable", "version", "build"])
def test_nothing_is_tuned_when_it_is_off(cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(tuning.VARIABLE, "off" if cause == "variable" else "on")
    if cause == "version":
        monkeypatch.setattr(tuning, "TESTED_VERSIONS", ((3, 0),))
    if cause == "build":
        monkeypatch.setattr(sys, "abiflags", "t")
    monkeypatch.setattr(sslproto.SSLProtocol, "max_size", 1)
    code = sample.__code__
    assert immortal.make_all_immortal() == 0
    code_layout.move_code_together(code_layout.Profile({__name__: frozenset({"sample"})}))
    memory.use_small_tls_buffers()
    memory.use_default_tls_buffers()
    assert sample.__code__ is code
    assert sslproto.SSLProtocol.max_size == 1
    finding = machine_checks._tuning()
    assert finding.is_there
    assert finding.text.startswith("off (")


def test_an_invalid_value_is_rejected(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(tuning.VARIABLE, "0")
    error = "PODWIRE_CPYTHON_TUNING must be 'on' or 'off', got '0'"
    assert main(["version"]) == 2
    assert error in capsys.readouterr().err
    assert machine_checks._tuning()[1:] == (False, error)
