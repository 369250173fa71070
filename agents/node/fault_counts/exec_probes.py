"""Recognizes the connections of exec probes, which have the same addresses as their pods' own."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.owner import CURRENT_OWNER
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# Responses can arrive after a socket has closed, and other nodes count the packets of these
# connections too, so the latest ones are remembered.
MAX_CONNECTIONS: Final = 4096

# The protocol, both addresses and both ports, as the client has sent them.
Key = tuple[int, int, int, int, int]
# What all nodes see alike: the protocol, the client and its port.
Connection = tuple[int, int, int]


class ExecProbes:
    """The connections that the exec probes of one node have opened."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._namespaces: dict[int, NetNs] | None = None
        self._recent: dict[Connection, None] = {}
        # The next packets of a probe that is already running may appear only on another node.
        for key in self._open_sockets():
            self.has_opened(key)

    def pods_changed(self) -> None:
        """Forget which network namespace has which address."""
        self._namespaces = None

    def _open_sockets(self) -> Iterator[Key]:
        """Yield the TCP connections of probes that still have a socket."""
        for ns in map(self._kernel.netns, self._kernel.netns_names()):
            for each in ns.sockets.tcp_connections():
                if each.owner is not None and each.owner.is_probe:
                    yield TCP, each.local.ip, each.remote.ip, each.local.port, each.remote.port

    def connections(self) -> list[Connection]:
        """Return the latest connections for which ``has_opened`` was true."""
        return [*self._recent]

    def has_opened(self, key: Key) -> bool:
        """Return whether a probe has opened a connection whose client is on this node."""
        proto, client, _, client_port, _ = key
        connection = proto, client, client_port
        is_probe = self.namespace_of(client).sockets.is_of_probe(*key)
        if proto in (ICMP, ICMPV6) and (sender := CURRENT_OWNER.get()) is not None:
            is_probe = sender.is_probe  # ping's sockets have no owner
        if is_probe is None:
            return connection in self._recent
        self._recent.pop(connection, None)
        if is_probe:
            if len(self._recent) >= MAX_CONNECTIONS:
                del self._recent[next(iter(self._recent))]
            self._recent[connection] = None
        return is_probe

    def namespace_of(self, address: int) -> NetNs:
        """Return the network namespace that has an address, or else the node's."""
        if self._namespaces is None:
            self._namespaces = {
                each.ip: ns
                for ns in map(self._kernel.netns, self._kernel.netns_names())
                for each in (*ns.addrs(), *ns.addrs(version=6))
            }
        return self._namespaces.get(address, self._kernel.root)
