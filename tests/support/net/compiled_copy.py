"""A copy of the working tree with the packet path compiled; the working tree stays pure.

``python -m tests.support.net.compiled_copy ARGUMENT...`` runs pytest in such a copy.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

import hatch_build
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterable

PARTS: Final = ("podwire", "emulator", "agents", "etcd", "tests", "tools", "examples", "docs")
FILES: Final = ("pyproject.toml", "hatch_build.py", "README.md")
# Builds that the cache keeps, of about 15 MB each.
MAX_CACHED: Final = 8
COMPILER_VARIABLES: Final = ("CC", "CFLAGS", "LDFLAGS")
CHECK: Final = """
import importlib, sys
pure = [name for name in sys.argv[1:] if not importlib.import_module(name).__file__.endswith(".so")]
sys.exit(f"not compiled: {', '.join(pure)}" if pure else 0)
"""


def create(target: Path, optimization: int = 2) -> None:
    """Create the copy in a new directory, and check that it imports every compiled module."""
    built = _libraries(optimization)
    ignore = shutil.ignore_patterns("__pycache__", "node_modules", "*.so", "compiled.*.sha256")
    for name in PARTS:
        shutil.copytree(ROOT / name, target / name, symlinks=True, ignore=ignore)
    for name in FILES:
        shutil.copy(ROOT / name, target)
    shutil.copytree(built, target / "emulator", dirs_exist_ok=True, copy_function=shutil.copy)
    modules = (".".join(path.with_suffix("").parts) for path in hatch_build.sources())
    subprocess.run([sys.executable, "-c", CHECK, *modules], cwd=target, env=env(target), check=True)


def env(copy: Path) -> dict[str, str]:
    """The environment in which Python imports Podwire from a copy."""
    return os.environ | {"PYTHONPATH": str(copy)}


def adopt(emulator: Path, python_version: str, optimization: int) -> None:
    """Cache the libraries of a container image's ``emulator``, which saves compiling them again.

    They are ignored unless this environment would build the same from the working tree.
    """
    record = emulator / hatch_build.RECORD.relative_to(hatch_build.EMULATOR)
    pins = (ROOT / "locks/requirements-build.lock").read_text().split()
    if (
        python_version == sys.version
        and record.read_text() == hatch_build.record()
        and f"mypy=={importlib.metadata.version('mypy')}" in pins
        and not any(name in os.environ for name in COMPILER_VARIABLES)
    ):
        _store(emulator, (record, *emulator.rglob("*.so")), _cached(optimization))


def _libraries(optimization: int) -> Path:
    """A directory with the build's results, cached by the sources and the tools."""
    built = _cached(optimization)
    if not built.exists():
        with tempfile.TemporaryDirectory(prefix="podwire-mypyc-") as name:
            folder = Path(name)
            results = hatch_build.compile_in(folder, optimization)
            _store(folder / hatch_build.EMULATOR, [folder / each for each in results], built)
    built.touch()
    return built


def _cached(optimization: int) -> Path:
    home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return home / "podwire-test-peers/compiled" / _key(optimization)


def _store(emulator: Path, files: Iterable[Path], built: Path) -> None:
    """Copy a build's files into the cache, and remove the least recently used builds."""
    cache = built.parent
    cache.mkdir(parents=True, exist_ok=True)
    partial = Path(tempfile.mkdtemp(dir=cache))
    for file in files:
        copy = partial / file.relative_to(emulator)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    if built.exists():  # another run was faster
        shutil.rmtree(partial)
    else:
        partial.rename(built)
    for old in sorted(cache.iterdir(), key=os.path.getmtime)[:-MAX_CACHED]:
        shutil.rmtree(old, ignore_errors=True)


def _key(optimization: int) -> str:
    tools = (
        *(
            sys.version,
            importlib.metadata.version("mypy"),
            importlib.metadata.version("setuptools"),
        ),
        *(os.environ.get(name) for name in COMPILER_VARIABLES),
        subprocess.getoutput("${CC:-cc} --version"),
    )
    parts = (hatch_build.record(), (ROOT / "hatch_build.py").read_text(), optimization, tools)
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]


def main(arguments: list[str]) -> int:
    """Run pytest on a build without optimization, which compiles several times faster."""
    with tempfile.TemporaryDirectory(prefix="podwire-compiled-") as folder:
        copy = Path(folder)
        create(copy, optimization=0)
        command = [sys.executable, "-m", "pytest", *arguments]
        return subprocess.run(command, cwd=copy, env=env(copy), check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
