"""Recognizes the kubectl and Helm that an attached test starts, by the environment they inherit.

While a process is attached, its ``KUBECONFIG`` leads to a proxy that all its runs on that cluster
share.  Unlike ``cluster.kubeconfig``, this proxy rejects nothing and has nothing undone.  It only
keeps the cleanup from taking the test's own commands for the user's work.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.state.contents import (
    ATTACHED_CHILDREN,
    ATTACHED_VARIABLE,
    children_kubeconfig,
)
from podwire.cluster.state.directory import report_unwritable
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, LOCK_UN, flock
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig
from podwire.testing.attached.child_kubeconfig import redirect
from podwire.testing.attached.proxy import Proxy
from podwire.testing.attached.recorder import ChildRecorder

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.testing.attached.ledger import Ledger

_KUBECONFIG: Final = "KUBECONFIG"
# The file for a KUBECONFIG other than the cluster's own.
_INHERITED: Final = "inherited"
# Earlier values of a variable that are recognized; a test's fixtures restore a recent one.
MAX_REMEMBERED: Final = 64
# How long programs that have remembered KUBECONFIG can use that path after the run.
UNUSED_LIFETIME_S: Final = 24 * 3600


class _Variable:
    """An environment variable that is overridden, unless the test sets it meanwhile."""

    def __init__(self, name: str) -> None:
        self._name = name
        # The test's value for each override.  A fixture may put one back after the run has ended.
        self._originals: dict[str, str | None] = {}

    @property
    def original(self) -> str | None:
        """The value without an override."""
        value = os.environ.get(self._name)
        return None if value is None else self._originals.get(value, value)

    def override(self, value: str | None) -> None:
        """Set the variable; None restores it."""
        original = self.original
        if value is None:
            value = original
        else:
            self._originals.pop(value, None)
            self._originals[value] = original
            if len(self._originals) > MAX_REMEMBERED:
                del self._originals[next(iter(self._originals))]
        if value is None:
            os.environ.pop(self._name, None)
        else:
            os.environ[self._name] = value


class _Entrance:
    """The proxy and the kubeconfigs for one cluster, in a directory that is locked while in use."""

    def __init__(self, name: str, config: KubeConfig, own: Path, directory: Path) -> None:
        self._name, self._config, self._own, self._directory = name, config, own, directory
        self.ledgers: list[Ledger] = []
        # The files that stand for a whole kubeconfig, and the original of each.
        self._replaced: dict[Path, str] = {}
        self._written: dict[Path, bytes] = {}
        _remove_unused(directory.parent)
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(mode=0o700, exist_ok=True)
        recorder = functools.partial(ChildRecorder, self.ledgers)
        self._proxy = Proxy(name, config, directory, recorder)
        self._lock = os.open(directory, os.O_RDONLY)
        flock(self._lock, LOCK_EX)
        self.redirect([str(own)])  # for ``client_kubeconfigs``

    def redirect(self, files: Sequence[str]) -> tuple[Path, bool] | None:
        """Write the kubeconfig that overrides ``files``, and return it and whether it is complete.

        Returns None if the files do not lead to this cluster.
        """
        if (original := _read(files)) is None:
            return None
        proxy = kubeconfig.read({"": self._proxy.kubeconfig_text(self._proxy.port)}, None)
        found = redirect(original, self._name, self._config, proxy, is_one_file=len(files) == 1)
        if found is None:
            return None
        path = self._directory / _INHERITED
        if [*map(os.path.realpath, files)] == [os.path.realpath(self._own)]:
            path = children_kubeconfig(
                self._directory.parent, _token(), is_complete=found.is_complete
            )
        text = json.dumps(found.document, default=str).encode()
        # Otherwise, the test's changes with 'kubectl config' stay.
        if self._written.get(path) != text:
            replace_file(path, text)
            self._written[path] = text
        if found.is_complete:
            self._replaced[path] = files[0]
        return path, found.is_complete

    def close(self) -> None:
        """Close the proxy.  Programs that have remembered KUBECONFIG get the original again."""
        self._proxy.close()
        with contextlib.suppress(OSError):  # the user has removed the cluster
            for path in [*self._directory.iterdir()]:
                path.unlink()
            for path, original in self._replaced.items():
                path.symlink_to(original)
            if not self._replaced:
                self._directory.rmdir()
        flock(self._lock, LOCK_UN)  # a forked child may have a copy of the descriptor
        os.close(self._lock)


class _Process:
    """The attached runs of one process."""

    def __init__(self) -> None:
        self.token = os.urandom(4).hex()
        self.lock = threading.Lock()
        # By the directory of the cluster's ledgers.
        self.entrances: dict[Path, _Entrance] = {}
        self._kubeconfig = _Variable(_KUBECONFIG)
        self._marker = _Variable(ATTACHED_VARIABLE)

    def update_environment(self) -> None:
        """Make child processes use the entrances, and no others."""
        variables = {_KUBECONFIG: self._kubeconfig.original or "", "HOME": os.path.expanduser("~")}
        files, _ = kubeconfig.paths(variables, "", "")
        with contextlib.suppress(OSError):  # the working directory has been removed
            files = [*dict.fromkeys(map(os.path.abspath, files))]
        found: list[tuple[Path, bool]] = []
        for entrance in self.entrances.values():
            with contextlib.suppress(OSError):  # the user has removed that cluster
                found += filter(None, [entrance.redirect(files)])
        paths = [str(path) for path, _ in found]
        if not any(is_complete for _, is_complete in found):
            paths += files
        self._kubeconfig.override(os.pathsep.join(paths) if found else None)
        tokens = filter(None, (self.token, self._marker.original))
        self._marker.override(" ".join(tokens) if self.entrances else None)


@functools.cache
def _process(pid: int) -> _Process:
    """Return the state of this process; a forked one has no proxy threads, and starts afresh."""
    return _Process()


def _token() -> str:
    return _process(os.getpid()).token


def include_children(name: str, config: KubeConfig, own: Path, ledger: Ledger) -> None:
    """Attribute the writes of child processes to a run; needs ``exclusive_turn``.

    ``own`` is the cluster's kubeconfig.  Raises UsageError.
    """
    process, ledgers = _process(os.getpid()), ledger.path.parent
    with process.lock, report_unwritable(ledgers):
        if ledgers not in process.entrances:
            directory = children_kubeconfig(ledgers, process.token, is_complete=True).parent
            process.entrances[ledgers] = _Entrance(name, config, own, directory)
        process.entrances[ledgers].ledgers.append(ledger)
        process.update_environment()


def exclude_children(ledger: Ledger) -> None:
    """Undo ``include_children``."""
    process, ledgers = _process(os.getpid()), ledger.path.parent
    with process.lock:
        entrance = process.entrances.get(ledgers)
        if entrance is None or ledger not in entrance.ledgers:
            return
        entrance.ledgers.remove(ledger)
        if not entrance.ledgers:
            process.entrances.pop(ledgers).close()
            process.update_environment()


def _read(files: Sequence[str]) -> dict[str, Any] | None:
    """Merge kubeconfigs as kubectl does; None if one is invalid, which kubectl will report."""
    try:
        # A pipe can be read only once.
        texts = {each: Path(each).read_text() for each in files if os.path.isfile(each)}
        return kubeconfig.read(texts, _content)
    except (OSError, ValueError, TypeError, UsageError):
        return None


def _content(path: str) -> bytes:
    """Read a file that a kubeconfig names; that of an unrelated cluster may be missing."""
    with contextlib.suppress(OSError):
        return Path(path).read_bytes()
    return b""


def _remove_unused(ledgers: Path) -> None:
    """Remove the directories of the processes that detached, or were killed, long ago."""
    for directory in ledgers.glob(f"{ATTACHED_CHILDREN}*"):
        with contextlib.suppress(OSError):
            lock = os.open(directory, os.O_RDONLY)
            try:
                flock(lock, LOCK_EX | LOCK_NB)
                if time.time() - os.fstat(lock).st_mtime > UNUSED_LIFETIME_S:
                    shutil.rmtree(directory)
            finally:
                os.close(lock)
