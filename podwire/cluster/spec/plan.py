"""Plans the real addresses, ports and files that a cluster uses on the host.

On Linux all of 127.0.0.0/8 is local, so a cluster takes one 127.X.0.0/16, its loopback range, and
every process prefers the port of the real program.  On a host that lacks these addresses, all
processes share 127.0.0.1, and a cluster takes a range of ports instead.  In both cases,
``free_ports`` finds substitutes for the ports that other programs have.
"""

from __future__ import annotations

import functools
import itertools
import os
import sys
import zlib
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, Self

from podwire.cluster.spec.default_topology import default_topology
from podwire.cluster.spec.names import CONTROL_SUFFIX, RUN, SPANNING_ROLES
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.host.sockets.probes import is_local, is_taken, is_taken_everywhere
from podwire.emulator.net.addr import format_ip, join_host_port, parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from podwire.agents.pod_network import Network
    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.node_spec import NodeSpec
    from podwire.cluster.spec.roster import Roster
    from podwire.emulator.host.control.node_messages import NodeAddress
    from podwire.emulator.host.control.node_state import Launcher
    from podwire.emulator.net.topology import Topology

# Pairs of a host port that another program has, and the one that the cluster uses instead.
MovedPorts = tuple[tuple[int, int], ...]

LOCALHOST: Final = "127.0.0.1"
ETCD_PORT: Final = 2379
API_PORT: Final = 6443
KUBELET_PORT: Final = 10250
# The raw IP tunnel port, for the packets between nodes that have no dedicated encapsulation.
CARRIER_PORT: Final = 8473

# 127.0-31 stay free for other programs (systemd-resolved uses 127.0.0.53, Debian 127.0.1.1).
FIRST_RANGE, LAST_RANGE = 32, 254
# Where all processes share 127.0.0.1, each cluster takes a range of ports (three for each node)
# below the ephemeral ports (Linux: from 32768).
SHARED_BASE_PORT: Final = 10000
SHARED_PORTS_PER_CLUSTER: Final = 1024
SHARED_CLUSTERS: Final = 22
# Nodes by which a running cluster may grow; the kubelets' certificate names their addresses.
MAX_ADDED: Final = 64
# Of the 64,770 addresses for nodes in a loopback range, a cluster on many machines gives this many
# to the nodes that machines join with; each machine has MAX_ADDED of the rest.
MAX_JOINED: Final = 32_000
MAX_MACHINES: Final = 500
# A cluster claims its loopback range by binding this UDP port of the range's first
# address.  Where all share 127.0.0.1, it binds the last port of its range, which no process uses.
CLAIM_PORT: Final = 8470
# Used while another program has that port on all addresses.
SECOND_CLAIM_PORT: Final = 28470
# The last parts of the addresses 127.X.0.N; those of nodes begin at 127.X.1.1.
ETCD_OFFSET, API_OFFSET, LAPTOP_OFFSET = 51, 101, 201


@value_class
class NodePlan:
    """Address and ports of a node: ``host`` and ports are real, ``spec.ip`` is emulated.

    ``shared_host`` is True if other nodes have the same ``host`` and differ only in their ports.
    """

    spec: NodeSpec
    host: str
    shared_host: bool
    vxlan_port: int
    carrier_port: int
    kubelet_port: int
    # The real machine that runs it, in a cluster with ``--listen``.
    machine: str = ""

    @property
    def address(self) -> NodeAddress:
        """What other nodes need to send packets to this one."""
        from podwire.emulator.host.control.node_messages import NodeAddress

        spec = self.spec
        ip6 = format_ip(spec.ip6) if spec.ip6 else ""
        return NodeAddress(spec.name, spec.ip, self.host, self.vxlan_port, self.carrier_port, ip6)


@value_class
class Membership:
    """This machine's place in a cluster that spans machines."""

    name: str
    # The host and port at which it accepts links; None if it accepts none.
    listen: tuple[str, int] | None
    # The host and port of the first machine; None on that machine.
    first: tuple[str, int] | None = None

    @property
    def is_first(self) -> bool:
        return self.first is None


@dataclass(frozen=True)
class ClusterPlan:
    """The real addresses and files of a cluster's processes."""

    spec: ClusterSpec
    directory: Path
    # The directory of the control sockets: ``run/`` of the directory, or another if that path is
    # too long (``sockets.py``).
    sockets: Path
    # The X of 127.X.0.0/16; where all processes share 127.0.0.1, it selects the range of ports.
    loopback_range: int
    etcd_endpoints: tuple[str, ...]
    etcd_host: str
    etcd_port: int
    api_host: str
    api_port: int
    # The processes of ``spec.machines``: the nodes and clients that this machine runs.
    nodes: tuple[NodePlan, ...]
    # Its processes are killed when it stops, and its files are discarded.
    is_disposable: bool = False
    # These three are set in a cluster with ``--listen``; see ``state/roster_file.py``.
    member: Membership | None = None
    roster: Roster | None = None
    # The nodes and clients of the other machines.
    remote: tuple[NodePlan, ...] = ()
    # The version of the programs in ``spec.kubernetes``, such as "1.34.3"; "" without them.
    kubernetes_version: str = ""
    # False if all processes share 127.0.0.1.
    has_separate_hosts: bool = True
    # The plan's other fields already have these substitutes.
    moved_ports: MovedPorts = ()
    # True if the API server, etcd and the kubelets have their host ports in the emulation too.
    # Scripts and policies that were written for PODWIRE_UNDERLAY=shared rely on that.
    emulates_host_ports: bool = False
    launcher: Launcher = "up"

    def with_network(self, name: str) -> Self:
        """Return the plan after a manifest has selected a network; raises UsageError."""
        if name == self.spec.network.name:
            return self
        return replace(self, spec=self.spec.with_network(name))

    @functools.cached_property
    def all_nodes(self) -> tuple[NodePlan, ...]:
        """The nodes and clients of all machines, in the same order on each."""
        if not self.remote:
            return self.nodes
        return tuple(sorted((*self.nodes, *self.remote), key=lambda node: parse_ip(node.host)))

    @functools.cached_property
    def founders(self) -> frozenset[str]:
        """With ``--listen``, the nodes of the machine that has the oldest node."""
        nodes = [node for node in self.all_nodes if node.machine and node.spec.has_kubelet]
        return frozenset(node.spec.name for node in nodes if node.machine == nodes[0].machine)

    @property
    def runs_servers(self) -> bool:
        """True if this machine runs the control plane, and etcd unless that is external."""
        return self.member is None or self.member.is_first

    @property
    def roles(self) -> tuple[str, ...]:
        """This machine's components other than nodes, in the order in which they start."""
        links = () if self.member is None else SPANNING_ROLES
        if not self.runs_servers:
            return links
        return ("etcd", *links, "controlplane") if self.embedded_etcd else (*links, "controlplane")

    @functools.cached_property
    def topology(self) -> Topology:
        """The emulated network of these processes; the nodes of a zygote share this value."""
        return default_topology(self.spec, [node.spec for node in self.all_nodes])

    @property
    def embedded_etcd(self) -> bool:
        """True if the cluster runs its own etcd."""
        return not self.spec.etcd_endpoints

    @property
    def server(self) -> str:
        """The API server's URL."""
        return f"https://{self.api_host}:{self.api_port}"

    @property
    def emulated_api_port(self) -> int:
        """The API server's port in the emulated network."""
        default = self.api_port if self.emulates_host_ports else API_PORT
        return self.spec.control_plane_port or default

    @property
    def emulated_server(self) -> str:
        """The API server's URL in the emulated network."""
        spec = self.spec
        ip = spec.control_plane_ip if 4 in spec.families else spec.control_plane_ip6
        return f"https://{join_host_port(format_ip(ip), self.emulated_api_port)}"

    @property
    def kubeconfig(self) -> Path:
        return self.directory / "kubeconfig"

    @property
    def pki(self) -> Path:
        return self.directory / "pki"

    def socket(self, component: str) -> Path:
        """The control socket of a component."""
        return self.sockets / f"{component}{CONTROL_SUFFIX}"

    @property
    def api_socket(self) -> Path:
        """Where this user's processes reach the API server without TLS."""
        return self.sockets / "api"

    def network_status(self, node: NodePlan) -> dict[str, Any]:
        """The fields that the pod network adds to a node in ``podwire status``."""
        return self.spec.network.node_status(node.host, self.socket(node.spec.name))

    def has_address(self, host: str) -> bool:
        """True if the address ``host`` is in the cluster's loopback range."""
        if self.has_separate_hosts:
            return host.startswith(f"127.{self.loopback_range}.")
        return host == LOCALHOST

    def node_at(self, spec: NodeSpec, host: str, machine: str = "") -> NodePlan:
        """Return a node at a separate address, where it has the same ports as all others."""
        moved = dict(self.moved_ports)
        preferred = (self.spec.vxlan_port, CARRIER_PORT, KUBELET_PORT)
        vxlan_port, carrier_port, kubelet_port = (moved.get(port, port) for port in preferred)
        return NodePlan(spec, host, False, vxlan_port, carrier_port, kubelet_port, machine)

    def node_host(self, index: int) -> str:
        """Return the real address of node number ``index``, if nodes have separate ones."""
        return node_host(self.loopback_range, index)

    def log(self, component: str) -> Path:
        return self.directory / "logs" / f"{component}.log"

    def node_root(self, name: str) -> Path:
        """The directory that is ``/`` of a node."""
        return self.directory / "nodes" / name


def loopback_is_routable(loopback_range: int = LAST_RANGE + 1) -> bool:
    """Return whether a cluster uses the addresses of its range; by default, whether all do."""
    return not is_sharing_requested() and is_local(f"127.{loopback_range}.0.1")


def is_sharing_requested() -> bool:
    """Return whether the user has asked that all processes share 127.0.0.1."""
    return os.environ.get("PODWIRE_UNDERLAY") == "shared"


def underlay_warnings() -> list[str]:
    """Describe a value of PODWIRE_UNDERLAY that has no effect."""
    value = os.environ.get("PODWIRE_UNDERLAY", "")
    if not value or is_sharing_requested():
        return []
    return [f"PODWIRE_UNDERLAY={value!r} has no effect; its only value is 'shared'"]


def _how_to_get_addresses(spec: ClusterSpec, loopback_range: int) -> str:
    """Return the remedy for a cluster whose processes cannot share 127.0.0.1."""
    if is_sharing_requested():
        return "unset PODWIRE_UNDERLAY"
    hosts = [f"127.{loopback_range}.0.{n}" for n in (1, ETCD_OFFSET, API_OFFSET, LAPTOP_OFFSET)]
    hosts += (node_host(loopback_range, index) for index in range(len(spec.machines)))
    on_linux = f"sudo ip address add {hosts[0]}/16 dev lo"
    on_macos = f"for ip in {' '.join(hosts)}; do sudo ifconfig lo0 alias $ip; done"
    return f"add the addresses with: {on_linux if sys.platform == 'linux' else on_macos}"


def preferred_range(name: str) -> int:
    """The number X of the loopback range 127.X.0.0/16 that a cluster of this name tries first."""
    return FIRST_RANGE + zlib.crc32(name.encode()) % (LAST_RANGE - FIRST_RANGE + 1)


def shared_ports(loopback_range: int) -> range:
    """A cluster's ports if all share 127.0.0.1, without the last one, which claims the range."""
    first = SHARED_BASE_PORT + loopback_range % SHARED_CLUSTERS * SHARED_PORTS_PER_CLUSTER
    return range(first, first + SHARED_PORTS_PER_CLUSTER - 1)


def claim_address(loopback_range: int) -> tuple[str, int]:
    """The UDP address that a cluster binds to claim a loopback range."""
    if loopback_is_routable(loopback_range):
        port = SECOND_CLAIM_PORT if is_taken_everywhere("udp", CLAIM_PORT) else CLAIM_PORT
        return f"127.{loopback_range}.0.1", port
    return LOCALHOST, shared_ports(loopback_range).stop


def describe_range(loopback_range: int) -> str:
    """The addresses of a loopback range, for messages."""
    if loopback_is_routable(loopback_range):
        return f"127.{loopback_range}.0.0/16"
    ports = shared_ports(loopback_range)
    return f"127.0.0.1:{ports.start}-{ports.stop}"


def _node_offset(index: int) -> int:
    """A node's address in the loopback range: 254 in each /24, so that none ends in .0 or .255."""
    return (1 + index // 254 << 8) + 1 + index % 254


def node_host(loopback_range: int, index: int) -> str:
    """The real address of a cluster's node number ``index``."""
    return format_ip(parse_ip(f"127.{loopback_range}.0.0") + _node_offset(index))


def spare_hosts(loopback_range: int, slot: int) -> list[str]:
    """The real addresses that are reserved for nodes added to the machine with this slot."""
    start = MAX_JOINED + slot * MAX_ADDED
    return [node_host(loopback_range, index) for index in range(start, start + MAX_ADDED)]


def free_hosts(plan: ClusterPlan, count: int) -> list[str]:
    """The next real addresses for nodes that are added while the cluster runs."""
    taken = {node.host for node in plan.nodes}
    if plan.member is not None and plan.roster is not None:
        spare = spare_hosts(plan.loopback_range, plan.roster.by_name[plan.member.name].slot)
        return [host for host in spare if host not in taken][:count]
    hosts = map(plan.node_host, range(len(plan.nodes) + count))
    return [host for host in hosts if host not in taken][:count]


def kubelet_hosts(plan: ClusterPlan) -> list[str]:
    """Return the addresses in the kubelets' certificate: all nodes, and room to add more."""
    return [node.host for node in plan.nodes] + free_hosts(plan, MAX_ADDED)


def plan_added_node(plan: ClusterPlan, spec: NodeSpec) -> NodePlan:
    """The addresses of a node that joins the running cluster; the others keep theirs."""
    for place in spare_places(plan, spec, 1):
        return place
    raise UsageError(f"the cluster has no free ports on 127.0.0.1 for {spec.name}; remove a node")


def spare_places(plan: ClusterPlan, spec: NodeSpec, count: int) -> list[NodePlan]:
    """Return a node at up to ``count`` addresses or free ports that no node of the plan has."""
    if plan.has_separate_hosts:
        return [plan.node_at(spec, host) for host in free_hosts(plan, count)]
    return list(itertools.islice(_spare_shared_places(plan, spec), count))


def _spare_shared_places(plan: ClusterPlan, spec: NodeSpec) -> Iterator[NodePlan]:
    planned = {plan.etcd_port, plan.api_port}
    for node in plan.nodes:
        planned.update((node.vxlan_port, node.carrier_port, node.kubelet_port))
    for first in _first_ports_of_nodes(plan.loopback_range):
        protocols = {first: "udp", first + 1: "udp", first + 2: "tcp"}
        taken = (is_taken(protocol, LOCALHOST, port) for port, protocol in protocols.items())
        if planned.isdisjoint(protocols) and not any(taken):
            yield NodePlan(spec, LOCALHOST, True, first, first + 1, first + 2)


def _first_ports_of_nodes(loopback_range: int) -> range:
    """On 127.0.0.1, etcd and the API server have one port each, and then each node has three."""
    return shared_ports(loopback_range)[2:-2:3]


def _why_not_shared(spec: ClusterSpec, loopback_range: int) -> str:
    """Return the reason why the processes of a cluster cannot share 127.0.0.1; "" if they can."""
    network, most = spec.network, len(_first_ports_of_nodes(loopback_range))
    if len(spec.machines) > most:
        return (
            f"nodes: at most {most} are supported when all nodes share 127.0.0.1, "
            f"got {len(spec.machines)}"
        )
    reason = network.own_address_reason
    if not reason and network.ports.bgp:
        reason = f"each BGP speaker listens on port {network.ports.bgp}"
    if reason:
        return f"network: {network.name} needs a loopback address for every node: {reason}"
    # The ports of a second link between two machines are the same on all machines.
    seen: dict[tuple[str, ...], str] = {}
    for node in spec.machines:
        for pair in itertools.combinations(sorted(nic.segment for nic in node.interfaces), 2):
            if (other := seen.setdefault(pair, node.name)) != node.name:
                return (
                    f"links: {other} and {node.name} share several links, which requires a "
                    "separate loopback address for each machine"
                )
    return ""


def make_plan(
    spec: ClusterSpec,
    directory: Path,
    loopback_range: int,
    sockets: Path | None = None,
    moved_ports: MovedPorts = (),
) -> ClusterPlan:
    """Return the plan of a cluster in a loopback range; raises UsageError.

    ``sockets`` is the directory of its control sockets (default: ``run/`` of the directory).
    """
    spread = loopback_is_routable(loopback_range)
    base = parse_ip(f"127.{loopback_range}.0.0")
    ports = iter(shared_ports(loopback_range))
    moved = dict(moved_ports)

    def with_host_port(network: Network) -> Network:
        bgp_port = moved.get(network.ports.bgp) if spread else 0
        return network if bgp_port is None else network.with_bgp_port(bgp_port)

    installable = tuple(map(with_host_port, spec.installable))
    spec = replace(spec, network=with_host_port(spec.network), installable=installable)
    _check_addresses(spec, loopback_range, spread=spread)

    def place(offset: int, well_known: int) -> tuple[str, int]:
        host, port = (format_ip(base + offset), well_known) if spread else (LOCALHOST, next(ports))
        return host, moved.get(port, port)

    etcd_host, etcd_port = place(ETCD_OFFSET, ETCD_PORT)
    api_host, api_port = place(API_OFFSET, API_PORT)
    nodes = []
    for index, node in enumerate(spec.machines):
        offset = _node_offset(index)
        host, vxlan_port = place(offset, spec.vxlan_port)
        carrier_port = place(offset, CARRIER_PORT)[1]
        kubelet_port = place(offset, KUBELET_PORT)[1]
        nodes.append(NodePlan(node, host, not spread, vxlan_port, carrier_port, kubelet_port))
    endpoints = spec.etcd_endpoints or (f"http://{etcd_host}:{etcd_port}",)
    return ClusterPlan(
        spec,
        directory,
        sockets or directory / RUN,
        loopback_range,
        endpoints,
        etcd_host,
        etcd_port,
        api_host,
        api_port,
        tuple(nodes),
        has_separate_hosts=spread,
        moved_ports=moved_ports,
        emulates_host_ports=is_sharing_requested(),
    )


def _check_addresses(spec: ClusterSpec, loopback_range: int, *, spread: bool) -> None:
    """Raise UsageError if the host lacks addresses that the cluster needs."""
    if spread:
        # The user may have added aliases for a smaller cluster.
        last = node_host(loopback_range, max(len(spec.machines) - 1, 0))
        problem = "" if is_local(last) else f"the host lacks the loopback address {last}"
    else:
        problem = _why_not_shared(spec, loopback_range)
    if problem:
        raise UsageError(f"{problem}; {_how_to_get_addresses(spec, loopback_range)}")
