"""What changes in kube-proxy's table of nftables when service ports change; pure.

A change of a port writes its own few chains and its elements of the maps, and the chains of those
endpoints that are new or gone.  What it had before is computed again, so no rule is kept twice.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.kubeproxy.core import nftables
from podwire.agents.kubeproxy.core.topology import Choice, choose
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.stack.netfilter.nftables.tables import AddressSet, TableChange

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.kubeproxy.core.model import PortId, ServicePort, Wanted
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig, NodePort
    from podwire.emulator.net.stack.netfilter.nftables.tables import Table


# Chains that change between two pauses: some 5 ms.
CHAINS_PER_CHANGE: Final = 1000


class _Written(NamedTuple):
    service: ServicePort
    chosen: Choice


class NftablesWriter:
    """Tracks a table's contents, and computes the changes that lead to the desired state."""

    def __init__(self, node: NodeConfig, table: Table) -> None:
        self._node = node
        self._table = table
        self._change = TableChange()
        self._ports: dict[PortId, _Written] = {}
        # How many ports have each cluster IP, and each node port.
        self._cluster_ips: Counter[str] = Counter()
        self._node_ports: Counter[NodePort] = Counter()

    @property
    def node_ports(self) -> tuple[NodePort, ...]:
        """The node ports to open."""
        return tuple(sorted(self._node_ports))

    def take(self) -> TableChange:
        """Return the accumulated change, and begin a new one."""
        change, self._change = self._change, TableChange()
        return change

    def put(self, port: PortId, wanted: Wanted | None) -> Iterator[None]:
        """Write a service port, or delete it for None; yields when the caller should ``take``."""
        old = self._ports.pop(port, None)
        new = None
        if wanted is not None:
            service, backends = wanted
            chosen = choose(service, backends, self._node.node_name, self._node.zone)
            new = self._ports[port] = _Written(service, chosen)
        had = {*old.chosen.cluster, *old.chosen.local} if old is not None else set()
        has = {*new.chosen.cluster, *new.chosen.local} if new is not None else set()
        if old is None or new is None or old.service.affinity_s != new.service.affinity_s:
            # Apart from the service's name, the chains of endpoints depend on its affinity alone.
            stay = set()
        else:
            stay = had & has
        if old is not None:
            for endpoint in had - stay:
                self._delete_endpoint(old.service, endpoint)
        if new is not None:
            for endpoint in sorted(has - stay):
                self._add_endpoint(new.service, endpoint)
                if len(self._change.chains) >= CHAINS_PER_CHANGE:
                    yield
        self._put_port(old, new)
        if len(self._change.chains) >= CHAINS_PER_CHANGE:
            yield

    def _add_endpoint(self, service: ServicePort, endpoint: str) -> None:
        chain = nftables.endpoint_chain(service, endpoint)
        self._change.chains[chain] = nftables.make_endpoint(service, endpoint, chain)
        if service.affinity_s:
            clients = AddressSet(timeout_s=service.affinity_s)
            self._change.sets[nftables.affinity_set(chain)] = clients

    def _delete_endpoint(self, service: ServicePort, endpoint: str) -> None:
        chain = nftables.endpoint_chain(service, endpoint)
        self._change.chains[chain] = None
        if service.affinity_s:
            self._change.sets[nftables.affinity_set(chain)] = None

    def _put_port(self, old: _Written | None, new: _Written | None) -> None:
        """Write what differs in the port's own chains, in the maps and in the shared set."""
        empty = nftables.PortParts()
        before = nftables.port_parts(*old, self._node) if old is not None else empty
        after = nftables.port_parts(*new, self._node) if new is not None else empty
        change = self._change
        change.chains |= dict.fromkeys(before.chains) | after.chains
        for place, element in before.elements.items():
            if place not in after.elements:
                # Another port may have taken it over by now.
                in_table = self._table.maps[place[0]].elements.get(place[1])
                if change.elements.get(place, in_table) == element:
                    change.elements[place] = None
        for place, element in after.elements.items():
            if before.elements.get(place) != element:
                change.elements[place] = element
        _count(self._node_ports, before.node_ports, after.node_ports)
        old_ips = {old.service.cluster_ip} if old is not None else set()
        new_ips = {new.service.cluster_ip} if new is not None else set()
        _count(self._cluster_ips, old_ips, new_ips)
        for ip in old_ips | new_ips:
            change.addresses[nftables.CLUSTER_IPS, parse_address(ip)] = ip in self._cluster_ips


def _count[T](counter: Counter[T], before: set[T], after: set[T]) -> None:
    counter.update(after)
    counter.subtract(before)
    for each in before:
        if not counter[each]:
            del counter[each]
