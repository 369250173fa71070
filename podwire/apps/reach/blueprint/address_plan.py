"""Chooses the address ranges of nodes, Services and pods; pure.

Each range comes from the first of these sources that has it:

1. The user's cluster file, or for pods the address pools in the input.
2. The addresses in the input.  Pods at 10.1.0.5 and 10.1.3.9 need at least 10.1.0.0/22, which is
   widened to leave room for more, as far as it stays clear of the other ranges.
3. An assumption, which avoids all other ranges, and gets a note.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.apps.reach.blueprint.addresses import (
    NODES_OCTET,
    PODS_OCTET,
    SERVICES_OCTET,
    cover,
    covering_prefixes,
    limits_of,
    named_in,
    range_in,
    widened,
)
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import ip_of_version, key_of
from podwire.emulator.net.addr import Prefix
from podwire.emulator.spec.fields import TOP, Fields

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.apps.reach.blueprint.addresses import Space
    from podwire.apps.reach.blueprint.nodes import Node
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

API_SERVICE: Final = "default/kubernetes"
# The gateway, etcd, the API server and the client.
OTHER_MACHINES: Final = 4
_SPARE_ADDRESSES: Final = 4
# The sizes of a /24 and of a /16.
_SMALL_RANGE: Final = 1 << 8
_LARGE_RANGE: Final = 1 << 16
_LONGEST_SERVICE_PREFIX: Final = 28


class ClusterRanges(NamedTuple):
    """The address ranges of a cluster.

    The first of ``subnets`` has the machines that Podwire adds, and the first of ``pods`` becomes
    the cluster file's podCIDR.
    """

    subnets: list[Prefix]
    services: Prefix
    pods: list[Prefix]


def cluster_ip(service: Object) -> int | None:
    """Return the IPv4 ClusterIP that a Service has in the input."""
    spec = service["spec"]
    return ip_of_version([spec.get("clusterIP") or "", *items(spec, "clusterIPs")], 4)


def api_service(inputs: Inputs) -> Object | None:
    """Return the Service ``kubernetes``, if the input has it."""
    for service in inputs.of_kind("Service"):
        if key_of(service) == API_SERVICE:
            return service
    return None


def pod_blocks_of_nodes(inputs: Inputs) -> list[Prefix]:
    """Return the IPv4 ``podCIDR`` of each Node of the input."""
    cidrs = []
    for node in inputs.of_kind("Node"):
        cidrs.append(dig(node, "spec", "podCIDRs") or dig(node, "spec", "podCIDR"))
    return named_in(cidrs)


@dataclass(frozen=True)
class AddressPlanner:
    """What the ranges depend on; ``choose`` adds to ``notes`` what it assumes."""

    inputs: Inputs
    # The user's cluster file.
    file: Mapping[str, Any]
    nodes: Sequence[Node]
    # The addresses that pods keep, and the number of all pods.
    pod_ips: Collection[int]
    pod_count: int
    notes: list[str]
    # The addresses that nodes should be able to announce by ARP.
    balancer_ips: Sequence[int]

    def choose(
        self, space: Space, pools: Sequence[Prefix], api_ip: int | None, *, is_pinning: bool
    ) -> ClusterRanges:
        """Return the ranges, and mark them as used in ``space``; raises UsageError.

        ``pools`` are the pod network's address pools in the input.  ``is_pinning`` is whether that
        network can give pods their addresses.
        """
        pods = range_in(self._section("network"), "podCIDR")
        pods += [pool for pool in pools if not any(map(pool.overlaps, pods))]
        machine_ips = self._machine_addresses(api_ip)
        machines = list(map(Prefix.single, machine_ips))
        node_blocks = pod_blocks_of_nodes(self.inputs)
        services = self._service_range(
            avoid=[*pods, *node_blocks, *machines, *map(Prefix.single, self.pod_ips)]
        )

        # The real range may be no larger, and new pods must stay in it.
        size = max(_SMALL_RANGE, 2 * self.pod_count) if is_pinning else _LARGE_RANGE
        uncovered = set()
        for ip in (*self.pod_ips, *limits_of(node_blocks)):
            if not any(ip in prefix for prefix in pods):
                uncovered.add(ip)
        pending = covering_prefixes(uncovered, avoid=[*services, *pods])
        pending.sort(key=lambda prefix: -prefix.size)
        while pending:
            largest = pending.pop(0)
            pods.append(widened(largest, size, avoid=[*services, *pods, *pending, *machines]))

        subnets = range_in(self._section("nodeNetwork"), "cidr")
        on_link = self._with_balancers(machine_ips, avoid=[*services, *pods])
        subnets = subnets or self._subnets_around(on_link, avoid=[*services, *pods])

        space.used += (*pods, *services, *subnets)
        if not subnets:
            subnets = [self._noted("Nodes", space.assume(NODES_OCTET, 22, for_pods=False))]
        if not services:
            services = [self._noted("Services", space.assume(SERVICES_OCTET, 16, for_pods=False))]
        if not pods:
            pods = [self._noted("Pods", space.assume(PODS_OCTET, 16, for_pods=True))]
        return ClusterRanges(subnets, services[0], pods)

    def _section(self, name: str) -> Fields:
        return Fields(self.file.get(name, {}), name)

    def _noted(self, owners: str, assumed: Prefix) -> Prefix:
        self.notes.append(f"{owners} are assumed to have addresses in {assumed}.")
        return assumed

    def _machine_addresses(self, api_ip: int | None) -> list[int]:
        """Return the nodes' addresses, and the API server's if it shares a /8 with a node."""
        addresses = [node.ip for node in self.nodes if node.ip]
        # Assumed nodes are in 10.0.0.0/8.
        first_octets = {ip >> 24 for ip in addresses} or {10}
        if api_ip and api_ip >> 24 in first_octets:
            addresses.append(api_ip)
        return addresses

    def _with_balancers(self, machine_ips: Sequence[int], avoid: Sequence[Prefix]) -> list[int]:
        """Add to the machines' addresses those of load balancers that may be in their subnet."""
        addresses = list(machine_ips)
        for ip in self.balancer_ips if machine_ips else ():
            subnet = cover([*addresses, ip - 1, ip + 1])
            if subnet.size <= _LARGE_RANGE and not any(map(subnet.overlaps, avoid)):
                addresses.append(ip)
        return addresses

    def _subnets_around(self, machine_ips: Sequence[int], avoid: Sequence[Prefix]) -> list[Prefix]:
        """Return subnets for the machines, with room for those that Podwire adds."""
        # A machine cannot have the first or last address of its subnet.
        with_neighbors: set[int] = set()
        for ip in machine_ips:
            with_neighbors.update((ip - 1, ip, ip + 1))
        subnets = []
        for prefix in covering_prefixes(with_neighbors):
            pods_inside = [ip for ip in self.pod_ips if ip in prefix]
            needed = len(pods_inside) + len(self.nodes) + OTHER_MACHINES + _SPARE_ADDRESSES
            # Twice the need is taken even from other ranges, and the rest of a /24 only if free.
            large_enough = widened(prefix, 2 * needed, avoid=())
            subnets.append(widened(large_enough, _SMALL_RANGE, avoid))
        return subnets

    def _service_range(self, avoid: Sequence[Prefix]) -> list[Prefix]:
        """Return the range of ClusterIPs, or no range if neither file nor input suggests one."""
        if configured := range_in(Fields(dict(self.file), TOP), "serviceCIDR"):
            return configured
        services = self.inputs.of_kind("Service")
        cidr_objects = self.inputs.of_kind("ServiceCIDR")
        declared = named_in([dig(obj, "spec", "cidrs") for obj in cidr_objects])
        ips = list(filter(None, map(cluster_ip, services)))
        for prefix in declared:
            ips += [prefix.network + 1, prefix.broadcast - 1]
        if not ips:
            return []
        # A Service cannot have the first or last address of the range.
        smallest = cover([min(ips) - 1, max(ips) + 1], _LONGEST_SERVICE_PREFIX)
        kubernetes = api_service(self.inputs)
        first_ip = cluster_ip(kubernetes) if kubernetes else None
        if first_ip is None and not declared:
            return [widened(smallest, _LARGE_RANGE, avoid)]
        # The Service of the API server has the first address, so the range can only grow upward.
        size = max(_SMALL_RANGE, 4 * len(services))
        chosen = widened(smallest, size, [*avoid, Prefix.single(smallest.network - 1)])
        if first_ip not in (None, chosen.network + 1):
            self.notes.append(f"The Service kubernetes has the first address of {chosen}.")
        return [chosen]
