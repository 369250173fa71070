"""Writes the cluster file that keeps the input's addresses; pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents import networks
from podwire.emulator.cluster.spec.fields import TOP, Fields
from podwire.emulator.cluster.spec.kubelet_settings import MAX_PODS
from podwire.emulator.cluster.spec.plan import API_PORT
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import ip_of_version, key_of, service_key_of
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.reach.blueprint import addresses
from podwire.emulator.reach.blueprint.addresses import (
    Space,
    clusters,
    cover,
    named_in,
    range_in,
    widened,
)
from podwire.emulator.reach.blueprint.nodes import ADDED_TAINT, HOSTNAME, Node

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.inputs.model import Inputs

API_SERVICE: Final = "default/kubernetes"
ROLE_LABELS: Final = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
# The gateway, etcd, the API server and the client.
_OTHER_MACHINES: Final = 4


class Ranges(NamedTuple):
    """The first of ``subnets`` has the added machines, and the first of ``pods`` is podCIDR."""

    subnets: list[Prefix]
    services: Prefix
    pods: list[Prefix]


def cluster_ip(service: Object) -> int | None:
    """Return the IPv4 ClusterIP that a Service has in the input."""
    spec = service["spec"]
    return ip_of_version([spec.get("clusterIP") or "", *items(spec, "clusterIPs")], 4)


@dataclass
class ClusterFileBuilder:
    """The input's machines and addresses, and the user's cluster ``file``, whose fields win."""

    inputs: Inputs
    file: Mapping[str, Any]
    nodes: list[Node]
    pod_ips: Collection[int]
    pod_count: int
    notes: list[str]
    api_node: str = field(init=False, default="")

    def section(self, name: str) -> Fields:
        """Return a mapping of the user's file."""
        return Fields(self.file.get(name, {}), name)

    def write(
        self, policies: Sequence[Object], pools: Sequence[Prefix]
    ) -> tuple[dict[str, Any], Ranges]:
        """Give every machine an address; return the file without the pod network's own fields."""
        api_ip, api_port = self._api_server()
        outside = [self.inputs.of_kind(kind) for kind in ("Service", "Endpoints", "EndpointSlice")]
        known = [each.ip for each in self.nodes if each.ip]
        taken = {*known, *self.pod_ips, *(each.network for each in named_in([outside, self.file]))}
        space = Space(policies, map(Prefix.single, taken))
        ranges = self._ranges(space, pools, known, api_ip)
        subnet = ranges.subnets[0]
        free = space.hosts(subnet, taken, _OTHER_MACHINES + len(self.nodes) - len(known) + 1)
        gateway, etcd, client = (format_ip(next(free)) for _ in range(3))
        masters = [
            each for each in self.nodes if each.labels.keys() & ROLE_LABELS and each.serves is None
        ]
        api_node = next((each for each in self.nodes if api_ip and each.ip == api_ip), None)
        if (api_node := api_node or (masters[0] if masters and not api_ip else None)) is None:
            is_near = any(api_ip in each for each in ranges.subnets)
            name = "podwire-control-plane"
            api_node = Node(name, api_ip if is_near else None, entry={"taints": [ADDED_TAINT]})
            self.nodes.append(api_node)
        for node in (api_node, *self.nodes):
            node.ip = node.ip or next(free)
        self.api_node, api = api_node.machine, format_ip(api_ip or api_node.ip or 0)
        if not api_ip:
            self.notes.append(f"The API server is assumed at {api}:{api_port}.")
        elif api_ip != api_node.ip:
            source = format_ip(api_node.ip or 0)
            self.notes.append(
                f"The API server is outside the node network; its calls come from {source}."
            )
        whole = cover([ip for each in ranges.subnets for ip in (each.network, each.broadcast)])
        node_network: Object = {"cidr": str(whole), "gateway": gateway, "firstClient": client}
        file: dict[str, Any] = {"clients": 1, "controlTraffic": "host"}
        if ranges.pods[1:] or any(map(whole.overlaps, (*ranges.pods, ranges.services))):
            node_network["shared"] = True
            file["loadBalancerPool"] = "none"
        file |= {
            "nodeNetwork": node_network,
            "serviceCIDR": str(ranges.services),
            "controlPlane": {"ip": api, "port": api_port},
            "etcd": {"ip": etcd},
            "kubelet": {"maxPods": MAX_PODS},
            "network": {"type": networks.PINNING, "podCIDR": str(ranges.pods[0])},
            **self._node_ports(),
        }
        for key, value in self.file.items():
            is_merged = isinstance(file.get(key), dict) and isinstance(value, dict)
            file[key] = file[key] | value if is_merged else value
        file["dns"] = False  # it is among the objects
        gateways = {each: next(space.hosts(each, taken, 1)) for each in ranges.subnets}
        file["nodes"] = [_entry(each, gateways, subnet) for each in self.nodes]
        return file, ranges

    def _api_server(self) -> tuple[int | None, int]:
        """Return the address and port behind the Service ``kubernetes``."""
        slices = [
            e for e in self.inputs.of_kind("EndpointSlice") if service_key_of(e) == API_SERVICE
        ]
        endpoints = [e for e in self.inputs.of_kind("Endpoints") if key_of(e) == API_SERVICE]
        subsets = [subset for each in endpoints for subset in items(each, "subsets")]
        ports = [port.get("port") for each in (*slices, *subsets) for port in items(each, "ports")]
        ports += (each.get("targetPort") for each in items(self._api_service(), "spec", "ports"))
        port = next((each for each in ports if isinstance(each, int)), API_PORT)
        listed = named_in([[items(each, "endpoints") for each in slices], subsets])
        own = {each.ip for each in self.nodes}
        found = sorted((each.network for each in listed), key=lambda ip: ip not in own)
        if found[1:]:
            self.notes.append(f"Of the API server's addresses, only {format_ip(found[0])} is used.")
        return self.section("controlPlane").ip("ip", 0) or next(iter(found), None), port

    def _api_service(self) -> Object | None:
        return next((e for e in self.inputs.of_kind("Service") if key_of(e) == API_SERVICE), None)

    def _ranges(
        self, space: Space, pools: Sequence[Prefix], known: list[int], api_ip: int | None
    ) -> Ranges:
        """Return the ranges; those that are known are found first, and assumed ones avoid them."""
        pods = range_in(self.section("network"), "podCIDR")
        pods += [each for each in pools if not any(map(each.overlaps, pods))]
        sites = {ip >> 24 for ip in known} or {10}
        near = [*known, *([api_ip] if api_ip and api_ip >> 24 in sites else [])]
        machines = [*map(Prefix.single, near)]
        blocks = named_in(
            [
                dig(each, "spec", "podCIDRs") or dig(each, "spec", "podCIDR")
                for each in self.inputs.of_kind("Node")
            ]
        )
        services = self._service_range(
            [*pods, *blocks, *machines, *map(Prefix.single, self.pod_ips)]
        )
        ends = (ip for each in blocks for ip in (each.network, each.broadcast))
        rest = {ip for ip in (*self.pod_ips, *ends) if not any(ip in each for each in pods)}
        found = sorted(clusters(rest, [*services, *pods]), key=lambda each: -each.size)
        # The real range may be no larger, and new pods must stay in it.
        size = max(256, 2 * self.pod_count) if self.is_pinning else 1 << 16
        while found:
            prefix = found.pop(0)
            pods.append(widened(prefix, size, [*services, *pods, *found, *machines]))
        subnets = range_in(self.section("nodeNetwork"), "cidr")
        # A machine cannot have the first or last address of its subnet.
        around = {ip + step for ip in near for step in (-1, 0, 1)}
        for each in [] if subnets else clusters(around):
            crowd = sum(ip in each for ip in self.pod_ips) + len(self.nodes)
            roomy = widened(
                widened(each, 2 * (crowd + _OTHER_MACHINES + 4), ()), 256, [*services, *pods]
            )
            subnets.append(roomy)
        space.used += (*pods, *services, *subnets)
        for what, given, octet, length in (
            ("Nodes", subnets, addresses.NODES_OCTET, 22),
            ("Services", services, addresses.SERVICES_OCTET, 16),
            ("Pods", pods, addresses.PODS_OCTET, 16),
        ):
            if not given:
                given.append(space.assume(octet, length, for_pods=given is pods))
                self.notes.append(f"{what} are assumed to have addresses in {given[0]}.")
        return Ranges(subnets, services[0], pods)

    @property
    def is_pinning(self) -> bool:
        """Whether the pod network can give pods their addresses."""
        return self.section("network").text("type", networks.PINNING) == networks.PINNING

    def _service_range(self, avoid: Sequence[Prefix]) -> list[Prefix]:
        if given := range_in(Fields(dict(self.file), TOP), "serviceCIDR"):
            return given
        services = self.inputs.of_kind("Service")
        declared = named_in(
            [dig(each, "spec", "cidrs") for each in self.inputs.of_kind("ServiceCIDR")]
        )
        ips = [*filter(None, map(cluster_ip, services))]
        ips += (ip for each in declared for ip in (each.network + 1, each.broadcast - 1))
        if not ips:
            return []
        found = cover([ip + step for ip in ips for step in (-1, 1)], 28)
        first = cluster_ip(self._api_service() or {"spec": {}})
        if first is None and not declared:
            return [widened(found, 1 << 16, avoid)]
        # The Service of the API server has the first address, so the range can only grow upward.
        size = max(256, 4 * len(services))
        found = widened(found, size, [*avoid, Prefix.single(found.network - 1)])
        if first not in (None, found.network + 1):
            self.notes.append(f"The Service kubernetes has the first address of {found}.")
        return [found]

    def _node_ports(self) -> dict[str, str]:
        specs = [each["spec"] for each in self.inputs.of_kind("Service")]
        ports = [port.get("nodePort") for each in specs for port in items(each, "ports")]
        ports += (30000, 32767, *(each.get("healthCheckNodePort") for each in specs))
        return {
            "nodePortRange": f"{max(1024, min(filter(None, ports)))}-{max(filter(None, ports))}"
        }


def _entry(node: Node, gateways: Mapping[Prefix, int], first: Prefix) -> dict[str, Any]:
    subnet = next((each for each in gateways if node.ip in each), first)
    place = {"ip": f"{format_ip(node.ip or 0)}/{subnet.length}"}
    if subnet != first and "ip" not in node.entry:
        place["gateway"] = format_ip(gateways[subnet])
    labels = node.labels
    if node.machine != node.name and len(node.name) <= len(node.machine):
        labels = {HOSTNAME: node.name, **labels}
    return {**place, **node.entry, "name": node.machine, "labels": labels}
