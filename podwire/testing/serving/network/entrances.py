"""Rejects the connections of served code to the test's own addresses, which are on the host."""

from __future__ import annotations

import _socket
import contextlib
import ipaddress
import os
import socket
import stat
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.files.descriptors import DESCRIPTORS
from podwire.emulator.net.addr import join_host_port
from podwire.testing.backends.cluster_client import IS_CLUSTER_REQUEST
from podwire.testing.serving.network.errors import rejected

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


# macOS lacks it.
NONBLOCK: Final[int] = getattr(socket, "SOCK_NONBLOCK", 0)


class Entrance(NamedTuple):
    """A host address that leads into a cluster, and what served code should use instead."""

    address: tuple[str, int]
    description: str
    advice: str


# The API server of each ``serve`` block, and the port of each ``url()``.
ENTRANCES: Final[list[Entrance]] = []


def api_entrance(host: str, port: int) -> Entrance:
    """Describe an address at which the test reaches the API server."""
    return Entrance(
        (host, port),
        "the test's address of the API server",
        "instead of the test's client or KUBECONFIG, create a client in the pod with "
        "load_incluster_config() or kr8s.asyncio.api()",
    )


def service_entrance(host: str, port: int, service: str, service_port: int) -> Entrance:
    """Describe the address that ``url()`` returns for a Service, which is ``NAME.NAMESPACE``."""
    return Entrance(
        (host, port),
        "the address from url()",
        f"connect to the Service at {join_host_port(service, service_port)}",
    )


def find_entrance(address: Any) -> Entrance | None:
    """Return the entrance at a socket address, if there is one."""
    if not isinstance(address, tuple):
        return None
    host = "127.0.0.1" if address[0] == "localhost" else address[0]
    return next((each for each in tuple(ENTRANCES) if each.address == (host, address[1])), None)


def is_cluster_request(address: Any) -> bool:
    """Return whether the ``Cluster`` object, which always acts as the test, uses its address."""
    return IS_CLUSTER_REQUEST.get() and find_entrance(address) is not None


def check_entrance(instance: Instance, address: Any) -> None:
    """Raise UsageError if an address is an entrance."""
    if (entrance := find_entrance(address)) is not None:
        raise _rejected(instance, entrance)


def check_refused(instance: Instance, host: str, port: int) -> None:
    """Raise UsageError if the pod has refused a connection that was meant for a test's server."""
    if _is_local(host) and port in _listening_ports():
        advice = "pass that server to serve() and connect to its Service"
        raise _rejected(instance, Entrance((host, port), "a server of the test", advice))


def _rejected(instance: Instance, entrance: Entrance) -> Exception:
    address = join_host_port(*entrance.address)
    what = f"{address}, {entrance.description}, which is on the host, outside the pod"
    return rejected(instance, what, entrance.advice)


def _is_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def _listening_ports() -> set[int]:
    """Return the host's TCP ports on which this process listens; those of pods are Unix sockets."""
    ports = set()
    with contextlib.suppress(OSError):  # a browser has no such directory
        for number in map(int, os.listdir(DESCRIPTORS)):
            ports.add(_listening_port(number))
    return ports - {0}


def _listening_port(number: int) -> int:
    """Return 0 for a descriptor that is not a TCP listener."""
    with contextlib.suppress(OSError):  # it is closed, or no socket
        if not stat.S_ISSOCK(os.fstat(number).st_mode):
            return 0
        # Without SOCK_NONBLOCK, a default timeout would change the mode of the descriptor.
        sock = _socket.socket(-1, socket.SOCK_STREAM | NONBLOCK, -1, number)
        try:
            is_internet = sock.family in (socket.AF_INET, socket.AF_INET6)
            if is_internet and sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                return int(sock.getsockname()[1])
        finally:
            sock.detach()
    return 0
