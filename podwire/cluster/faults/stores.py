"""The two implementations of ``FaultStore``: a file in the cluster's directory, and memory."""

from __future__ import annotations

import json
import os
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.names import CONTROL_SUFFIX, RUN
from podwire.cluster.state.contents import CUTS
from podwire.cluster.state.sockets import socket_directory
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.descriptors import LOCK_EX, flock
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.faults import from_json, to_json

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from podwire.agents.node_base.fault_store import Faults
    from podwire.emulator.host.control.transport import Connector

_SERVERS: Final = ("etcd", "controlplane")


class FileStore(NamedTuple):
    """The faults of a cluster of processes, which needs no supervisor."""

    directory: Path
    # See ``FaultStore``.
    relay: str = ""

    @property
    def connector(self) -> Connector:
        """See ``FaultStore``."""
        return UNIX_SOCKETS

    def receivers(self) -> Sequence[str]:
        """See ``FaultStore``."""
        paths = socket_directory(self.directory / RUN).glob(f"*{CONTROL_SUFFIX}")
        return sorted(str(path) for path in paths if path.stem not in _SERVERS)

    def read(self) -> tuple[float, Faults]:
        """See ``FaultStore``.  The time is read first, so newer content has a higher version."""
        version, path = time.monotonic(), self.directory / CUTS
        try:
            return version, from_json(json.loads(path.read_bytes()))
        except FileNotFoundError:
            return version, ()
        except (OSError, ValueError, UsageError) as error:
            raise UsageError(f"{path}: {error}") from None

    def change(self, change: Callable[[Faults], Faults]) -> None:
        """See ``FaultStore``."""
        lock = os.open(self.directory, os.O_RDONLY)
        try:
            flock(lock, LOCK_EX)
            _, old = self.read()
            new = change(old)
            # Equal faults can differ in their spelling.
            if (values := [*map(to_json, new)]) != [*map(to_json, old)]:
                replace_file(self.directory / CUTS, (json.dumps(values, indent=2) + "\n").encode())
        except OSError as error:
            raise PodwireError(f"cannot write to {self.directory}: {error.strerror}") from None
        finally:
            os.close(lock)


class MemoryStore:
    """The faults of a cluster in virtual time."""

    relay = ""

    def __init__(self, connector: Connector) -> None:
        self.connector = connector
        self.addresses: list[str] = []
        self._version = 0
        self._faults: Faults = ()

    def receivers(self) -> Sequence[str]:
        """See ``FaultStore``."""
        return self.addresses

    def read(self) -> tuple[float, Faults]:
        """See ``FaultStore``."""
        return self._version, self._faults

    def change(self, change: Callable[[Faults], Faults]) -> None:
        """See ``FaultStore``."""
        self._version, self._faults = self._version + 1, change(self._faults)
