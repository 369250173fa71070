"""A copy of this checkout and its packages for a user who cannot read them, as below root's home.

It is created once per run, with hard links where possible, and removed when the last process of the
run exits.
"""

from __future__ import annotations

import atexit
import fcntl
import functools
import importlib.metadata
import os
import re
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from tests.support.other_users import NOBODY
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

# What ordinary users run of the checkout.  The links in podwire/ lead to the first three.
PARTS = ("emulator", "agents", "etcd", "podwire")
NAME = re.compile(r"[A-Za-z0-9._-]+")


# Large parts of Python that are not needed here.
LEFT_OUT = {"test", "site-packages", "idlelib", "tkinter", "lib2to3", "ensurepip", "turtledemo"}


class Copy(NamedTuple):
    """A folder with the checkout, a Python for it, and the environment that both need."""

    folder: Path
    python: str
    env: dict[str, str]


@functools.cache
def readable_copy() -> Copy:
    """The copy of this run."""
    run = os.environ.get("PYTEST_XDIST_TESTRUNUID") or str(os.getpid())
    folder = Path(tempfile.gettempdir(), f"pw-copy-{run}")
    # Open until this process exits.
    lock = os.open(f"{folder}.lock", os.O_CREAT | os.O_RDWR | os.O_CLOEXEC)
    fcntl.flock(lock, fcntl.LOCK_SH)
    # A second lock: an upgrade of the shared one would wait until the copy's other users exit.
    with Path(f"{folder}.creating").open("a") as creating:
        fcntl.flock(creating, fcntl.LOCK_EX)
        if not folder.exists():
            _make(folder)
    atexit.register(_remove, folder, lock, os.getpid())
    env = {
        "PYTHONPATH": f"{folder}:{folder}/packages",
        "PATH": f"{folder}/bin:{os.environ['PATH']}",
        # Compiled modules are next to their sources, regardless of this user's setting.
        "PYTHONPYCACHEPREFIX": "",
    }
    name = f"python{sys.version_info.major}.{sys.version_info.minor}"
    own = folder / "python"
    if (own / "lib" / "libssl.so").exists():  # it finds its libraries itself
        return Copy(folder, str(own / "bin" / name), env)
    if own.exists():
        return Copy(folder, str(own / "bin" / name), env | {"LD_LIBRARY_PATH": f"{own}/lib"})
    return Copy(folder, f"{sys.base_prefix}/bin/{name}", env)


def _remove(folder: Path, lock: int, owner: int) -> None:
    """Remove it unless others use it."""
    if os.getpid() != owner:
        return
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return
    shutil.rmtree(folder, ignore_errors=True)
    Path(f"{folder}.creating").unlink()
    Path(f"{folder}.lock").unlink()


def _make(folder: Path) -> None:
    part = Path(f"{folder}.new")
    shutil.rmtree(part, ignore_errors=True)
    for name in PARTS:
        _copy(ROOT / name, part / name)
    for source, target in _packages():
        _copy(source, part / "packages" / target)
    kubectl = shutil.which("kubectl", path=f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    if kubectl is not None:
        _copy(Path(kubectl).resolve(), part / "bin" / "kubectl")
    python = Path(sys.base_prefix)
    if not all(each.stat().st_mode & 0o001 for each in (python, *python.parents)):
        name = f"python{sys.version_info.major}.{sys.version_info.minor}"
        _copy(python / "bin" / name, part / "python" / "bin" / name)
        # Some builds, such as conda's, have OpenSSL and their other libraries in the prefix.
        for each in (*python.glob("lib/*.so*"), *(python / "lib" / name).iterdir()):
            if each.name not in LEFT_OUT:
                _copy(each, part / "python" / each.relative_to(python))
    part.rename(folder)


def _packages() -> Iterator[tuple[Path, str]]:
    """The files of all that the product needs, and where they belong."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    waiting = [*project["dependencies"]]
    found: set[str] = set()
    while waiting:
        wanted = waiting.pop()
        name = NAME.match(wanted)
        if name is None or "extra ==" in wanted or name[0].lower() in found:
            continue
        found.add(name[0].lower())
        try:
            package = importlib.metadata.distribution(name[0])
        except importlib.metadata.PackageNotFoundError:  # for another system
            continue
        waiting += package.requires or ()
        for file in package.files or ():
            if file.parts[0] != "..":  # programs
                source = Path(str(package.locate_file(file)))
                yield source, str(file)
                # Bytecode that was written on import is not among a package's files.
                bytecode = f"__pycache__/{source.stem}.{sys.implementation.cache_tag}.pyc"
                if source.suffix == ".py" and (source.parent / bytecode).exists():
                    yield source.parent / bytecode, str(file.parent / bytecode)


def _copy(source: Path, target: Path) -> None:
    """Copy a file or folder; the user owns the folders, for compiled modules."""
    if source.is_dir() and not source.is_symlink():
        _folder(target)
        for each in source.iterdir():
            _copy(each, target / each.name)
        return
    _folder(target.parent)
    if source.is_symlink():
        target.symlink_to(os.readlink(source))
        return
    if target.exists():  # two packages name it
        return
    try:
        if not source.stat().st_mode & 0o004:
            raise PermissionError
        os.link(source, target)
    except OSError:  # another file system, or a file for its owner alone
        shutil.copy2(source, target)
        target.chmod(0o755 if os.access(source, os.X_OK) else 0o644)


def _folder(path: Path) -> None:
    if not path.exists():
        if path.parent != path:
            _folder(path.parent)
        path.mkdir()
        os.chown(path, NOBODY, NOBODY)
