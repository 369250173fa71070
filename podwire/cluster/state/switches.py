"""The sockets at which separately started components accept faults, and their client.

They are not control sockets, because they also respond while the component is crashed or frozen.
A request and its response are one line of JSON each.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import socket
import time
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, urlsplit

from podwire.cluster.state.contents import SWITCHES
from podwire.cluster.state.home import home
from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

# A node's status with its Services is the longest response.
MAX_RESPONSE_BYTES: Final = 16 << 20
# A newer socket may belong to a server that is about to listen.
STALE_AFTER_S: Final = 10.0


def switch_of(directory: Path, component: str) -> Path:
    """Return the socket of the control plane or a node of the cluster in ``directory``."""
    return directory / SWITCHES / component


def mark_stopped(switch: Path) -> None:
    """Leave an empty file in place of a closed switch; the next start replaces it."""
    with contextlib.suppress(OSError):  # the cluster's directory was removed
        switch.touch(mode=0o600, exist_ok=False)


def stopped_components(directory: Path) -> list[str]:
    """Return the names of the components that were stopped and not started again."""
    return sorted(path.name for path in (directory / SWITCHES).glob("*") if path.is_file())


def etcd_switch(host: str, port: int) -> Path:
    """Return the socket of the ``podwire etcd`` at this address, which belongs to no cluster."""
    return home() / f".etcd-{quote('127.0.0.1' if host == 'localhost' else host, safe='')}-{port}"


def etcd_switches(endpoints: Iterable[str]) -> Iterator[Path]:
    """Yield the sockets that a ``podwire etcd`` which serves these URLs can have."""
    for url in map(urlsplit, endpoints):
        host = url.hostname or ""
        is_local = host == "localhost" or host.startswith("127.")
        for each in (host, "0.0.0.0") if is_local else (host,):
            yield etcd_switch(each, url.port or 0)


def find_etcd_switch(endpoints: Iterable[str]) -> Path | None:
    """Return the socket of the ``podwire etcd`` that serves these URLs, or None."""
    return next(filter(os.path.exists, etcd_switches(endpoints)), None)


def remove_stale_etcd_switches() -> None:
    """Remove the sockets of killed etcd servers, which no ``podwire down`` would."""
    for path in home().glob(".etcd-*"):
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
            if path.is_socket() and time.time() - path.stat().st_mtime > STALE_AFTER_S:
                probe.setblocking(False)
                with short_address(path) as address:
                    if probe.connect_ex(address) == errno.ECONNREFUSED:
                        path.unlink()


@contextlib.contextmanager
def short_address(path: Path) -> Iterator[str]:
    """Yield an address of a Unix socket that is valid even if its directory's path is long."""
    if len(os.fsencode(path)) <= MAX_UNIX_PATH:
        yield str(path)
        return
    import tempfile  # rarely needed, and slow to import

    # $TMPDIR may be too long itself.
    base = "/tmp" if os.access("/tmp", os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="pw", dir=base) as private:
        os.symlink(path.parent.absolute(), f"{private}/d")
        yield f"{private}/d/{path.name}"


async def ask(path: Path, **request: object) -> dict[str, Any] | None:
    """Send a request, or none for the state; return None if the component is not running.

    Raises UsageError if the component rejects the request.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.setblocking(False)
        try:
            with short_address(path) as address:
                connection.connect(address)
            connection.sendall(json.dumps(request).encode() + b"\n")
            reader, writer = await asyncio.open_unix_connection(
                sock=connection.dup(), limit=MAX_RESPONSE_BYTES
            )
            with contextlib.closing(writer):
                response: dict[str, Any] = json.loads(await reader.readline())
        except OSError, ValueError:
            return None
    if "error" in response:
        raise UsageError(response["error"])
    return response
