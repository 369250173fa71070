"""The typed control clients and the served handlers agree in methods and parameters."""

from __future__ import annotations

import ast
import functools
import inspect
import os
import re
import textwrap
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.control_methods import (
    NodeMethod,
    NodeUpgrade,
    ServerMethod,
    SupervisorMethod,
)
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from enum import StrEnum
    from pathlib import Path

CLIENTS = {NodeMethod: NodeClient, SupervisorMethod: SupervisorClient, ServerMethod: ServerClient}
SOURCES = {
    path: text
    for package in ("podwire", "agents", "emulator")
    for path in (ROOT / package).rglob("*.py")
    if re.search(r"sockets\.control import|control_methods import", text := path.read_text())
}
TREES = {path: ast.parse(text) for path, text in SOURCES.items()}
# The functions that take a ``Call``.
FUNCTIONS = {
    (path, node.name): node
    for path, tree in TREES.items()
    for node in ast.walk(tree)
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    and any(each.annotation and ast.unparse(each.annotation) == "Call" for each in node.args.args)
}


def calls_in(tree: ast.AST) -> Iterator[tuple[str, ast.Call]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            yield ast.unparse(node.func).rpartition(".")[2], node


@functools.cache
def dict_entries() -> list[tuple[Path, str, ast.expr]]:
    """Return the file, the key's code and the value of each entry of a dictionary display."""
    return [
        (path, ast.unparse(key), value)
        for path, tree in TREES.items()
        for node in ast.walk(tree)
        if isinstance(node, ast.Dict)
        for key, value in zip(node.keys, node.values, strict=True)
        if key is not None
    ]


def handlers_of(method: StrEnum) -> list[tuple[Path, str]]:
    """Return the file and function name of each entry for a method in a handler table."""
    return [
        (path, ast.unparse(value).rpartition(".")[2])
        for path, key, value in dict_entries()
        if key == f"{type(method).__name__}.{method.name}"
    ]


def read_by(path: Path, name: str) -> set[str]:
    """Return the parameters that a handler reads, also in the functions it passes the call to."""
    # Of several functions with that name, the handler is the one closest to its table.
    named = [key for key in FUNCTIONS if key[1] == name]
    key = max(named, key=lambda key: len(os.path.commonpath((key[0], path))))
    found = set()
    for callee, call in calls_in(FUNCTIONS[key]):
        if callee == "param" or ast.unparse(call.func).endswith("params.get"):
            found.add(ast.literal_eval(call.args[0]))
        elif any(ast.unparse(each) == "call" for each in call.args):
            found |= read_by(key[0], callee)
    return found


@pytest.mark.parametrize("methods", CLIENTS)
def test_a_client_has_exactly_the_declared_methods(methods: type[StrEnum]) -> None:
    assert {name for name in dir(CLIENTS[methods]) if not name.startswith("_")} == {*methods}


@pytest.mark.parametrize("method", [each for methods in CLIENTS for each in methods])
def test_a_client_sends_the_parameters_that_the_handlers_read(method: StrEnum) -> None:
    source = textwrap.dedent(inspect.getsource(getattr(CLIENTS[type(method)], method)))
    senders = ("_call", "_stream")
    [call] = [call for name, call in calls_in(ast.parse(source)) if name in senders]
    assert ast.unparse(call.args[0]) == f"{type(method).__name__}.{method.name}"
    handlers = handlers_of(method)
    assert handlers
    read = set().union(*(read_by(*handler) for handler in handlers))
    assert {keyword.arg for keyword in call.keywords} - {"feed"} == read


def test_upgrades_are_served() -> None:
    assert all(handlers_of(method) for method in NodeUpgrade)


def test_only_the_typed_clients_call_methods_by_name() -> None:
    users = {path for path, text in SOURCES.items() if re.search(r"\bControlClient\b", text)}
    # The messages of another version have no types here.
    other_version = ROOT / "podwire/cluster/client/other_version.py"
    assert users == {ROOT / "emulator/host/control/client.py", other_version}
