"""Finds out whether the packet path is compiled or pure Python, and how to get the other."""

from __future__ import annotations

import hashlib
import importlib.metadata
import importlib.util
import json
import shlex
import sys
import sysconfig
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

from podwire.emulator.base import installation

EMULATOR: Final = installation.EMULATOR.resolve()
ABI: Final[str] = sysconfig.get_config_var("SOABI")
# hatch_build.py writes it: the digest of every source that the libraries depend on.
RECORD: Final = f"net/stack/compiled.{ABI}.sha256"
LIBRARY: Final = f"net/stack/compiled__mypyc.{ABI}.so"
ENABLE: Final = "HATCH_BUILD_HOOK_ENABLE_CUSTOM=1"
# The environment that the Dockerfile creates; its containers cannot change it.
IMAGE_PREFIX: Final = "/opt/podwire/venv"
NEEDS: Final = "needs a C compiler and Python's headers"


class State(NamedTuple):
    """``stale`` explains why the libraries do not match the sources; it is empty if they do."""

    is_compiled: bool
    stale: str
    # The ABI tags of the libraries that were compiled for other interpreters.
    other_pythons: list[str]


class _Commands(NamedTuple):
    compiled: str
    pure: str


def inspect(emulator: Path = EMULATOR) -> State:
    """Examine the libraries in this directory without loading them."""
    abis = {path.suffixes[0][1:] for path in (emulator / "net").rglob("*.*.so")}
    is_compiled = ABI in abis
    return State(is_compiled, _stale(emulator) if is_compiled else "", sorted(abis - {ABI}))


def describe(emulator: Path = EMULATOR) -> tuple[bool, str]:
    """Return whether the packet path matches its sources, and a report for the user."""
    state, commands = inspect(emulator), _commands(emulator.parent)
    if state.stale:
        return False, (
            f"compiled, but stale: {state.stale}\n"
            f"to compile it again: {commands.compiled}\n"
            f"to use pure Python: {commands.pure}"
        )
    if state.is_compiled:
        return True, f"compiled\nto use pure Python: {commands.pure}"
    found = "pure Python"
    if state.other_pythons:
        found += f"; the compiled modules are for {', '.join(state.other_pythons)}, not {ABI}"
    return True, f"{found}\nfor the faster, compiled one ({NEEDS}): {commands.compiled}"


def _stale(emulator: Path) -> str:
    for name in (LIBRARY, RECORD):
        if not (emulator / name).is_file():
            return f"{name} is missing"
    for line in (emulator / RECORD).read_text(errors="replace").splitlines():
        digest, _, name = line.partition("  ")
        source = emulator / name
        if not source.is_file():
            return f"{name} was removed after the compilation"
        if hashlib.sha256(source.read_bytes()).hexdigest() != digest:
            return f"{name} changed after the compilation"
    return ""


def _commands(root: Path) -> _Commands:
    if sys.prefix == IMAGE_PREFIX:
        rebuild = "PODWIRE_PACKET_PATH={} docker compose up -d --build"
        return _Commands(rebuild.format("compiled"), rebuild.format("pure"))
    python = shlex.quote(sys.executable)
    has_pip = importlib.util.find_spec("pip") is not None
    install = f"{python} -m pip install" if has_pip else f"uv pip install --python {python}"
    if (root / "hatch_build.py").exists():
        folder = shlex.quote(str(root))
        if Path(sys.prefix).resolve() == (root / ".venv").resolve():
            return _Commands(f"make -C {folder} compiled", f"make -C {folder} pure")
        return _Commands(
            f"{install} -r {folder}/locks/requirements-build.lock "
            f"&& {python} {folder}/hatch_build.py",
            f"find {folder}/emulator -name '*.so' -delete",
        )
    # Both installers would otherwise keep the installed version, or reuse the wheel they built.
    again = "--force-reinstall --no-cache-dir" if has_pip else "--reinstall --no-cache"
    source = _installed_from()
    where = shlex.quote(source) if source else ".  # in a clone or an unpacked archive of Podwire"
    command = f"{install} {again} --no-deps {where}"
    return _Commands(f"{ENABLE} {command}", command)


def _installed_from() -> str:
    """The local sources that the installer recorded (PEP 610), if they still exist."""
    try:
        text = importlib.metadata.distribution("podwire").read_text("direct_url.json")
        url = urlsplit(json.loads(text or "")["url"])
    except importlib.metadata.PackageNotFoundError, ValueError, KeyError:
        return ""
    path = Path(unquote(url.path))
    is_source = (path / "hatch_build.py").exists() or (path.suffix == ".gz" and path.exists())
    return str(path) if url.scheme == "file" and is_source else ""
