"""The sockets that an interconnect holds at the addresses of other machines' nodes and servers."""

from __future__ import annotations

import errno
import socket
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.open_files import soft_limit

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.cluster.multihost.interconnect.core.services import Layout, Offer, Service
    from podwire.emulator.host.role import RoleEnv

    # Opens the stand-in for a machine's service, and returns the function that closes it.
    Open = Callable[[str, Service, Offer], Callable[[], None]]

# The open files that are left for links, connections and sending sockets.
RESERVED_FILES: Final = 768
# Stand-ins for host ports: each NodePort takes one for every remote node.
MAX_HOST_PORTS: Final = 4096


def available_files() -> int:
    """Return the number of stand-ins that the limit of open files allows."""
    return max(0, soft_limit() - RESERVED_FILES)


def check_files(layout: Layout, remote_nodes: int) -> None:
    """Raise UsageError if this machine cannot hold the stand-ins for so many nodes."""
    needed = RESERVED_FILES + remote_nodes * (layout.sockets_per_node - len(layout.sharable))
    limit = soft_limit()
    if needed > limit:
        raise UsageError(
            f"{remote_nodes} nodes on other machines need {needed} open files in this machine's "
            f"gateway, but the limit is {limit} (ulimit -Hn); raise it, or use fewer nodes"
        )


def check_ports(layout: Layout, host: str) -> None:
    """Raise UsageError if a program blocks one of the nodes' ports; ``host`` is no node's."""
    ports = [(socket.SOCK_DGRAM, "UDP", port) for port in layout.underlay_ports]
    ports += [(socket.SOCK_STREAM, "TCP", port) for port in layout.tcp_ports]
    for kind, protocol, port in ports:
        with socket.socket(socket.AF_INET, kind) as probe:
            try:
                probe.bind((host, port))
            except OSError as error:
                what = f"{protocol} port {port} for the nodes of other machines"
                raise UsageError(_problem(what, error)) from None


def _problem(what: str, error: OSError | UsageError) -> str:
    if isinstance(error, UsageError):
        return f"cannot open {what}: {error}"
    if error.errno == errno.EADDRINUSE:
        return (
            f"cannot open {what}: another program, such as a real kubelet or API server, uses the "
            "port on all addresses; stop it, or run Podwire in a container"
        )
    return f"cannot open {what}: {error.strerror or error}"


class StandIns:
    """A set of stand-ins.  Those that cannot be opened are logged once, and wait for ``retry``."""

    def __init__(self, open_one: Open, env: RoleEnv, limit: Callable[[], int]) -> None:
        """``limit`` returns how many may be open."""
        self._open_one = open_one
        self._env = env
        self._limit = limit
        self._wanted: dict[str, Mapping[Service, Offer]] = {}
        self._open: dict[tuple[str, Service], Callable[[], None]] = {}
        # Why each of the others is not open.
        self.problems: dict[tuple[str, Service], str] = {}

    def __len__(self) -> int:
        return len(self._open)

    def set(self, machine: str, wanted: Mapping[Service, Offer]) -> None:
        """Replace the stand-ins for a machine."""
        old = self._wanted.pop(machine, {})
        if wanted:
            self._wanted[machine] = wanted
        for service, offer in old.items():
            if wanted.get(service) != offer:
                self.problems.pop((machine, service), None)
                if (close := self._open.pop((machine, service), None)) is not None:
                    close()
        limit = self._limit()
        for service, offer in wanted.items():
            if old.get(service) != offer:
                self._try(machine, service, limit)

    def retry(self) -> None:
        limit = self._limit()
        for machine, service in [*self.problems] if len(self._open) < limit else ():
            self._try(machine, service, limit)

    def _try(self, machine: str, service: Service, limit: int) -> None:
        key, offer = (machine, service), self._wanted[machine][service]
        try:
            if len(self._open) >= limit:
                raise UsageError(f"the gateway holds its maximum of {limit} such sockets")
            self._open[key] = self._open_one(machine, service, offer)
        except (OSError, UsageError) as error:
            problem = _problem(f"{service} for {offer.what}", error)
            if self.problems.get(key) != problem:
                self.problems[key] = problem
                self._env.log_event("stand-in is missing", problem)
        else:
            self.problems.pop(key, None)

    def close(self) -> None:
        for machine in [*self._wanted]:
            self.set(machine, {})
