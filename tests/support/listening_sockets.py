"""Finds every socket that a cluster's processes listen on, and tries each as another user."""

from __future__ import annotations

import contextlib
import functools
import http.client
import socket
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

import psutil
import pytest

from tests.support.harness import wait_for
from tests.support.other_users import TIMEOUT_S, as_nobody

if TYPE_CHECKING:
    from tests.support.harness import Podwire

Address = tuple[str, int]


class Sockets(NamedTuple):
    """Listening TCP and Unix sockets, and bound UDP sockets."""

    tcp: set[Address]
    udp: set[Address]
    unix: set[str]


def sockets_below(pid: int) -> Sockets:
    """Return the sockets of a process and its descendants."""
    found = Sockets(set(), set(), set())
    root = psutil.Process(pid)
    for process in (root, *root.children(recursive=True)):
        with contextlib.suppress(psutil.NoSuchProcess):
            for each in process.net_connections("all"):
                if each.family == socket.AF_UNIX:
                    found.unix.update(filter(None, [each.laddr]))
                elif each.status == psutil.CONN_LISTEN:
                    found.tcp.add(tuple(each.laddr))
                elif each.type == socket.SOCK_DGRAM and each.laddr and not each.raddr:
                    found.udp.add(tuple(each.laddr))
    return found


def check_all_sockets(podwire: Podwire) -> Sockets:
    """Fail unless each socket of a running cluster rejects another user, or is never read."""
    status = podwire.status()
    found = sockets_below(status["supervisor"]["pid"])
    own_host = status["etcd"]["underlay"]

    def reachable(address: Address) -> Address:
        return (own_host, address[1]) if address[0] == "0.0.0.0" else address

    def has_rejected(address: Address) -> bool:
        line = f"at {address[0]}:{address[1]} rejected "
        logs = podwire.home / podwire.name / "logs"
        return any(line in path.read_text() for path in logs.iterdir())

    for address in found.udp:
        as_nobody(functools.partial(_send, reachable(address)))
    server = urlsplit(status["controlplane"]["server"])
    for address in found.tcp:
        if address == (server.hostname, server.port):
            assert as_nobody(functools.partial(_status_of_secrets, address)) in (401, 403)
        else:
            as_nobody(functools.partial(_connect, reachable(address)))
            wait_for(f"TCP {address} rejects", functools.partial(has_rejected, address))
    for path in found.unix:
        with pytest.raises(PermissionError):
            as_nobody(functools.partial(_connect_unix, path))
    # The processes have run since the datagrams arrived, so one that is still queued stays so.
    for address in found.udp:
        wait_for(f"UDP {address} rejects", lambda at=address: has_rejected(at) or _is_unread(at))
    return found


def _send(address: Address) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.sendto(b"x", address)


def _connect(address: Address) -> None:
    with socket.create_connection(address, TIMEOUT_S) as sock:
        sock.sendall(b"x")


def _connect_unix(path: str) -> None:
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect("\0" + path[1:] if path.startswith("@") else path)


def _status_of_secrets(address: Address) -> int:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection(*address, timeout=TIMEOUT_S, context=context)
    with contextlib.closing(connection):
        connection.request("GET", "/api/v1/secrets")
        return connection.getresponse().status


def _is_unread(address: Address) -> bool:
    """Return whether datagrams wait in a socket, as in one that only sends or reserves a port."""
    local = f"{socket.inet_aton(address[0])[::-1].hex().upper()}:{address[1]:04X}"
    rows = map(str.split, Path("/proc/net/udp").read_text().splitlines()[1:])
    return any(row[1] == local and int(row[4].partition(":")[2], 16) for row in rows)
