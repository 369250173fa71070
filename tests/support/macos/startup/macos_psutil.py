"""psutil, as far as Podwire uses it on macOS, where it shows only the user's own sockets.

The real package would look for its macOS extension.  Unit tests run the same callers with it.
"""

import contextlib
import os
import socket
import struct
from types import SimpleNamespace

from macos_names import HIDDEN_PROC

CONN_LISTEN, STATUS_STOPPED, STATUS_ZOMBIE = "0A", "T", "Z"
# Protocol → a descriptor's target → its row.  Linux takes milliseconds to list its sockets, so a
# scan of all processes shares one listing.
_rows = {}
_is_scanning = False


class Error(Exception):
    pass


def pids():
    global _is_scanning
    _is_scanning = True
    _rows.clear()
    return [int(name) for name in os.listdir(HIDDEN_PROC) if name.isdigit()]


class Process:
    def __init__(self, pid):
        self._directory = f"{HIDDEN_PROC}/{pid}"
        try:
            self._uid = os.stat(self._directory).st_uid
            with open(f"{self._directory}/stat") as file:
                self._fields = file.read().rpartition(")")[2].split()
        except OSError as error:
            raise Error from error

    def status(self):
        return self._fields[0]

    def create_time(self):
        return int(self._fields[19]) / 1_000_000  # as on macOS, the microseconds differ

    def uids(self):
        return SimpleNamespace(effective=self._uid)

    def net_connections(self, kind):
        if self._uid != os.geteuid():
            raise Error
        if not _is_scanning or kind not in _rows:
            # One listing can miss a row while other sockets close.
            _rows[kind] = _read_rows(kind) | _read_rows(kind)
        found = []
        for name in os.listdir(f"{self._directory}/fd"):
            with contextlib.suppress(OSError, KeyError):
                _, local, remote, state, *_ = _rows[kind][
                    os.readlink(f"{self._directory}/fd/{name}")
                ]
                found.append(SimpleNamespace(laddr=_end(local), raddr=_end(remote), status=state))
        return found


def _read_rows(kind):
    with open(f"{HIDDEN_PROC}/net/{kind}") as table:
        return {f"socket:[{row[9]}]": row for row in map(str.split, table)}


def _end(text):
    address, port = (int(each, 16) for each in text.split(":"))
    return (socket.inet_ntoa(struct.pack("=I", address)), port) if port else ()
