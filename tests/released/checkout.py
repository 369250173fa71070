"""Runs any checkout of Podwire by its command line, so the names of its modules do not matter."""

from __future__ import annotations

import contextlib
import importlib.util
import io
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import COMMAND_TIMEOUT_S, WARM_PODWIRE, Done

if TYPE_CHECKING:
    from collections.abc import Iterator

THIS: Path = Path(__file__).parents[2]
PRODUCT = ("podwire", "emulator", "agents", "etcd")
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
# A start takes a second, but much longer on a busy machine.
DEADLINE_S = 60.0
# Reduces a home to a thirtieth: etcd's log is preallocated with zeros.
_COMPRESSED = "xz"


class Checkout:
    """One checkout, run with this Python's packages.

    All its files are in the folder ``room``, also ``home``, its PODWIRE_HOME.
    """

    def __init__(self, path: Path, room: Path) -> None:
        self.path = path
        self.room = room
        self.home = room / "home"
        self.env = {
            **{name: value for name, value in os.environ.items() if not name.startswith("ETCD")},
            "HOME": str(room),  # kubectl's caches must not outlive the cluster they describe
            # The cached code layout profile is the same for all homes.
            "XDG_CACHE_HOME": str(CACHE),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PODWIRE_HOME": str(self.home),
            "PYTHONPATH": str(path),
        }
        if path != THIS:
            self.env["PYTHONPATH"] += f"{os.pathsep}{self._write_metadata()}"
            provide_orjson(self.room / "metadata")

    def _project(self) -> dict[str, Any]:
        return dict(tomllib.loads((self.path / "pyproject.toml").read_text())["project"])

    def _write_metadata(self) -> Path:
        """Return a folder that gives the checkout its own version, and not the installed one."""
        version = self._project()["version"]
        info = self.room / "metadata" / f"podwire-{version}.dist-info"
        info.mkdir(parents=True, exist_ok=True)
        (info / "METADATA").write_text(f"Name: podwire\nVersion: {version}\n")
        return info.parent

    def commit(self) -> str:
        """The checked out commit; AssertionError if there are changes or another checkout runs."""
        git = ("git", "-C", str(self.path))
        assert not self.run(*git, "status", "--porcelain"), f"{self.path} has changes"
        found = Path(self.python("print(main.__code__.co_filename)").strip())
        assert found.is_relative_to(self.path), f"{self.path} runs {found}"
        return self.run(*git, "rev-parse", "HEAD").strip()

    def python(self, program: str) -> str:
        """Run Python code in which ``main`` is the command line's function; returns stdout."""
        return self.run(*self._python(program))

    def _python(self, program: str, *words: str) -> list[str]:
        module, _, function = self._project()["scripts"]["podwire"].partition(":")
        # -P: do not import from the current folder, which may be another checkout.
        code = f"from {module} import {function} as main\n{program}"
        return [sys.executable, "-P", "-c", code, *words]

    def argv(self, *words: str) -> list[str]:
        """A command line of ``podwire``."""
        return self._python("import sys; sys.exit(main())", *words)

    def podwire(self, *words: str) -> str:
        """Run a subcommand to completion, and return its output."""
        done = self.attempt(*words)
        assert done.code == 0, f"podwire {' '.join(words)}: {done.code}\n{done.err}"
        return done.out

    def attempt(self, *words: str) -> Done:
        """Run a subcommand that may fail; the working tree's needs no new interpreter."""
        if self.env["PYTHONPATH"] == str(THIS):
            return Done([*words], *WARM_PODWIRE.run(words, self.env, None, COMMAND_TIMEOUT_S))
        argv = self.argv(*words)
        done = subprocess.run(argv, env=self.env, capture_output=True, text=True, check=False)
        return Done([*words], done.returncode, done.stdout, done.stderr)

    def run(self, *argv: str, stdin: str | None = None) -> str:
        """Run any program; returns stdout, or raises AssertionError with stderr if it fails."""
        done = subprocess.run(
            argv, env=self.env, input=stdin, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise AssertionError(f"{' '.join(argv[:6])}: {done.returncode}\n{done.stderr}")
        return done.stdout

    @contextlib.contextmanager
    def running(self, *words: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run a subcommand during the ``with`` block, then stop it with SIGTERM."""
        with (self.room / f"{words[0]}.screen").open("ab") as screen:
            process = subprocess.Popen(
                self.argv(*words), env=self.env, stdout=screen, stderr=subprocess.STDOUT
            )
        try:
            yield process
        finally:
            process.terminate()
            process.wait(DEADLINE_S)


def provide_orjson(folder: Path) -> None:
    """Write a substitute for orjson, which releases import, unless this Python has it."""
    if importlib.util.find_spec("orjson") is None:
        shutil.copy(THIS / "emulator/base/fast_json/standard.py", folder / "orjson.py")


def export(commit: str) -> Path:
    """Return a cached folder with a commit's source; skip the test if Git does not have it."""
    folder = CACHE / "podwire-test-peers" / f"podwire-{commit}"
    if folder.is_dir():
        return folder
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        try:
            extract(commit, Path(scratch, "source"), ":!tests", ":!docs")
        except LookupError as error:
            pytest.skip(str(error))
        Path(scratch, "source").rename(folder)
    return folder


def extract(commit: str, folder: Path, *pathspecs: str) -> None:
    """Write files of a commit into a folder; raise LookupError if Git does not have it."""
    git = ("git", "-C", str(THIS), "archive", commit, *pathspecs)
    try:
        source = subprocess.run(git, capture_output=True, check=True).stdout
    except FileNotFoundError, subprocess.CalledProcessError:
        raise LookupError(
            f"needs git, and commit {commit[:8]} in the repository's history"
        ) from None
    with tarfile.open(fileobj=io.BytesIO(source)) as archive:
        archive.extractall(folder, filter="data")


def pack(folder: Path, archive: Path) -> None:
    """Archive a folder, with the modes of files and with empty folders, but without sockets."""

    def plain(info: tarfile.TarInfo) -> tarfile.TarInfo:
        info.uid = info.gid = 0
        info.uname = info.gname = ""
        return info

    with tarfile.open(archive, f"w:{_COMPRESSED}", preset=9) as file:
        for path in sorted(folder.iterdir()):
            file.add(path, path.name, filter=plain)


def unpack(archive: Path, folder: Path) -> None:
    """Extract an archive that ``pack`` wrote."""
    with tarfile.open(archive) as file:
        file.extractall(folder, filter="tar")  # "data" would not restore the modes of folders
