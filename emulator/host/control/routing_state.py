"""The values that ``podwire.Node`` returns.  A node builds them, and sends their fields."""

from __future__ import annotations

import ipaddress
from dataclasses import asdict, dataclass, field, fields
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Self

if TYPE_CHECKING:
    from collections.abc import Mapping


@dataclass(frozen=True, repr=False)
class _Value:
    def __repr__(self) -> str:
        """Omit the fields that have their defaults, so that a failed assertion stays readable."""
        shown = []
        for each in fields(self):
            value = getattr(self, each.name)
            if each.repr and value != each.default:
                rounded = round(value, 1) if isinstance(value, float) else value
                shown.append(f"{each.name}={rounded!r}")
        return f"{type(self).__name__}({', '.join(shown)})"


@dataclass(frozen=True, repr=False)
class Subnet(_Value):
    """Pod addresses that a node owns, such as a flannel lease or a Calico block.

    ``prefix`` has the form ``"10.2.38.0/24"``, and ``address in subnet`` tests an address.
    ``expires_in`` is the remaining time of a lease in seconds, or None; ``==`` ignores it.
    """

    prefix: str
    expires_in: float | None = field(default=None, compare=False)

    def __contains__(self, address: str) -> bool:
        return ipaddress.ip_address(address) in ipaddress.ip_network(self.prefix)


@dataclass(frozen=True, repr=False)
class Route(_Value):
    """A route in a node's kernel.  A multipath route is one ``Route`` for each next hop.

    ``prefix`` is the destination, which is ``"0.0.0.0/0"`` or ``"::/0"`` for a default route.
    ``gateway`` is the address of the next hop, and ``via`` the name of its machine.  ``device``,
    ``protocol`` (such as ``"bird"``), ``type`` (such as ``"blackhole"``), ``metric`` and ``table``
    are as in ``ip route``.
    """

    prefix: str
    via: str | None = None
    gateway: str | None = None
    device: str | None = None
    protocol: str = "boot"
    type: str = "unicast"
    metric: int = 0
    table: str = "main"


@dataclass(frozen=True, repr=False)
class Session(_Value):
    """What a node knows of a peer: a BGP session, a gossip member or a lease.

    ``protocol`` is ``"BGP"``, ``"BFD"``, ``"gossip"``, ``"mesh"`` (Weave) or ``"lease"`` (flannel).
    ``peer`` is the name of the machine at ``address``, or that address if it has no name.
    ``state`` is the protocol's own term, such as ``"Established"`` or ``"suspect"``, and ``up`` is
    whether that is the working state.  ``via`` is the first relay while packets to the peer take a
    detour.  ``error`` is the last error.  Only BGP has ``local_as`` and ``peer_as``.  Only a
    lease has a ``prefix``; the node's own lease is ``"expired"`` when its time has run out.

    ``timer`` names the timer that decides what happens next, such as ``"BGP hold timer"``, and
    ``expires_in`` is its remaining time in seconds; ``==`` ignores these two.
    """

    protocol: str
    peer: str
    address: str
    state: str
    up: bool
    via: str | None = None
    error: str | None = None
    local_as: int | None = None
    peer_as: int | None = None
    prefix: str | None = None
    timer: str | None = field(default=None, compare=False, repr=False)
    expires_in: float | None = field(default=None, compare=False)


@dataclass(frozen=True, repr=False)
class NodeEvent(_Value):
    """A change on a node.  ``at`` is the cluster's Unix time, and ``text`` describes the change.

    The other fields depend on ``kind``:

    - ``"subnet"``: ``state`` is ``"added"`` or ``"removed"``, for the subnet ``prefix``.
    - ``"route"``: the same for a route to ``prefix`` through ``via``.  A new next hop causes both.
    - ``"session"``: the session with ``peer`` has a new ``state`` or ``via``, or is ``"removed"``.
    - ``"note"``: the daemon reports a step, which ``state`` names.  Gossip has ``"missed"`` for a
      probe of ``peer`` without an ack, and ``"refuted"`` when this node refutes a suspicion.
    """

    at: float = field(repr=False)
    kind: Literal["subnet", "route", "session", "note"]
    state: str
    peer: str | None = None
    prefix: str | None = None
    via: str | None = None
    text: str = field(default="", repr=False)

    def __str__(self) -> str:
        return self.text


class RoutingState(NamedTuple):
    """A node's subnets, routes and sessions at one moment, of all IP versions."""

    subnets: tuple[Subnet, ...] = ()
    routes: tuple[Route, ...] = ()
    sessions: tuple[Session, ...] = ()
    # The daemons that provide them, if they are stopped or have crashed.
    stopped_daemons: tuple[str, ...] = ()

    def to_wire(self) -> dict[str, Any]:
        """Return the result of ``NodeMethod.ROUTING``."""
        return {
            "subnets": [*map(asdict, self.subnets)],
            "routes": [*map(asdict, self.routes)],
            "sessions": [*map(asdict, self.sessions)],
            "stopped_daemons": [*self.stopped_daemons],
        }

    @classmethod
    def from_wire(cls, message: Mapping[str, Any]) -> Self:
        """Reverse ``to_wire``."""
        return cls(
            tuple(Subnet(**each) for each in message["subnets"]),
            tuple(Route(**each) for each in message["routes"]),
            tuple(Session(**each) for each in message["sessions"]),
            tuple(message["stopped_daemons"]),
        )
