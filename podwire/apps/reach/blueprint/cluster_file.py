"""Writes the cluster file that keeps the input's addresses; pure."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.apps.reach.blueprint.address_plan import (
    API_SERVICE,
    OTHER_MACHINES,
    AddressPlanner,
    ClusterRanges,
    api_service,
)
from podwire.apps.reach.blueprint.addresses import Space, cover, limits_of, named_in
from podwire.apps.reach.blueprint.nodes import ADDED_TAINT, HOSTNAME, Node
from podwire.cluster.spec.kubelet_settings import MAX_PODS
from podwire.cluster.spec.plan import API_PORT
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.meta import key_of, service_key_of
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.spec.fields import Fields

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

ROLE_LABELS: Final = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
_DEFAULT_NODE_PORTS: Final = (30000, 32767)
_LOWEST_NODE_PORT: Final = 1024


@dataclass
class ClusterFileBuilder:
    """Writes a cluster file for the input's machines and addresses.

    ``write`` also gives each of the ``nodes`` an address, may add one for the API server, sets
    the last three fields, and adds to ``notes`` what it assumes.
    """

    inputs: Inputs
    # The user's cluster file, whose fields win.
    file: Mapping[str, Any]
    nodes: list[Node]
    # The addresses that pods keep, and the number of all pods.
    pod_ips: Collection[int]
    pod_count: int
    notes: list[str]
    # The addresses that nodes should be able to announce by ARP.
    balancer_ips: Sequence[int]
    api_node: str = field(init=False, default="")
    assumes_api_address: bool = field(init=False, default=False)
    assumes_api_port: bool = field(init=False, default=False)

    @property
    def is_pinning(self) -> bool:
        """Whether the pod network can give pods their addresses."""
        return self._section("network").text("type", networks.PINNING) == networks.PINNING

    def _section(self, name: str) -> Fields:
        """Return a mapping of the user's file."""
        return Fields(self.file.get(name, {}), name)

    def write(
        self, policies: Sequence[Object], pools: Sequence[Prefix]
    ) -> tuple[dict[str, Any], ClusterRanges]:
        """Return the cluster file without the pod network's own fields, and its address ranges."""
        api_ip, known_port = self._api_address(), self._api_port()
        api_port = known_port or API_PORT
        self.assumes_api_address = not api_ip
        self.assumes_api_port = not known_port and "port" not in self._section("controlPlane")
        taken = self._taken_addresses()
        space = Space(policies, map(Prefix.single, taken))
        planner = AddressPlanner(
            self.inputs,
            self.file,
            self.nodes,
            self.pod_ips,
            self.pod_count,
            self.notes,
            self.balancer_ips,
        )
        ranges = planner.choose(space, pools, api_ip, is_pinning=self.is_pinning)

        main_subnet = ranges.subnets[0]
        without_address = [node for node in self.nodes if not node.ip]
        free = space.hosts(main_subnet, taken, count=OTHER_MACHINES + len(without_address) + 1)
        gateway, etcd, client = map(format_ip, itertools.islice(free, 3))
        api_node = self._find_api_node(api_ip) or self._add_api_node(api_ip, ranges)
        for node in (api_node, *self.nodes):
            node.ip = node.ip or next(free)
        self.api_node = api_node.machine
        api_address = self._noted_api_address(api_ip, api_port, api_node)

        node_cidr = cover(limits_of(ranges.subnets))
        node_network: Object = {"cidr": str(node_cidr), "gateway": gateway, "firstClient": client}
        file: dict[str, Any] = {"clients": 1, "controlTraffic": "host"}
        if len(ranges.pods) > 1 or any(map(node_cidr.overlaps, (*ranges.pods, ranges.services))):
            node_network["shared"] = True
            file["loadBalancerPool"] = "none"
        file |= {
            "nodeNetwork": node_network,
            "serviceCIDR": str(ranges.services),
            "controlPlane": {"ip": api_address, "port": api_port},
            "etcd": {"ip": etcd},
            "kubelet": {"maxPods": MAX_PODS},
            "network": {"type": networks.PINNING, "podCIDR": str(ranges.pods[0])},
            "nodePortRange": self._node_port_range(),
        }
        _override(file, self.file)
        file["dns"] = False  # cluster DNS is among the objects
        gateways = {subnet: next(space.hosts(subnet, taken, count=1)) for subnet in ranges.subnets}
        file["nodes"] = [_node_entry(node, gateways, main_subnet) for node in self.nodes]
        return file, ranges

    def _taken_addresses(self) -> set[int]:
        """Return the addresses that nodes, pods, Services, endpoints or the user's file have."""
        taken = {node.ip for node in self.nodes if node.ip}
        taken.update(self.pod_ips)
        objects = [self.inputs.of_kind(kind) for kind in ("Service", "Endpoints", "EndpointSlice")]
        taken.update(prefix.network for prefix in named_in([objects, self.file]))
        return taken

    # The API server

    def _api_endpoints(self) -> tuple[list[Object], list[Object]]:
        """Return the EndpointSlices of the Service ``kubernetes``, and its Endpoints' subsets."""
        slices = []
        for obj in self.inputs.of_kind("EndpointSlice"):
            if service_key_of(obj) == API_SERVICE:
                slices.append(obj)
        subsets = []
        for obj in self.inputs.of_kind("Endpoints"):
            if key_of(obj) == API_SERVICE:
                subsets += items(obj, "subsets")
        return slices, subsets

    def _api_port(self) -> int | None:
        """Return the port behind the Service ``kubernetes``, if the input has it."""
        slices, subsets = self._api_endpoints()
        for obj in (*slices, *subsets):
            for port in items(obj, "ports"):
                if isinstance(number := port.get("port"), int):
                    return number
        for port in items(api_service(self.inputs), "spec", "ports"):
            if isinstance(number := port.get("targetPort"), int):
                return number
        return None

    def _api_address(self) -> int | None:
        """Return the address behind the Service ``kubernetes``, preferably that of a node."""
        slices, subsets = self._api_endpoints()
        endpoints = [items(obj, "endpoints") for obj in slices]
        addresses = [prefix.network for prefix in named_in([endpoints, subsets])]
        node_ips = {node.ip for node in self.nodes}
        addresses.sort(key=lambda ip: ip not in node_ips)
        if len(addresses) > 1:
            used = format_ip(addresses[0])
            self.notes.append(f"Of the API server's addresses, only {used} is used.")
        if configured := self._section("controlPlane").ip("ip", 0):
            return configured
        return addresses[0] if addresses else None

    def _find_api_node(self, api_ip: int | None) -> Node | None:
        """Return the node with the API server's address, or without one a control plane node."""
        for node in self.nodes:
            if api_ip:
                if node.ip == api_ip:
                    return node
            elif not node.is_assumed and node.labels.keys() & ROLE_LABELS:
                return node
        return None

    def _add_api_node(self, api_ip: int | None, ranges: ClusterRanges) -> Node:
        """Add a node for the API server, whose taint keeps the user's pods away."""
        node = Node("podwire-control-plane", entry={"taints": [ADDED_TAINT]})
        if any(api_ip in subnet for subnet in ranges.subnets):
            node.ip = api_ip
        self.nodes.append(node)
        return node

    def _noted_api_address(self, api_ip: int | None, port: int, api_node: Node) -> str:
        """Return the API server's address, and add a note unless it is a node's in the input."""
        node_address = format_ip(api_node.ip or 0)
        if not api_ip:
            self.notes.append(f"The API server is assumed at {node_address}:{port}.")
            return node_address
        if api_ip != api_node.ip:
            self.notes.append(
                f"The API server is outside the node network; its calls come from {node_address}."
            )
        return format_ip(api_ip)

    def _node_port_range(self) -> str:
        """Return the default range of NodePorts, widened to those that the Services have."""
        numbers = list(_DEFAULT_NODE_PORTS)
        for service in self.inputs.of_kind("Service"):
            numbers.append(service["spec"].get("healthCheckNodePort"))
            numbers += [port.get("nodePort") for port in items(service, "spec", "ports")]
        numbers = list(filter(None, numbers))
        return f"{max(_LOWEST_NODE_PORT, min(numbers))}-{max(numbers)}"


def _override(file: dict[str, Any], users_file: Mapping[str, Any]) -> None:
    """Set the user's fields; a mapping that both files have is merged."""
    for key, value in users_file.items():
        if isinstance(file.get(key), dict) and isinstance(value, dict):
            file[key] = file[key] | value
        else:
            file[key] = value


def _node_entry(node: Node, gateways: Mapping[Prefix, int], main_subnet: Prefix) -> dict[str, Any]:
    """Return a node's entry in the cluster file; ``gateways`` are those of all subnets."""
    containing = [subnet for subnet in gateways if node.ip in subnet]
    subnet = containing[0] if containing else main_subnet
    addressing = {"ip": f"{format_ip(node.ip or 0)}/{subnet.length}"}
    if subnet != main_subnet and "ip" not in node.entry:
        addressing["gateway"] = format_ip(gateways[subnet])
    labels = node.labels
    # A renamed node keeps its name as a label, unless it was renamed for being too long.
    if node.machine != node.name and len(node.name) <= len(node.machine):
        labels = {HOSTNAME: node.name, **labels}
    return {**addressing, **node.entry, "name": node.machine, "labels": labels}
