"""The name and address of the host or container, as defaults for a node.

Like a kubelet, a node is named after its host.  A container's hostname is often its ID, which
changes when it is recreated; the node then takes the name from the engine's DNS, without the
project prefix.  So the first container of ``docker compose up --scale node=5`` is ``node-1``.
"""

from __future__ import annotations

import re
import socket
import subprocess
from typing import Final

_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{12}")
# The engine's DNS responds immediately, even for unknown names.
DNS_TIMEOUT_S: Final = 5.0


def address_towards(host: str) -> str | None:
    """This host's address from which packets to ``host`` are sent; None if that is this host.

    Raises OSError if there is no way.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((host, 9))  # chooses a route and sends nothing
        own, other = probe.getsockname()[0], probe.getpeername()[0]
    return None if own == other or other.startswith("127.") else str(own)


def host_name(address: str | None) -> str:
    """The name of this host, with its address if other hosts know one."""
    name = socket.gethostname().lower()
    if address is None or not _CONTAINER_ID.fullmatch(name):
        return name
    return node_name(name_in_dns(address)) or name


def name_in_dns(address: str) -> str:
    """What DNS calls ``address``, empty if nothing; /etc/hosts has only the container's ID."""
    argv = ["getent", "-s", "dns", "hosts", address]
    try:
        done = subprocess.run(
            argv, capture_output=True, text=True, timeout=DNS_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.partition(" ")[2].strip()


def node_name(container: str) -> str:
    """The name of a container of a compose project in its network, without the project's name.

    ``demo_node_1.demo_segment`` and, of newer versions, ``demo-node-1.demo_segment``.
    """
    name, _, network = container.partition(".")
    project = network.rpartition("_")[0]
    return name.removeprefix(project).strip("-_").replace("_", "-").lower()
