"""The name and address of the host or container, as defaults for a node.

Like a kubelet, a node is named after its host.  A container's hostname is often its ID, which
changes when it is recreated; the node then takes the name from the engine's DNS, without the
project prefix.  So the first container of ``docker compose up --scale node=5`` is ``node-1``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
import subprocess
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{12}")
# The engine's DNS responds immediately, even for unknown names.
DNS_TIMEOUT_S: Final = 5.0
ADDRESS_INTERVAL_S: Final = 1.0


def address_towards(host: str) -> str | None:
    """Return the source address of packets to ``host``; None if ``host`` is this host.

    Raises OSError if there is no route.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((host, 9))  # chooses a route and sends nothing
        own, other = probe.getsockname()[0], probe.getpeername()[0]
    return None if own == other or other.startswith("127.") else str(own)


def has_lost(address: str, server: str) -> bool:
    """Return whether this host no longer reaches ``server`` from ``address``."""
    try:
        return address_towards(server) not in (None, address)
    except OSError:
        return True


async def until_moved(address: str, server: str) -> str:
    """Describe the change once this host reaches ``server`` from another than ``address``."""
    while True:
        await asyncio.sleep(ADDRESS_INTERVAL_S)
        # Without a network there is no route, until the host is connected again.
        with contextlib.suppress(OSError):
            current = await asyncio.to_thread(address_towards, server)
            if current not in (None, address):
                return f"the host address has changed from {address} to {current}"


def host_name(address: str | None, has_run: Callable[[str], bool] = lambda name: False) -> str:
    """Return the default name of a node on this host.

    ``address`` is the host's address, by which DNS finds a container's name; with None, the result
    is the hostname.  ``has_run`` returns whether the cluster has a node of a name.
    """
    name = socket.gethostname().lower()
    if address is None or not _CONTAINER_ID.fullmatch(name):
        return name
    container = name_in_dns(address)
    # A node that first ran without the variable keeps the name that it got then.
    if has_run(former := node_name(container) or name):
        return former
    return node_name(container, os.environ.get("PODWIRE_COMPOSE_PROJECT", "")) or name


def name_in_dns(address: str) -> str:
    """What DNS calls ``address``, empty if nothing; /etc/hosts has only the container's ID."""
    argv = ["getent", "-s", "dns", "hosts", address]
    try:
        done = subprocess.run(
            argv, capture_output=True, text=True, timeout=DNS_TIMEOUT_S, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.partition(" ")[2].strip()


def node_name(container: str, project: str = "") -> str:
    """Return ``node-1`` for the DNS name ``demo-node-1.demo_segment`` of a Compose container.

    Older versions of Compose write ``demo_node_1``.  Without ``project``, the project's name is
    taken from the network's, which fails with Podman or a custom name.
    """
    name, _, network = container.partition(".")
    if not (project and name.startswith((f"{project}-", f"{project}_"))):
        project = network.rpartition("_")[0]
    return name.removeprefix(project).strip("-_").replace("_", "-").lower()
