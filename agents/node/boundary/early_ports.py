"""Reopens a node's NodePorts at the very beginning of a restart.

Clients that connect early wait until the rules are installed.  Otherwise their connections would be
refused during the node's startup, which takes most of a second on a busy host.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.host.sockets.listener import listen_tcp

if TYPE_CHECKING:
    import logging
    import socket
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck

FILE: Final = "var/lib/kube-proxy/node-ports.json"
# How a rejection of another user names these ports.
PORT_NAME: Final = "the node's port"
# How long clients wait for the first rules; without an API server there are none.
HOLD_S: Final = 10.0


class EarlyPorts:
    """Listens on the TCP NodePorts of the previous run, and stores the current ones."""

    def __init__(self, root: Path, host: str, log: logging.Logger, guard: PeerUidCheck) -> None:
        """Listen on ``host`` at the ports that are stored below the node's ``root``."""
        self._file = KeptFile(root / FILE, log)
        self._stored = self._read()
        self._sockets: dict[int, socket.socket] = {}
        for port in self._stored:
            with contextlib.suppress(OSError):  # another program has it
                self._sockets[port] = listen_tcp(
                    host, port, guard=guard.for_applications("tcp", host, port), what=PORT_NAME
                )
        if self._sockets:
            asyncio.get_running_loop().call_later(HOLD_S, self.close)

    def _read(self) -> tuple[int, ...]:
        try:
            ports = json.loads(self._file.path.read_text())
            return tuple(port for port in ports if type(port) is int and 0 < port < 65536)
        except (OSError, *MALFORMED):  # none, or a damaged file
            return ()

    def take(self, port: int) -> socket.socket | None:
        """A listening socket, whose clients the caller serves from now on."""
        return self._sockets.pop(port, None)

    def keep(self, ports: Iterable[int]) -> None:
        """Store the ports that there are now, and close the others."""
        wanted = tuple(sorted(ports))
        for port in [port for port in self._sockets if port not in wanted]:
            self._sockets.pop(port).close()
        if wanted != self._stored:
            self._stored = wanted
            self._file.write(json.dumps(wanted))

    def close(self) -> None:
        """Refuse the clients that still wait."""
        while self._sockets:
            self._sockets.popitem()[1].close()
