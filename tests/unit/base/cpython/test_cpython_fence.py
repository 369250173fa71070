"""Interpreter tricks stay in base/cpython, and one switch turns them off.  All other patches are in
the table of testing/patches, and aiohttp's other private parts in one adapter.  Import contracts
in pyproject.toml cover ctypes and redirects.py."""

from __future__ import annotations

import ast
import re
import sys
from asyncio import sslproto
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython import code_layout, immortal, memory, tuning
from podwire.emulator.cli.main import main
from podwire.emulator.cluster.client import machine_checks
from podwire.emulator.testing.patches import table
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

FENCED = ("emulator/base/cpython/", "emulator/host/")
ADAPTER = ("emulator/net/aio/stack_http.py", "emulator/net/aio/stack_connector.py")
# Attributes that the standard library documents as settings.
SETTINGS = {
    *("sys.stdout", "sys.stderr", "sys.pycache_prefix", "sys.dont_write_bytecode"),
    *("tempfile.tempdir", "logging.lastResort"),
}
# Only these calls and the target of a comprehension can write an attribute within an expression.
PATCH_IN_A_VALUE = re.compile(r"setattr|delattr|for [\w, ()*]*\w\.\w[\w., ()*]* in\b")

# The code that handles the objects of a user's libraries.
TEST_API = (
    *(f"emulator/testing/{each}/" for each in ("instances", "plugin", "serving", "simulation")),
    "podwire/pytest_plugin.py",
)
# Attributes that libraries let their users set, and two private ones that are Podwire's.
OPEN_ATTRIBUTES = {
    *("verify_flags", "verify_code", "verify_message", "library", "reason"),  # ssl
    *("obj", "sections", "kind_bin", "inner_test"),  # pytest, its options and Hypothesis
    *("text_factory", "isolation_level"),  # sqlite3
    "tempdir",  # tempfile
    *("_podwire_clock", "_chaos"),
}


def outside_of_values(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements, imported names and assignment targets: a quarter of all nodes."""
    pending = [tree]
    while pending:
        node = pending.pop()
        yield node
        is_target = isinstance(getattr(node, "ctx", None), ast.Store | ast.Del)
        if is_target or not isinstance(node, ast.expr):
            pending += ast.iter_child_nodes(node)


def patches(text: str) -> Iterator[str]:
    """Yield the attributes of imported names that are assigned or deleted."""
    walk = ast.walk if PATCH_IN_A_VALUE.search(text) else outside_of_values
    nodes = list(walk(ast.parse(text)))
    aliases = (node for node in nodes if isinstance(node, ast.alias))
    imported = {(alias.asname or alias.name).partition(".")[0] for alias in aliases}
    for node in nodes:
        match node:
            case ast.Attribute(ctx=ast.Store() | ast.Del()):
                target = ast.unparse(node)
            case ast.Call(func=ast.Name("setattr" | "delattr"), args=[owner, *_]):
                target = ast.unparse(owner)
            case _:
                continue
        if target.partition(".")[0] in imported and target not in SETTINGS:
            yield target


def private_uses(tree: ast.AST) -> Iterator[str]:
    """Yield subclasses of aiohttp's classes, and private attributes of its usual objects."""
    for node in ast.walk(tree):
        match node:
            case ast.ClassDef(bases=bases):
                names = map(ast.unparse, bases)
                yield from (name for name in names if name.startswith(("web.", "aiohttp.")))
            case ast.Attribute(ast.Name("request" | "response" | "session" | "connector"), name):
                if name.startswith("_") and name not in ("_replace", "_asdict"):
                    yield ast.unparse(node)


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
    code = "import a.b\nfrom c import D\na.b.x = own.y = 1\ndel D.z\nsetattr(a, 'w', 1)"
    assert sorted(patches(code)) == ["D.z", "a", "a.b.x"]
    code = "def f():\n  import a\n  with g() as (a.x, *a.y): a.z += a.read"
    assert sorted(patches(code)) == ["a.x", "a.y", "a.z"]
    assert list(patches("import a\nprint([0 for n, a.x in pairs])")) == ["a.x"]
    code = "class R(web.Response): request._version"
    assert list(private_uses(ast.parse(code))) == ["web.Response", "request._version"]
    code = "class A:\n  own: int\nx.own = x.known = loop._ready = thread.run = 1\nsetattr(x, y, 1)"
    found = object_patches(ast.parse(code), {"known"})
    assert sorted(found) == ["loop._ready", "setattr(x, y, 1)", "thread.run"]
    code = "PatchSet({'a.B: c d': f})\nassign('e: f', x, 1)\nassign(name, x, 1)"
    assert list(requested_targets(ast.parse(code))) == [
        *("a.B: c", "a.B: d", "e: f", "assign(name, x, 1)")
    ]


def test_the_table_lists_exactly_the_patches_of_the_source() -> None:
    trees = parse_all("emulator/testing/**/*.py", "podwire/*.py")
    used = {target for tree in trees.values() for target in requested_targets(tree)}
    rows = [key for rows in table.TABLE.values() for key in rows]
    assert sorted(used) == sorted(target for key in rows for target in table.split(key))


@pytest.mark.slow
def test_the_test_api_patches_objects_only_through_the_table() -> None:
    trees = parse_all("emulator/testing/**/*.py", "emulator/net/sim/*.py", "podwire/*.py")
    fields = {name for tree in trees.values() for name in declared_fields(tree)}
    public = {name for name in fields if not name.startswith("_")}
    checked = (name for name in trees if name.startswith(TEST_API))
    assert not [(name, each) for name in checked for each in object_patches(trees[name], public)]


@pytest.mark.slow
def test_the_source_has_no_violations() -> None:
    found = []
    for path in (
        each for top in ("emulator", "agents", "etcd") for each in (ROOT / top).rglob("*.py")
    ):
        name, text = str(path.relative_to(ROOT)), path.read_text()
        if not name.startswith(FENCED):
            found += [(name, each) for each in patches(text)]
        if name not in ADAPTER and "aiohttp" in text:
            found += [(name, each) for each in private_uses(ast.parse(text))]
    assert not found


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
    assert not immortal.has_immortals()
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
