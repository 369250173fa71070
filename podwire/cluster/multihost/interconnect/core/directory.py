"""Which machine has an address, and what this machine offers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.multihost.interconnect.core.services import host_services

if TYPE_CHECKING:
    from podwire.cluster.multihost.interconnect.core.services import (
        HostPorts,
        Layout,
        Offer,
        Service,
    )
    from podwire.cluster.spec.roster import Roster


class Directory:
    """The roster and the host ports of all machines, indexed for one of them."""

    def __init__(self, name: str, layout: Layout, roster: Roster) -> None:
        self._name = name
        self._layout = layout
        self.roster = roster
        # By machine.  They can precede the roster that names it.
        self.host_ports: dict[str, HostPorts] = {}
        # The machine of each node, by the node's loopback address.
        self.machine_of: dict[str, str] = {}
        # What other machines may reach here.
        self.offered: set[Service] = set()
        self._index()

    def apply(self, roster: Roster) -> list[str]:
        """Replace the roster; return the other machines whose services may have changed."""
        old, self.roster = self.roster, roster
        self._index()
        removed = [name for name in old.by_name if name not in roster.by_name]
        for name in removed:
            self.host_ports.pop(name, None)
        changed = [each.name for each in roster.members if old.by_name.get(each.name) != each]
        return [name for name in (*removed, *changed) if name != self._name]

    def set_host_ports(self, machine: str, ports: HostPorts) -> None:
        self.host_ports[machine] = ports
        if machine == self._name:
            self._index_offers()

    def fixed_services(self, machine: str) -> dict[Service, Offer]:
        """Return the services that a machine always has; none if it is not in the roster."""
        member = self.roster.by_name.get(machine)
        if member is None:
            return {}
        return self._layout.services(member, is_first=member is self.roster.first)

    def host_services(self, machine: str) -> dict[Service, Offer]:
        """Return the services for the host ports of a machine's nodes."""
        member = self.roster.by_name.get(machine)
        if member is None:
            return {}
        return dict(host_services(member, self.host_ports.get(machine, {})))

    def _index(self) -> None:
        members = self.roster.members
        self.machine_of = {node.host: each.name for each in members for node in each.nodes}
        self.machine_of[self._layout.laptop.host] = self.roster.first.name
        self._index_offers()

    def _index_offers(self) -> None:
        self.offered = {*self.fixed_services(self._name), *self.host_services(self._name)}
