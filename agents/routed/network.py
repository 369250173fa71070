"""The pod network of a ``RoutingProtocol``: its settings, and what Podwire's tools know of it."""

from __future__ import annotations

import importlib
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Self

from podwire.agents.pod_network import Network, Traffic, require_subnets
from podwire.agents.routed.core.captured import parse_datagram
from podwire.agents.routed.core.messages import PORT
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import ROUTED
from podwire.emulator.net.wire.messages import MessageParser

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.pod_network import Machine, NodeNetwork
    from podwire.agents.routed.source import Source
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.spec.fields import Fields
    from podwire.emulator.spec.rack import Rack


@dataclass(frozen=True)
class RoutedNetwork(Network):
    """The loader derives a class for each file, with its ``name``, ``source`` and ``defaults``."""

    source: ClassVar[Source]
    defaults: ClassVar[Mapping[str, Any]]

    transport: ClassVar[str] = "IP in IP"
    units: ClassVar[tuple[str, ...]] = (ROUTED,)
    protocol_view = "Routing protocol", Path(__file__).with_name("protocol.yaml")

    subnet_len: int = 24
    settings: Mapping[str, Any] = field(default_factory=dict, compare=False)

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read ``subnetLen``, and the protocol's own settings."""
        settings = {name: _setting(fields, name, value) for name, value in cls.defaults.items()}
        # Stored clusters rely on /24 wherever that fits; a smaller podCIDR is divided into four.
        default = 24 if pod_cidr.length <= 24 else min(30, pod_cidr.length + 2)
        return cls(pod_cidr, fields.number("subnetLen", default, pod_cidr.length, 30), settings)

    def stored_fields(self) -> Mapping[str, object]:
        """The length of the subnets that the nodes have."""
        return {"subnetLen": self.subnet_len}

    def check_capacity(self, nodes: int) -> None:
        """Require one subnet for each node."""
        require_subnets(self.pod_cidr, self.subnet_len, nodes, what="subnets", field="subnetLen")

    def reads_link_costs(self) -> bool:
        """Judge by the file's text, because the warning precedes the protocol's start."""
        return b"link_cost" in self.source.content

    def in_racks(self, fields: Fields, racks: Sequence[Rack]) -> Self:
        """Reject racks, whose routers would do the routing."""
        raise UsageError(f"racks: {self.name} routes between nodes; use a topology instead")

    def traffic(self) -> Sequence[Traffic]:
        """Return the port of the protocol's messages."""
        return (Traffic("the routing protocol", "udp", PORT),)

    @classmethod
    def message_parsers(cls) -> Sequence[MessageParser]:
        """Return the parser of the protocol's messages, which does not need the user's file."""
        return (MessageParser("udp", PORT, parse_datagram),)

    def warm_up(self) -> None:
        """Import the modules of nodes."""
        importlib.import_module(".node.assembly", __package__)

    def node(self, machine: Machine) -> NodeNetwork:
        """Create the daemon, the tunnel and the pods' bridge of one node."""
        from podwire.agents.routed.node.assembly import RoutedNode

        return RoutedNode(machine, self.source, self.settings, self.subnet_len)


@dataclass(frozen=True)
class RealDaemonNetwork(RoutedNetwork):
    """The same for a ``RoutingDaemon``."""

    runs_real_daemon: ClassVar[bool] = True

    def traffic(self) -> Sequence[Traffic]:
        """Return nothing, because only the program knows its ports."""
        return ()

    def warm_up(self) -> None:
        """Import the modules of nodes."""
        importlib.import_module(".node.real_node", __package__)

    def node(self, machine: Machine) -> NodeNetwork:
        """Create the program's unit, the tunnel and the pods' bridge of one node."""
        from podwire.agents.routed.node.real_node import RealDaemonNode

        return RealDaemonNode(machine, self.source, self.settings, self.subnet_len)


def _setting(fields: Fields, name: str, default: float | str) -> float | str:
    """Read a field that has the type of its default."""
    if isinstance(default, bool):
        return fields.boolean(name, default)
    if isinstance(default, str):
        return fields.text(name, default)
    value = fields.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise UsageError(f"{fields.path(name)}: expected a number such as {default}, got {value!r}")
    return value
