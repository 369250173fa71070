"""Machines on one real Ethernet segment: network namespaces joined by a bridge, for root."""

from __future__ import annotations

import os
import subprocess
from typing import Final

# Below Ethernet's 1500, as on the networks of clouds and VPNs.
MTU: Final = 1450


class Segment:
    """A bridge in a dedicated namespace that represents the host, and the machines on it."""

    def __init__(self, gateway: str) -> None:
        """``gateway`` is the host's address with its prefix length.

        Raises CalledProcessError if the kernel makes no namespace.
        """
        self._prefix = f"pw{os.getpid()}"
        self._made: list[str] = []
        self.length = gateway.partition("/")[2]
        self.host = self._make("host")
        self._ip(
            f"link add br0 mtu {MTU} type bridge",
            f"address add {gateway} dev br0",
            "link set br0 up",
        )

    def namespace(self, name: str) -> str:
        """Return the network namespace of a machine, or of "host"."""
        return f"{self._prefix}-{name}"

    def _make(self, name: str) -> str:
        namespace = self.namespace(name)
        subprocess.run(["ip", "netns", "add", namespace], check=True, capture_output=True)
        self._made.append(namespace)
        subprocess.run(["ip", "-n", namespace, "link", "set", "lo", "up"], check=True)
        return namespace

    def _ip(self, *lines: str, namespace: str = "") -> None:
        argv = ["ip", "-n", namespace or self.host, "-batch", "-"]
        subprocess.run(argv, input="\n".join(lines), text=True, check=True)

    def add(self, name: str, address: str) -> list[str]:
        """Add a machine with this host name and address; return what runs a command on it."""
        namespace = self._make(name)
        port = f"port{len(self._made)}"
        self._ip(
            f"link add {port} mtu {MTU} type veth peer name eth0 mtu {MTU} netns {namespace}",
            f"link set {port} master br0 up",
        )
        self._ip(
            f"address add {address}/{self.length} dev eth0",
            "link set eth0 up",
            namespace=namespace,
        )
        named = ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', name]
        return ["ip", "netns", "exec", namespace, *named]

    def close(self) -> None:
        """Remove all namespaces; their processes must have exited."""
        for namespace in self._made:
            subprocess.run(["ip", "netns", "delete", namespace], check=False)
