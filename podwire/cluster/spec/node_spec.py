"""Reads the entries of ``nodes`` in the cluster file."""

from __future__ import annotations

import re
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.spec.default_networks import FIRST_NODE_OFFSET
from podwire.cluster.spec.ip_families import read_interfaces, read_ips
from podwire.cluster.spec.names import ROLES
from podwire.cluster.spec.node_fields import (
    read_files,
    read_images,
    read_labels_and_taints,
    read_published,
)
from podwire.cluster.spec.zones import read_zone
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.topology import Address
from podwire.emulator.spec.fields import Fields, type_name

if TYPE_CHECKING:
    from podwire.agents.node_base.core.published import PublishedPort
    from podwire.cluster.spec.ip_families import NodeSegment
    from podwire.cluster.spec.zones import Zones
    from podwire.emulator.net.topology import Interface, Role

# Each node is a process with about 10 MB and a few file descriptors.  On a laptop, a larger number
# is most likely a typing error.
MAX_NODES: Final = 1000
MAX_NODE_NAME: Final = 63
NODE_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")


@value_class
class NodeSpec:
    """A node, client or router: its name, and its emulated address, subnet and default gateway.

    A machine without a kubelet is not a Kubernetes node, but users can log in to it.
    """

    name: str
    ip: int
    network: Prefix
    gateway: int
    labels: dict[str, str] = field(default_factory=dict)
    taints: tuple[dict[str, str], ...] = ()
    is_schedulable: bool = True
    has_kubelet: bool = True
    # The ports of the host that are forwarded to this machine.
    published: tuple[PublishedPort, ...] = ()
    # What is on its disk when it first boots: texts by name, in its user's home, and images.
    files: dict[str, str] = field(default_factory=dict)
    images: tuple[str, ...] = ()
    # It joins when the pods of cluster DNS are on other nodes.
    joins_last: bool = False
    zone: str = ""
    is_client: bool = False
    # The rest is set only in a routed network (``fabric/``); ``Machine`` describes the fields.
    interfaces: tuple[Interface, ...] = ()
    other_gateways: tuple[int, ...] = ()
    loopback: int = 0
    rack: str = ""
    asn: int = 0
    is_router: bool = False
    role: Role = ""
    speaks_bgp: bool = False
    # Set only in a cluster with IPv6.
    ip6: int = 0
    network6: Prefix | None = None
    gateway6: int = 0

    @property
    def addresses(self) -> list[int]:
        """The addresses of all its interfaces."""
        on_links = [address.ip for each in self.interfaces for address in each.addresses]
        return [ip for ip in (*(on_links or (self.ip, self.ip6)), self.loopback) if ip]

    @property
    def address6(self) -> Address | None:
        """``ip6`` with its prefix length."""
        return None if self.network6 is None else Address(self.ip6, self.network6.length)

    @property
    def takes_pods(self) -> bool:
        return self.has_kubelet and self.is_schedulable


def plain_node(name: str, ip: int, segment: NodeSegment) -> NodeSpec:
    """Return a node at ``ip`` that has the segment's subnets, gateways and default IPv6 address."""
    node = NodeSpec(name, ip, segment.cidr, segment.gateway)
    return replace(
        node, ip6=segment.address6(ip), network6=segment.cidr6, gateway6=segment.gateway6
    )


def client_spec(name: str, ip: int, segment: NodeSegment) -> NodeSpec:
    """Return a machine outside the cluster, on the nodes' segment."""
    return replace(plain_node(name, ip, segment), has_kubelet=False, is_client=True)


def check_node_name(name: str, where: str, kind: str = "node") -> None:
    """Raise UsageError if ``name`` cannot be the host name of a node and the name of its files."""
    if len(name) > MAX_NODE_NAME or not NODE_NAME.fullmatch(name):
        raise UsageError(
            f"{where}: {name!r} is not a valid {kind} name (lower-case letters, digits, "
            f"'-' and '.'; at most {MAX_NODE_NAME} characters, with a letter or digit at each end)"
        )
    if name in ROLES:
        raise UsageError(f"{where}: {name!r} is the name of another process; choose another")


def node_entries(value: object) -> list[Any]:
    """Return the value of ``nodes`` as a list."""
    if isinstance(value, bool) or not isinstance(value, (int, list)):
        raise UsageError(f"nodes: expected a number or a list, found {type_name(value)}")
    count = value if isinstance(value, int) else len(value)
    if count < 1:
        raise UsageError("nodes: a cluster needs at least 1 node")
    if count > MAX_NODES:
        raise UsageError(f"nodes: at most {MAX_NODES} are supported on one host, got {count}")
    return [{}] * count if isinstance(value, int) else value


def read_nodes(value: object, segment: NodeSegment, zones: Zones) -> tuple[NodeSpec, ...]:
    """Read ``nodes``; ``segment`` supplies the default addresses."""
    items = enumerate(node_entries(value))
    return tuple(read_node(item, at, segment, zones) for at, item in items)


def read_node(item: object, index: int, segment: NodeSegment, zones: Zones) -> NodeSpec:
    """Read one entry of ``nodes``."""
    where = f"nodes[{index}]"
    fields = Fields({"name": item} if isinstance(item, str) else item, where)
    name = fields.text("name", f"node-{index}")
    fields.declare("name", pattern=NODE_NAME.pattern, maxLength=MAX_NODE_NAME)
    check_node_name(name, f"{where}.name")
    network, offset = segment.cidr, FIRST_NODE_OFFSET + index
    default = Address(network.network + offset, 0)
    given = read_interfaces(fields, "ip", default, segment.families)
    if offset >= network.size - 1 and ("ip" not in fields or given[4] is default):
        raise UsageError(
            f"nodeNetwork.cidr: {network} has no address for node number {index + 1}; "
            "use a shorter prefix"
        )
    ip, length = given[4]
    own = Prefix.of(ip, length or network.length)
    gateways = read_ips(fields, "gateway", _default_gateway(own, segment.gateway), segment.families)
    _check_gateway(gateways[4], ip, own, where)
    labels, taints = read_labels_and_taints(fields)
    is_schedulable = fields.boolean("schedulable", default=True)
    has_kubelet = fields.boolean("kubelet", default=True)
    published = read_published(fields)
    node = NodeSpec(
        name,
        ip,
        own,
        gateways[4],
        labels,
        taints,
        is_schedulable,
        has_kubelet,
        published,
        files=read_files(fields),
        images=read_images(fields),
        joins_last=fields.boolean("joinsLast", default=False),
        zone=read_zone(fields, zones, index, labels),
        rack=fields.text("rack", ""),
    )
    fields.refuse_unknown()
    if segment.cidr6 is None:
        return node
    ip6, length = given.get(6) or Address(segment.address6(ip), 0)
    own = Prefix.of(ip6, length or segment.cidr6.length)
    if ip6 == own.network:
        raise UsageError(f"{where}.ip: {format_ip(ip6)} is not a host address in {own}")
    gateway6 = gateways.get(6) or _default_gateway(own, segment.gateway6)
    _check_gateway(gateway6, ip6, own, where)
    return replace(node, ip6=ip6, network6=own, gateway6=gateway6)


def _default_gateway(subnet: Prefix, of_segment: int) -> int:
    return of_segment if of_segment in subnet else subnet.network + 1


def _check_gateway(gateway: int, ip: int, subnet: Prefix, where: str) -> None:
    if gateway not in subnet:
        raise UsageError(
            f"{where}.gateway: {format_ip(gateway)} is not in {subnet}, the network of "
            f"{format_ip(ip)}/{subnet.length}"
        )


def node_entry(node: NodeSpec) -> dict[str, Any]:
    """A node as in a cluster file."""
    length = "" if node.interfaces else f"/{node.network.length}"
    # In a routed network, IPv6 addresses follow from the IPv4 ones.
    has_ipv6 = bool(node.ip6) and not node.interfaces
    return {
        "name": node.name,
        "ip": format_ip(node.ip) + length + (f",{node.address6}" if has_ipv6 else ""),
        "gateway": format_ip(node.gateway) + (f",{format_ip(node.gateway6)}" if has_ipv6 else ""),
        "labels": node.labels,
        "ports": [str(port) for port in node.published],
        "taints": list(node.taints),
        "schedulable": node.is_schedulable,
        "kubelet": node.has_kubelet,
        "files": node.files,
        "images": list(node.images),
        "joinsLast": node.joins_last,
        **({"zone": node.zone} if node.zone else {}),
        **({"rack": node.rack} if node.rack else {}),
    }
