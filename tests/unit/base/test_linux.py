"""The table of Linux's numbers, and the rule that the emulation uses no other."""

from __future__ import annotations

import ast
import errno
import os
import pickle
import platform
import signal
import socket
import tomllib

import pytest

from podwire.emulator.base import linux
from tests.support.paths import ROOT

NUMBERS = {name: number for name, number in vars(linux).items() if name.startswith("E")}
ERRORS = {name: number for name, number in NUMBERS.items() if number > 0}
# These pass an exception's number on unchanged, or read those of real programs.
READERS = {
    "podwire.emulator.kube.client.errors",
    "podwire.emulator.kube.client.rest",
    "podwire.emulator.testing.backends.chosen_network",
    "podwire.agents.node.control.programs.joined",
}


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="compares with Linux and glibc")
def test_the_table_equals_that_of_a_linux_host() -> None:
    assert {name: getattr(errno if name in ERRORS else socket, name) for name in NUMBERS} == NUMBERS
    for number in (0, *ERRORS.values(), 70007):
        assert linux.strerror(number) == os.strerror(number)
    assert {each.name[3:]: each.value for each in signal.Signals} == linux.SIGNALS
    for number in errno.errorcode:
        assert linux.host_errno(number) == linux.errno_of(OSError(number, "")) == number


@pytest.mark.parametrize("name", ERRORS)
def test_an_exception_has_the_number_and_class_of_the_host(name: str) -> None:
    error = linux.error(ERRORS[name], path="/a")
    if own := getattr(errno, "EOPNOTSUPP" if name == "ENOTSUP" else name, None):
        assert error.errno == own
        assert isinstance(error, type(OSError(own, "")))
    assert (linux.errno_of(error), error.filename) == (ERRORS[name], "/a")
    assert str(error) == f"[Errno {ERRORS[name]}] {error.strerror}: '/a'"
    assert pickle.loads(pickle.dumps(error)).args == error.args
    assert linux.reason(error) == error.strerror == linux.strerror(ERRORS[name])


def host_numbers_in(source: str, *, may_read: bool = False) -> list[str]:
    """Return the expressions that confuse the host's numbers or texts with Linux's."""
    found = []
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(attr="errno") if not may_read:
                found.append(node)
            case ast.Attribute(ast.Name("os"), "strerror") | ast.alias("strerror"):
                found.append(node)
            case ast.Attribute(ast.Name("signal"), "Signals"):
                found.append(node)
            case ast.Call(ast.Name(name), [first, _, *_]) if name in OS_ERRORS:
                if not ast.unparse(first).startswith("-"):
                    found.append(node)
    return [ast.unparse(each) for each in found]


OS_ERRORS = {
    cls.__name__
    for cls in (OSError, *OSError.__subclasses__(), *ConnectionError.__subclasses__())
    if cls.__module__ == "builtins"
}


@pytest.mark.parametrize(
    "source",
    [
        "os.strerror(2)",
        "from os import strerror",
        "error.errno == linux.EPIPE",
        "OSError(linux.EPIPE, 'text')",
        "ConnectionResetError(104, 'text')",
        "signal.Signals['SIGUSR1']",
    ],
)
def test_the_search_finds(source: str) -> None:
    assert host_numbers_in(source)


@pytest.mark.slow
def test_the_emulation_uses_no_number_or_text_of_the_host() -> None:
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    (rule,) = (c for c in contracts["contracts"] if c.get("protected_modules") == ["errno"])
    of_host = (*rule["allowed_importers"], "podwire.emulator.host.watched_process")
    found = {}
    for path in (p for top in ("emulator", "agents", "etcd") for p in (ROOT / top).rglob("*.py")):
        module = ".".join(("podwire", *path.relative_to(ROOT).with_suffix("").parts))
        source = path.read_text()
        is_suspect = any(word in source for word in ("errno", "strerror", "Signals", *OS_ERRORS))
        if is_suspect and not module.startswith(of_host):
            found[module] = host_numbers_in(source, may_read=module in READERS)
    assert {module: each for module, each in found.items() if each} == {}
