"""Compiles modules for Pyodide's version of Python, with Pyodide under Node.js."""

from __future__ import annotations

import hashlib
import marshal
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.site import checked_file, npm

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

# All modules take about half a minute.
TIMEOUT_S: Final = 900.0
# Every version of Python reads this format of ``marshal``.
_FORMAT: Final = 4
COMPILER: Final = Path(__file__).with_name("compile.mjs")


def compile_in_place(
    trees: Sequence[dict[str, bytes]], pyodide: Path, report: Callable[[str], None]
) -> bool:
    """Replace each ``.py`` file by its ``.pyc``; without Node.js, report that and return False."""
    cache = npm.cache_directory() / f"{pyodide.name}.bytecode"
    modules = [(tree, name) for tree in trees for name in tree if name.endswith(".py")]
    salt = COMPILER.read_bytes()
    keys = [hashlib.sha256(salt + name.encode() + tree[name]).digest() for tree, name in modules]
    cached = checked_file.read(cache)
    known: dict[bytes, bytes] = marshal.loads(cached) if cached else {}
    missing = {
        key: (name, tree[name])
        for key, (tree, name) in zip(keys, modules, strict=True)
        if key not in known
    }
    if missing:
        try:
            known |= _compile(missing, pyodide, report)
        except (OSError, subprocess.SubprocessError) as error:
            report(
                f"cannot compile for the browser: {error}; the site works, but starts more slowly "
                "than one exported with Node.js 26 or newer"
            )
            return False
        checked_file.write(cache, marshal.dumps({key: known[key] for key in keys}, _FORMAT))
    for key, (tree, name) in zip(keys, modules, strict=True):
        del tree[name]
        tree[f"{name}c"] = known[key]
    return True


def _compile(
    sources: dict[bytes, tuple[str, bytes]], pyodide: Path, report: Callable[[str], None]
) -> dict[bytes, bytes]:
    if (node := shutil.which("node")) is None:
        raise OSError("Node.js is not installed")
    report(f"compiling Python for the browser ({len(sources)} of its modules are not cached)")
    with TemporaryDirectory(prefix="podwire-") as scratch:
        file = Path(scratch, "modules")
        file.write_bytes(marshal.dumps(sources, _FORMAT))
        command = (node, COMPILER, pyodide, file)
        done = subprocess.run(command, capture_output=True, timeout=TIMEOUT_S, check=False)
        if done.returncode:
            last = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise OSError(f"Node.js exited with code {done.returncode} ({last[:200]})")
        return dict(marshal.loads(file.read_bytes()))
