"""Interpreter tricks stay in base/cpython, aiohttp's private parts in one adapter, and one switch
turns the tricks off.  An import contract in pyproject.toml covers ctypes."""

from __future__ import annotations

import ast
import sys
from asyncio import sslproto
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.cpython import code_layout, immortal, memory, tuning
from podwire.emulator.cli.main import main
from podwire.emulator.cluster.client import machine_checks
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

FENCED = ("emulator/base/cpython/", "emulator/host/")
ADAPTER = "emulator/net/aio/stack_http.py"
# Attributes that the standard library documents as settings.
SETTINGS = {
    *("sys.stdout", "sys.stderr", "sys.pycache_prefix", "sys.dont_write_bytecode"),
    *("tempfile.tempdir", "logging.lastResort"),
}


def patches(tree: ast.AST) -> Iterator[str]:
    """Yield the attributes of imported names that are assigned or deleted."""
    nodes = list(ast.walk(tree))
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


def test_the_checks_find_violations() -> None:
    code = "import a.b\nfrom c import D\na.b.x = own.y = 1\ndel D.z\nsetattr(a, 'w', 1)"
    assert sorted(patches(ast.parse(code))) == ["D.z", "a", "a.b.x"]
    code = "class R(web.Response): request._version"
    assert list(private_uses(ast.parse(code))) == ["web.Response", "request._version"]


@pytest.mark.slow
def test_the_source_has_no_violations() -> None:
    found = []
    for path in (
        each for top in ("emulator", "agents", "etcd") for each in (ROOT / top).rglob("*.py")
    ):
        name, text = str(path.relative_to(ROOT)), path.read_text()
        tree = ast.parse(text)
        if not name.startswith(FENCED):
            found += [(name, each) for each in patches(tree)]
        if name != ADAPTER and "aiohttp" in text:
            found += [(name, each) for each in private_uses(tree)]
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
