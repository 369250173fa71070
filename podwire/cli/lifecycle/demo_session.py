"""Finds and ends the tmux session of ``podwire demo --tmux``, from any terminal.

The components in its panes record the socket of its private tmux server.  Their records outlast
them, so the session is also found while all of them are stopped.
"""

from __future__ import annotations

import os
import socket
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client.shutdown import DOWN_TIMEOUT_S
from podwire.cluster.state.start_records import StartRecord, Terminal, all_records, cluster_records
from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.cluster.state.start_records import RecordFiles

POLL_S: Final = 0.05
# tmux responds in milliseconds.
RESPONSE_TIMEOUT_S: Final = 5.0
# The session's cleaner needs a fraction of this to remove the files, unless it was killed.
CLEAN_UP_TIMEOUT_S: Final = 10.0


class DemoSession(NamedTuple):
    """The session of the cluster in ``directory``."""

    directory: Path
    socket: str

    @property
    def attach_command(self) -> Command:
        return Command("tmux", ("-S", self.socket, "attach"))

    def is_running(self) -> bool:
        """Return whether a server of this user listens at the socket."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(RESPONSE_TIMEOUT_S)
            try:
                # After a reboot, another user can create the path in a shared directory.
                if os.stat(self.socket).st_uid != os.geteuid():
                    return False
                connection.connect(self.socket)
            except OSError:
                return False
        return True

    def end(self) -> None:
        """End the session and its components, but no added node; raises PodwireError."""
        command = ["tmux", "-S", self.socket, "kill-server"]
        try:
            subprocess.run(command, capture_output=True, timeout=RESPONSE_TIMEOUT_S, check=False)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise PodwireError(f"cannot end the demo's tmux session: {error}") from None
        if not _wait(lambda: self.socket not in _live_sockets(all_records()), DOWN_TIMEOUT_S):
            name = self.directory.name
            raise PodwireError(f"cluster {name!r} did not stop within {DOWN_TIMEOUT_S:.0f} s")
        if not _live_sockets(cluster_records(self.directory)):
            # The cleaner locks the cluster's directory, and removes the socket's directory last.
            _wait(lambda: not Path(self.socket).parent.exists(), CLEAN_UP_TIMEOUT_S)


def find_session(directory: Path) -> DemoSession | None:
    """Return the running session that has started the cluster in a directory, if there is one."""
    records = filter(None, (files.read() for files in cluster_records(directory)))
    sessions = {DemoSession(directory, path) for path in map(_socket_of, records) if path}
    return next(filter(DemoSession.is_running, sessions), None)


def _socket_of(record: StartRecord) -> str:
    return record.launch.tmux_socket if isinstance(record.launch, Terminal) else ""


def _live_sockets(components: Iterable[RecordFiles]) -> set[str]:
    """Return the sessions of the components that have a process; "" stands for no session."""
    observations = (files.observe() for files in components)
    return {_socket_of(seen.record) for seen in observations if seen and seen.is_alive}


def _wait(condition: Callable[[], bool], timeout_s: float) -> bool:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True
