"""Stores how each separately started component was started, and shows whether it is alive.

A component has a directory next to its switch, with its ``StartRecord`` and a heartbeat file.  It
locks that file while its process exists, and a thread touches it while the process runs.  Unlike a
PID, both work across containers: a dead process has no lock, a frozen one has an old heartbeat, and
one that is only busy has a recent one.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import time
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.cluster.state.contents import SWITCHES
from podwire.cluster.state.home import home
from podwire.cluster.state.switches import etcd_switches
from podwire.emulator.base.commands import Command
from podwire.emulator.base.files.descriptors import LOCK_EX, LOCK_NB, LOCK_SH, flock
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.host.watched_process import has_identity, is_suspended

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

# No component's name can end like this.
SUFFIX: Final = "@start"
HEARTBEAT_S: Final = 0.5
# Readers hold the lock for a moment.
LOCK_TRIES: Final = 50
LOCK_PAUSE_S: Final = 0.02

Phase = Literal["running", "restarting", "stopped", "failed"]
# "moved": it is on its network, but with another address.
AddressState = Literal["present", "lost", "moved"]


class Terminal(NamedTuple):
    """A start from a shell.  The ``command`` is empty if it cannot be repeated."""

    command: Sequence[str]
    directory: str
    variables: Mapping[str, str]
    # The variable for the password that was left out, if the component needs one.
    password_variable: str = ""
    # The state of the session, if the shell is a component's pane of ``podwire demo --tmux``.
    demo: Literal["", "running", "ended"] = ""
    # The socket of that session's tmux server.  Records that were stored before 0.8.0 have none.
    tmux_socket: str = ""


class Container(NamedTuple):
    """A start as the main process of a container; what is unknown is empty."""

    engine: str
    id: str
    name: str = ""
    network: str = ""
    # The address that it was created with.
    first_address: str = ""
    project: str = ""
    service: str = ""

    def compose(self, *arguments: str) -> Command:
        """Return a Compose command for its project."""
        project = ("-p", self.project) if self.project else ()
        # "podman compose" exists only since Podman 4.7.
        program = "podman-compose" if self.engine == "podman" else f"{self.engine} compose"
        return Command(program, (*project, *arguments))


class StartRecord(NamedTuple):
    """What a component last wrote about itself."""

    launch: Terminal | Container
    pid: int
    # See ``watched_process.identity``.
    process: str = ""
    phase: Phase = "running"
    # Its host address, and whether it can work with no other.
    address: str = ""
    is_address_fixed: bool = False
    address_state: AddressState = "present"
    # The Unix time at which it last returned from an outage.
    resumed_at: float = 0.0
    # The lasting fields of its status.
    status: Mapping[str, Any] = {}
    # That of Podwire.  Records that were stored before 0.8.0 have none.
    version: str = ""


class Observation(NamedTuple):
    """A record, with the present state of its process."""

    record: StartRecord
    is_alive: bool
    heartbeat_age_s: float
    # None if the process is not visible from here.
    is_suspended: bool | None = None


class RecordFiles:
    """The files of the component that has this switch."""

    def __init__(self, switch: Path) -> None:
        self.switch = switch
        self._path = switch.with_name(switch.name + SUFFIX)
        self._record = self._path / "record.json"
        self._heartbeat = self._path / "heartbeat"

    def lock(self, tries: int = LOCK_TRIES) -> int:
        """Return the descriptor of the locked heartbeat file; raise OSError if it is in use."""
        for attempt in range(tries):
            time.sleep(LOCK_PAUSE_S if attempt else 0)
            self._path.mkdir(mode=0o700, exist_ok=True)
            descriptor = os.open(self._heartbeat, os.O_RDWR | os.O_CREAT, 0o600)
            with contextlib.suppress(OSError):
                flock(descriptor, LOCK_EX | LOCK_NB)
                # The previous holder may have removed the file.
                if os.path.samestat(os.fstat(descriptor), self._heartbeat.stat()):
                    os.utime(descriptor)
                    return descriptor
            os.close(descriptor)
        raise BlockingIOError(f"{self._heartbeat} is locked by another process")

    def write(self, record: StartRecord) -> None:
        """Replace the record; raises OSError."""
        document = record._asdict() | {"launch": record.launch._asdict()}
        replace_file(self._record, json.dumps(document).encode())

    def read(self) -> StartRecord | None:
        """Return the record; None if it is missing or damaged."""
        try:
            document = json.loads(self._record.read_bytes())
            launch = document.pop("launch")
            kind = Container if "engine" in launch else Terminal
            return StartRecord(kind(**launch), **document)
        except OSError, ValueError, TypeError, KeyError, AttributeError:
            return None

    def observe(self) -> Observation | None:
        """Return the component's state; None without a record."""
        try:
            with self._heartbeat.open("rb") as file:
                age_s = time.time() - os.fstat(file.fileno()).st_mtime
                is_alive = _is_locked(file.fileno())
        except OSError:
            return None
        record = self.read()
        if record is None:
            return None
        # The PID of a container's process means another process here.
        in_terminal = isinstance(record.launch, Terminal)
        if in_terminal and has_identity(record.pid, record.process):
            return Observation(record, is_alive, age_s, is_suspended(record.pid))
        return Observation(record, is_alive, age_s)

    def remove(self, *leftovers: Path) -> None:
        """Remove the record and other files of a component, unless it is alive."""
        with contextlib.suppress(OSError), open(self.lock(tries=1), "rb"):
            for path in leftovers:
                path.unlink(missing_ok=True)
            shutil.rmtree(self._path)


def _is_locked(descriptor: int) -> bool:
    try:
        flock(descriptor, LOCK_SH | LOCK_NB)
    except BlockingIOError:
        return True
    return False


def _matching(parent: Path, pattern: str) -> list[RecordFiles]:
    paths = sorted(parent.glob(pattern + SUFFIX))
    return [RecordFiles(path.with_name(path.name.removesuffix(SUFFIX))) for path in paths]


def cluster_records(directory: Path) -> list[RecordFiles]:
    """Return the files of a cluster's control plane and nodes."""
    return _matching(directory / SWITCHES, "*")


def all_records() -> list[RecordFiles]:
    """Return the files of all components with this home."""
    return [*_matching(home(), ".etcd-*"), *_matching(home(), f"*/{SWITCHES}/*")]


def remove_unused_etcd_records() -> None:
    """Remove the records of stopped etcd servers that no cluster uses."""
    used: set[Path] = set()
    for files in _matching(home(), f"*/{SWITCHES}/*"):
        if record := files.read():
            used.update(etcd_switches(record.status.get("etcd_endpoints", ())))
    for files in _matching(home(), ".etcd-*"):
        if files.switch not in used:
            files.remove()


def compose_command(directory: Path, *arguments: str) -> Command | None:
    """Return a command for the cluster's Compose project; None if Compose did not start it."""
    for files in cluster_records(directory):
        record = files.read()
        if record and isinstance(record.launch, Container) and record.launch.service:
            return record.launch.compose(*arguments)
    return None
