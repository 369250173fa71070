"""Configuration of one node."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import IP_MAX, format_ip
from podwire.emulator.net.topology import MANAGEMENT
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.node_base.core.published import PublishedPort
    from podwire.agents.node_base.fault_store import FaultStore
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Network
    from podwire.agents.pod_network.installations import Alternative
    from podwire.emulator.base.eras import Era
    from podwire.emulator.host.control.node_state import Launcher
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.aio.stack_servers import Via
    from podwire.emulator.net.topology import Machine, Topology

# A node with this file on its disk boots without a pod subnet if none is free.  Any other node
# that has never had a subnet fails to start.
OVERCOMMIT_FILE: Final = "var/lib/podwire/overcommit"


@value_class
class Relay:
    """A server on the host that emulated programs can connect to.

    ``ip:port`` is its emulated address, ``host:host_port`` its real one, ``name`` that of its
    component. ``socket`` is the path of a unix socket where it serves the same without TLS, if
    there is one.  With ``via``, connections go to that proxy instead of the real address.
    """

    ip: int
    port: int
    host: str
    host_port: int
    name: str = ""
    socket: str = ""
    via: Via | None = None
    ip6: int = 0

    @property
    def ips(self) -> tuple[int, ...]:
        """Its emulated addresses, IPv4 first."""
        return (self.ip, self.ip6) if self.ip6 else (self.ip,)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """One node.  Emulated addresses are integers, and real ones are strings.

    ``name`` is the host name, and the name of its machine in ``topology``, which describes the
    cluster when the node starts.  ``nodes`` has the real sockets of all Kubernetes nodes, including
    this one, and ``machines`` those of the machines without a kubelet.
    """

    name: str
    topology: Topology
    # The node's real address, and whether other nodes have the same one, with other ports.
    host: str
    shared_host: bool
    vxlan_port: int
    carrier_port: int
    kubelet_port: int
    etcd_endpoints: tuple[str, ...]
    kubeconfig: KubeConfig
    kubelet_cert: Path
    kubelet_key: Path
    kubelet_token: str
    # The host directory that is the node's ``/``; it survives reboots.
    root: Path
    control_socket: Path
    pod_network: Network
    nodes: tuple[UnderlayEntry, ...]
    # The address of the cluster's DNS server, None without one.
    cluster_dns: int | None
    relays: tuple[Relay, ...]
    etcd_access: EtcdAccess = NO_ACCESS
    # The path of the CA of the real API server's client certificate; empty for the built-in one.
    kubelet_client_ca: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    taints: tuple[dict[str, str], ...] = ()
    is_schedulable: bool = True
    # The name of the Node object, if it is not the host name.
    node_name: str = ""
    machines: tuple[UnderlayEntry, ...] = ()
    # False: the node runs only the pod network's daemons, and the caller creates its pods.
    runs_kubernetes: bool = True
    # The address and prefix length of docker0; None without that device.
    docker_bridge: tuple[int, int] | None = None
    # ``controlTraffic: emulated``: the node never uses the shortcut (``net/aio/shortcut.py``).
    emulates_control: bool = False
    era: Era = MODERN
    cluster_domain: str = "cluster.local"
    max_pods: int = 110
    # Pods have addresses of the node network, or are routed in it.
    shares_network: bool = False
    # What kube-proxy programs.
    proxy_mode: Mode = "iptables"
    # The network daemons run only while their pods do.
    system_pods: bool = False
    # Names outside the cluster are resolved by the host, or by a server that the host can reach.
    external_dns: bool | tuple[str, int] = False
    # Without one, the node gets faults only through its control socket.
    fault_store: FaultStore | None = None
    # False for a separately started node, whose peers may be real VXLAN endpoints.
    has_local_peers: bool = True
    # In a cluster on many machines: the beginning of the real addresses of all its nodes, also of
    # later ones, and the directory in which the node lists its host ports for the gateway.
    cluster_range: str = ""
    port_lists: Path | None = None
    # It is a process of a supervisor: neither started separately, nor in virtual time.
    is_supervised: bool = False
    # It starts when others run, and not all of them are in the cluster file.
    joins_later: bool = False
    # After nodes were added or removed: what ``nodes`` was when the cluster started.
    first_nodes: tuple[UnderlayEntry, ...] = ()
    # In a cluster on many machines: the names of the first nodes that joined, as one machine.
    founders: frozenset[str] = frozenset()
    # How often the kubelet sends a heartbeat.
    heartbeat_s: float = 10.0
    # Ports of the host that are forwarded to the node.
    published: tuple[PublishedPort, ...] = ()
    # Files of its user's home, and images, that are there when it first boots.
    files: dict[str, str] = field(default_factory=dict)
    images: tuple[str, ...] = ()
    # The directory of the real images that pods may run; None if they may run none.
    image_store: Path | None = None
    # Images that the store lacks are pulled from registries.
    pulls_images: bool = False
    # Containers whose image is unavailable run a stand-in.
    has_stand_ins: bool = False
    # The records of the images that were loaded into a kind node; None for other nodes.
    image_names: Path | None = None
    # Directories of the host below which real containers may mount a hostPath.
    host_paths: tuple[str, ...] = ()
    # It joins when cluster DNS is on other nodes.
    joins_last: bool = False
    # The kubeconfigs of the programs that do not use the kubelet's; see ``kubeconfig_of``.
    others: Mapping[str, KubeConfig] = field(default_factory=dict)
    # The kubeconfig of the cluster's user, which the machine's own is made from.
    admin_kubeconfig: Path | None = None
    # The cluster file's ``loadBalancerMode`` and ``loadBalancerPool``.
    balancer_mode: str = "l2"
    balancer_pool: Prefix | None = None
    balancer_pool6: Prefix | None = None
    # The IP versions of pods and Services, primary first; the machine always has IPv4.
    families: tuple[int, ...] = (4,)
    # What a separately started node prints: "protocol", and the values of ``--show``.
    shows: frozenset[str] = frozenset()
    # Set only for a separately started node, for which the host addresses of the others in
    # ``nodes`` and ``machines`` mean nothing.  Each call reads the cluster's directory, and returns
    # the other nodes that have ever started, at their last host addresses, the latest start last.
    # They may be stopped.  A node whose host address another has taken since is left out.
    find_nodes: Callable[[], tuple[UnderlayEntry, ...]] | None = None
    # The same for the machines without a kubelet.
    find_machines: Callable[[], tuple[UnderlayEntry, ...]] | None = None
    # Whether the Node's status has ``kubelet_port`` instead of the standard port.
    reports_host_port: bool = False
    # If False, nothing of the pod network exists until the user's pod for it runs.
    installs_network: bool = True
    # The other networks with which the node restarts if the user installs them.
    alternatives: tuple[Alternative, ...] = ()
    launcher: Launcher = "up"

    @property
    def machine(self) -> Machine:
        """This node in the topology."""
        return self.topology.by_name[self.name]

    @property
    def ip(self) -> int:
        """The IPv4 address by which other machines, and Kubernetes with IPv4, know the machine."""
        return self.machine.loopback or self.machine.ip

    @property
    def network(self) -> Prefix:
        """The subnet of the first NIC."""
        return self.machine.nic.addresses[0].subnet

    @property
    def gateway(self) -> int:
        """The boundary stack's address; in a routed cluster, the one on the management network."""
        if self.topology.is_routed:
            return next(each.ip for each in self.topology.machines if each.kind == "gateway")
        return self.machine.gateways[0]

    @property
    def ip6(self) -> int:
        """The machine's IPv6 address; 0 without IPv6."""
        return self.machine.ip6

    @property
    def ips(self) -> tuple[int, ...]:
        """The addresses of the Node object, primary first."""
        return tuple(self.ip if version == 4 else self.ip6 for version in self.families)

    @property
    def network6(self) -> Prefix | None:
        """The IPv6 subnet of the first NIC."""
        return next((each.subnet for each in self.machine.nic.addresses if each.ip > IP_MAX), None)

    @property
    def gateway6(self) -> int:
        """The boundary stack's IPv6 address; 0 without IPv6."""
        if self.topology.is_routed:
            return next(each.ip6 for each in self.topology.machines if each.kind == "gateway")
        return self.machine.gateway6

    @property
    def site(self) -> Prefix:
        """The range that contains the addresses of all machines on the gateway's segment."""
        return self._site_prefixes()[0]

    @property
    def site6(self) -> Prefix | None:
        """The same for IPv6."""
        return next((each for each in self._site_prefixes() if each.version == 6), None)

    def _site_prefixes(self) -> tuple[Prefix, ...]:
        name = MANAGEMENT if self.topology.is_routed else self.machine.nic.segment
        return next(each.prefixes for each in self.topology.segments if each.name == name)

    @property
    def name_server(self) -> str:
        """The gateway; cluster DNS forwards to it from a pod, which may have only IPv6."""
        return format_ip(self.gateway if 4 in self.families else self.gateway6)

    @property
    def has_kubelet(self) -> bool:
        """Whether it is a Kubernetes node."""
        return self.machine.kind == "node"

    def is_node(self, host: str) -> bool:
        """Whether a real address is that of a known node, and of nothing else."""
        if self.shared_host:
            return False
        nodes = self.nodes if self.find_nodes is None else self.find_nodes()
        machines = self.machines if self.find_machines is None else self.find_machines()
        return host == self.host or any(entry.underlay == host for entry in (*nodes, *machines))

    def runs_same_release(self, host: str) -> bool:
        """Whether the peer at a real address is known to accept unsegmented GSO packets."""
        if self.cluster_range:
            return host.startswith(self.cluster_range)
        return self.is_node(host)

    def kubeconfig_of(self, program: str) -> KubeConfig:
        """The access to the API server of ``kube-proxy``, ``kubeadm`` or the pod ``network``."""
        return self.others.get(program, self.kubeconfig)

    @property
    def is_laptop(self) -> bool:
        """Whether it is the machine of the cluster's user, which is started last."""
        return self.joins_later and not self.has_kubelet

    @property
    def kubernetes_name(self) -> str:
        """The name of the Node object."""
        return self.node_name or self.name

    @property
    def shared_relays(self) -> tuple[Relay, ...]:
        """The servers that run on another machine of the cluster, at its address."""
        servers = self.topology.by_name
        return tuple(
            relay for relay in self.relays if servers[relay.name].runs_on not in ("", self.name)
        )

    @property
    def emulated_relays(self) -> tuple[Relay, ...]:
        """The servers whose traffic is subject to the node's routes and rules."""
        if self.topology.is_routed and not self.has_routed_control:
            return tuple(each for each in self.relays if each not in self.shared_relays)
        return self.relays

    @property
    def has_routed_control(self) -> bool:
        """Whether the daemons' connections to a server on another node cross the routers."""
        if not self.topology.is_routed:
            return False
        # Until the user configures the routers without BGP, nodes could not start through them.
        routers = self.topology.of_kind("router")
        return self.emulates_control or (bool(routers) and all(e.speaks_bgp for e in routers))
