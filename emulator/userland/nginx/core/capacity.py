"""The connections and request bodies that one nginx holds at a time."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.config import Config

# nginx's default for worker_connections.
DEFAULT_WORKER_CONNECTIONS: Final = 512
# The upper limit whatever the configuration allows, such as the 16384 of the Ingress controller:
# a connection takes about 13 KB of the node's memory here, and under 1 KB in nginx.
MAX_CONNECTIONS: Final = 2048


def worker_connections(config: Config) -> int:
    """Return the size of one worker's connection table."""
    events = config.main.own["events"][0].block or ()
    sizes = (int(each.args[0]) for each in events if each.name == "worker_connections")
    return next(sizes, DEFAULT_WORKER_CONNECTIONS)


class Connections:
    """The connection tables of all workers; ``worker_processes auto`` starts one worker.

    Clients with a request in progress and connections to upstream servers count.  Idle keep-alive
    connections do not, because nginx closes them when its table is full.
    """

    def __init__(self, config: Config) -> None:
        size = worker_connections(config)
        workers = config.main.word("worker_processes", "1")
        # Each worker also needs an entry for each listening socket and one for the master.
        each = size - len(config.sockets) - 1
        self._free = each * (max(1, int(workers)) if workers.isdecimal() else 1)
        self.shortage = f"{size} worker_connections are not enough"
        if self._free > MAX_CONNECTIONS:
            self._free = MAX_CONNECTIONS
            self.shortage = f"{MAX_CONNECTIONS} worker_connections (Podwire's limit) are not enough"

    def acquire(self) -> bool:
        """Take an entry; False if none is free."""
        if self._free <= 0:
            return False
        self._free -= 1
        return True

    def release(self) -> None:
        """Return an entry."""
        self._free += 1


class Bodies:
    """The bodies of proxied requests; equal ones share memory, as on each hop of a proxy loop."""

    def __init__(self) -> None:
        self._bodies: dict[bytes, bytes] = {}
        self._users: Counter[bytes] = Counter()

    def keep(self, body: bytes) -> bytes:
        """Return the shared copy of a body; pass it to ``drop`` after the request."""
        if body:
            body = self._bodies.setdefault(body, body)
            self._users[body] += 1
        return body

    def drop(self, body: bytes) -> None:
        """Free a body if no other request uses it."""
        if body:
            self._users[body] -= 1
            if not self._users[body]:
                del self._users[body], self._bodies[body]
