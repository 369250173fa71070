"""Decides which addresses served code can bind.

``bind`` must return immediately, also on the event loop, from which the pod's kernel cannot be
queried.  The open sockets of an instance therefore list what they have bound, as ``ports``.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base import linux
from podwire.emulator.net.addr import V6, Addr, is_loopback, unmapped
from podwire.emulator.net.aio.stack_transport import ip_of
from podwire.emulator.net.stack.sock.ports import Binding, pick_port
from podwire.emulator.net.stack.sock.settings import SocketSettings

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


class Port(NamedTuple):
    """A bound address.  Sockets with SO_REUSEADDR share it until one of them listens."""

    # SOCK_STREAM or SOCK_DGRAM.
    kind: int
    host: str
    number: int
    v6only: bool = False
    is_shared: bool = False

    @property
    def binding(self) -> Binding:
        """The addresses that it covers."""
        return Binding(unmapped(Addr(ip_of(self.host))), v6only=self.v6only)

    @property
    def ports(self) -> tuple[Port]:
        """Lets it represent a listener among the sockets of an instance."""
        return (self,)

    def conflicts(self, other: Port) -> bool:
        """Return whether two sockets cannot have these addresses at the same time."""
        is_same = (self.kind, self.number) == (other.kind, other.number)
        is_shared = self.is_shared and other.is_shared
        return is_same and not is_shared and self.binding.conflicts(other.binding)


def check_port(instance: Instance, owner: object, port: Port) -> Port:
    """Return ``port``, with a free number instead of 0, or raise the OSError of ``bind``."""
    ip = port.binding.ip
    if ip not in (0, V6, *map(ip_of, instance.addresses)) and not is_loopback(ip):
        raise linux.error(linux.EADDRNOTAVAIL)
    taken = _taken(instance, owner)
    if not port.number:
        numbers = {each.number for each in taken}
        free = pick_port(random.SystemRandom(), SocketSettings(), numbers.__contains__)
        port = port._replace(number=free or 0)
    if not port.number or any(map(port.conflicts, taken)):
        raise linux.error(linux.EADDRINUSE)
    return port


def _taken(instance: Instance, owner: object) -> list[Port]:
    others = (each for each in list(instance.sockets) if each is not owner)
    return [port for each in others for port in getattr(each, "ports", ())]
