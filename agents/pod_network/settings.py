"""The base class of a pod network's settings and cluster-wide behavior."""

from __future__ import annotations

from dataclasses import dataclass, replace
from dataclasses import field as dataclass_field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, Self

from podwire.agents.pod_network.control_plane import ControlPlaneNetwork
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.wire import vxlan
from podwire.emulator.spec.node_ranges import NodeRange

if TYPE_CHECKING:
    import random
    from collections.abc import Collection, Mapping, Sequence
    from pathlib import Path

    from podwire.agents.networkpolicy.core.flows import Flow, PolicyProblem, Ruling
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network.command_line import Demo
    from podwire.agents.pod_network.manifests import ManifestKind
    from podwire.agents.pod_network.node import Machine, NodeNetwork
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.graphs.graph import Graph
    from podwire.emulator.net.wire.messages import MessageParser
    from podwire.emulator.spec.fields import Fields
    from podwire.emulator.spec.rack import Rack
    from podwire.etcd.client import EtcdClient


class Ports(NamedTuple):
    """The host ports of a node that depend on the network.

    ``vxlan`` is the UDP port of VXLAN packets, which programs such as Wireshark can decode.
    ``bgp`` is the port at which routers on this host reach the node's BGP speaker; 0 for none.
    ``udp`` are further ports at which nodes receive each other's datagrams on host sockets; a
    cluster on many machines carries them, too.
    """

    vxlan: int = vxlan.PORT_LINUX
    bgp: int = 0
    udp: tuple[int, ...] = ()


class Traffic(NamedTuple):
    """Packets that all nodes exchange: ``Traffic("BGP", "tcp", 179)``; the protocol may be "udp".

    ``carries_pods`` is True if they contain the packets of pods, and False if they spread routes.
    ``session`` is the protocol of the sessions that need them, unless that is ``purpose`` itself.
    """

    purpose: str
    protocol: str
    port: int
    carries_pods: bool = False
    session: str = ""


class UpstreamManifest(NamedTuple):
    """The file with which users install a network, and the pod range that it assumes."""

    url: str
    pod_cidr: str
    # Other manifests in its directory: their names, and the key and value that their ConfigMap has.
    variants: tuple[tuple[str, str, str], ...] = ()

    def sibling(self, name: str) -> str:
        """Return the URL of another file in its directory."""
        return f"{self.url.rpartition('/')[0]}/{name}"

    def variant_with(self, data: Mapping[str, str]) -> str:
        """Return the URL of the variant whose ConfigMap has this data, or ""."""
        names = (name for name, key, value in self.variants if data.get(key) == value)
        return next(map(self.sibling, names), "")


@dataclass(frozen=True)
class Network:
    """A pod network and its settings: ``network: {type: NAME, podCIDR: …, …}`` in the cluster file.

    A subclass adds fields for its own settings and reads them in ``read``.
    """

    name: ClassVar[str]
    default_pod_cidr: ClassVar[str] = "10.244.0.0/16"
    # The IP versions that the network supports; with 6, see ``with_ipv6``.
    families: ClassVar[tuple[int, ...]] = (4,)
    # True if the network's daemons discover the other nodes and report their real
    # addresses to ``Machine.nodes_changed``.  Otherwise nodes publish these addresses in etcd.
    discovers_nodes: ClassVar[bool] = False
    # True if a node can be ready without knowing any peers.  In a large cluster, each node then
    # discovers its peers once, after all of them have started (``Machine.reading_nodes``).
    can_gather: ClassVar[bool] = False
    # True if a network that ``can_gather`` also does so in virtual time, where all nodes otherwise
    # discover their peers immediately.
    gathers_in_virtual_time: ClassVar[bool] = False
    # True if a node that is added with ``overcommit`` can run without a pod subnet, until one is
    # free.
    can_overcommit: ClassVar[bool] = False
    # Why each node needs its own real address, for an error message; "" if nodes can share one
    # address and use different ports.
    own_address_reason: ClassVar[str] = ""
    # The prefix of the network's keys in etcd, for the hints of ``podwire up``.
    etcd_prefix: ClassVar[str] = "/registry"
    # ``podwire trace`` omits comments of iptables rules that match this regular expression.
    hidden_comments: ClassVar[str] = ""
    # For ``podwire trace``: regular expressions for the rules with which policies drop packets, by
    # direction ("ingress" or "egress").
    policy_drops: ClassVar[Mapping[str, str]] = MappingProxyType({})
    # ``podwire diagnose`` does not report drops by iptables rules that match this regular
    # expression, or ``policy_drops``.
    intended_drops: ClassVar[str] = ""
    # How packets travel between nodes, for ``podwire demo``: "flannel's VXLAN", "a static route".
    transport: ClassVar[str] = "the pod network"
    # For ``podwire demo --expiry``: the field that sets when a silent node's routes expire.
    expiry_field: ClassVar[str] = ""
    # For ``podwire compare``: the logged event with which a daemon declares another node failed.
    # flannel detects no failures, and BGP closes a session without a conclusion about the node.
    failure_event: ClassVar[str] = ""
    # The daemons that faults and ``systemctl`` can stop; a custom ``Network`` has none so far.
    units: ClassVar[tuple[str, ...]] = ()
    # True if a program of the host routes on each node, which rules out virtual time.
    runs_real_daemon: ClassVar[bool] = False
    # The one of ``units`` that enforces policies, which diagnosis names if it is down.
    policy_unit: ClassVar[str] = ""
    # The number of routers between a node and a remote pod; 0 if they share an Ethernet segment.
    routers: ClassVar[int] = 1
    # The name of the protocol in the map's view of it, and the YAML file with its explanations.
    # The first of ``units`` speaks it, so a custom ``Network`` has none so far.
    protocol_view: ClassVar[tuple[str, Path] | None] = None
    # Whether that daemon sends no messages to other nodes.  The map then follows it only on demand.
    is_passive: ClassVar[bool] = False
    # A YAML file with steps that replace those of ``podwire demo``; it needs a ``protocol_view``.
    scenario: ClassVar[Path | None] = None
    # The service account in kube-system that the node daemons use.
    # ``ControlPlaneNetwork.rules`` defines its permissions.
    account: ClassVar[str] = "pod-network"
    # What users apply with ``installNetwork: false``; only built-in networks have one so far.
    manifest: ClassVar[UpstreamManifest | None] = None
    # Why a stored cluster rejects another ``podCIDR``, or other ``stored_fields``.
    stored_state: ClassVar[str] = "the nodes keep the addresses that they have claimed"
    # What editors show for the fields that ``read`` reads (``podwire schema``), by name.  The name
    # of a field in a nested mapping is dotted: ``bfd.interval``.
    field_descriptions: ClassVar[Mapping[str, str]] = MappingProxyType({})

    pod_cidr: Prefix
    # Set by ``with_ipv6``: the IPv6 pod range, and the IP versions of the cluster's pods, primary
    # first.  Without 4, ``pod_cidr`` is the default, and pods get no address from it.
    pod_cidr6: Prefix | None = dataclass_field(default=None, kw_only=True)
    ip_families: tuple[int, ...] = dataclass_field(default=(4,), kw_only=True)

    @property
    def pod_cidrs(self) -> tuple[Prefix, ...]:
        """The ranges from which pods get addresses, primary first."""
        by_version = {each.version: each for each in (self.pod_cidr, self.pod_cidr6) if each}
        return tuple(by_version[version] for version in self.ip_families)

    @classmethod
    def read(cls, fields: Fields, pod_cidr: Prefix) -> Self:
        """Read and validate the other fields of ``network``; raises UsageError for invalid values.

        Fields that are not read here are rejected as unknown.
        """
        return cls(pod_cidr)

    def with_ipv6(self, pod_cidr6: Prefix, ip_families: tuple[int, ...]) -> Self:
        """Return the settings for a cluster with IPv6; raises UsageError if they cannot work.

        This is called after ``read``, and only if ``families`` contains 6.
        """
        return replace(self, pod_cidr6=pod_cidr6, ip_families=ip_families)

    def stored_fields(self) -> Mapping[str, object]:
        """Return the fields besides ``podCIDR`` that a restart cannot apply, with JSON values.

        They are those from which state is created once, in etcd or on the nodes' disks.
        """
        return {}

    def node_ranges(self) -> tuple[NodeRange, ...]:
        """Return the ranges of the Nodes' ``podCIDRs`` with ``installNetwork: false``.

        A subnet is a /24 or a /64, or a quarter of a smaller range.
        """
        usual = {4: 24, 6: 64}
        return tuple(
            NodeRange(cidr, min(max(usual[cidr.version], cidr.length + 2), cidr.width))
            for cidr in self.pod_cidrs
        )

    @classmethod
    def adapt_manifest(cls, pod_cidr: Prefix) -> list[list[str]]:
        """Return the commands that the applied ``manifest`` needs in a cluster with this range."""
        return []

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError if the network cannot fit this many nodes; see ``require_subnets``."""

    def check_nodes(self, names: Collection[str]) -> None:
        """Raise UsageError if a setting names a node that the cluster file does not have."""

    def check_graph(self, graph: Graph) -> None:
        """Raise UsageError if the nodes cannot start with only the links of ``topology``."""

    def reads_link_costs(self) -> bool:
        """Return whether routes follow the ``cost`` of links; if not, a cost causes a warning."""
        return False

    def in_racks(self, fields: Fields, racks: Sequence[Rack]) -> Self:
        """Return the settings for a cluster with racks; raises UsageError if they cannot work.

        ``fields`` are those that ``read`` has read.
        """
        for rack in racks:
            if rack.routers > 1:
                raise UsageError(
                    f"racks[{rack.number}].routers: two routers need a pod network that announces "
                    f"each node's address by BGP, which {self.name} does not; use one router"
                )
        return self

    def size_warning(self, nodes: int) -> str | None:
        """Return a warning for ``up`` to print if the network may not work at this size."""
        return None

    def mesh_bytes(self, nodes: int) -> int:
        """Estimate the memory for connections between all nodes, for the warning of ``up``."""
        return 0

    @property
    def ports(self) -> Ports:
        """The host ports of each node."""
        return Ports()

    def with_bgp_port(self, port: int) -> Self:
        """Return the network with another ``ports.bgp``; unchanged if the user has named that port.

        It is called if another program has the port, and with 0 if all nodes share one address.
        """
        return self

    def traffic(self) -> Sequence[Traffic]:
        """Return what firewalls must let pass between nodes, for ``podwire diagnose``.

        The packets of the kernel's VXLAN and IP-in-IP devices need not be listed.
        """
        return ()

    @classmethod
    def message_parsers(cls) -> Sequence[MessageParser]:
        """Return the parsers of the network's messages, for ``tcpdump -v``, captures and the map.

        BGP and memberlist are decoded in every cluster.
        """
        return ()

    def bfd_settings(self) -> tuple[float, int] | None:
        """Return the interval in seconds and the multiplier of the routers' BFD; None for none."""
        return None

    def node_status(self, host: str, control_socket: Path) -> dict[str, Any]:
        """Return extra fields of a node for ``podwire status -o json``, even if it is not running.

        ``host`` is the node's real address.  The network can create more sockets next to
        ``control_socket``, with suffixes of up to 9 characters (``with_suffix``).
        """
        return {}

    def hints(self, node: Mapping[str, Any]) -> Sequence[str]:
        """Return commands for ``podwire up`` to suggest; ``node`` is a node's ``node_status``."""
        return ()

    def warm_up(self) -> None:
        """Import the modules that nodes need, and precompute data that all nodes share.

        This runs once, before nodes are forked, so that they share the memory.
        """

    def node(self, machine: Machine) -> NodeNetwork:
        """Create the part of the network that runs on one node."""
        raise NotImplementedError

    def control_plane(self) -> ControlPlaneNetwork:
        """Create the part of the network that runs in the control plane."""
        return ControlPlaneNetwork()

    @classmethod
    def custom_resources(cls) -> Sequence[Resource]:
        """Return the custom resources that ``podwire trace`` and ``podwire diagnose`` read."""
        return ()

    @classmethod
    def policy_rulings(
        cls, flow: Flow, objects: Mapping[str, Sequence[dict[str, Any]]]
    ) -> Sequence[Ruling]:
        """Return what the network's own kinds of policies decide about a flow.

        ``objects`` has the cluster's objects by kind, and ``custom_resources`` by ``KIND.GROUP``.
        """
        return ()

    @classmethod
    def policy_problems(
        cls, objects: Mapping[str, Sequence[dict[str, Any]]]
    ) -> Sequence[PolicyProblem]:
        """Return what ``podwire diagnose`` reports about the network's own kinds of policies."""
        return ()

    @classmethod
    def manifest_kinds(cls) -> Sequence[ManifestKind]:
        """Return the network's own kinds for ``podwire reach``; only built-in networks have any."""
        return ()

    def system_pod(self) -> SystemPod | None:
        """Describe the DaemonSet that runs ``units`` with ``systemPods: true``; None for none."""
        return None

    async def mark_supplied(self, etcd: EtcdClient, env: RoleEnv) -> None:
        """Mark the supplied objects of a stored cluster that has system pods but no record."""

    async def add_family(self, etcd: EtcdClient) -> None:
        """Add the second IP family to the stored state, before the nodes restart with it."""

    async def release_node(self, etcd: EtcdClient, ip: int) -> None:
        """Delete a node's keys from etcd after ``podwire nodes remove`` has stopped it.

        ``ip`` is the node's emulated address.  Unlike ``NodeNetwork.give_back``, this also runs for
        a node that has crashed.
        """

    async def remembers_node(self, etcd: EtcdClient, name: str) -> bool:
        """Return whether a controller has yet to delete the keys of a removed Kubernetes node.

        ``podwire nodes add`` waits for that, because a new node may have the same ``name``.
        """
        return False

    @classmethod
    def variants(cls, subnet_length: int) -> Mapping[str, Mapping[str, Any]]:
        """Return the variants for ``podwire compare``: each name with its ``network`` fields.

        Nodes should allocate from subnets of ``subnet_length``, if the network has such a setting.
        """
        return {cls.name: {}}

    async def prepare_comparison(
        self, etcd_endpoint: str, nodes: Sequence[str], clock: Clock, rng: random.Random
    ) -> None:
        """Create what must exist in the running cluster before ``podwire compare`` starts."""

    @classmethod
    def largest_compared(cls, variant: str) -> tuple[int, str] | None:
        """Return the most nodes that ``podwire compare`` simulates and why; None for no limit."""
        return None

    def repeats_s(self, nodes: int) -> float:
        """Return the longest interval between a node's periodic advertisements or keepalives.

        ``podwire compare`` measures the traffic of idle nodes for this many seconds.
        """
        return 30.0

    async def withdraw_subnet(
        self, etcd_endpoint: str, address: str, clock: Clock, rng: random.Random
    ) -> bool:
        """Withdraw the empty subnet that contains ``address``, for ``podwire compare``.

        Returns False if only the node itself can release the subnet.
        """
        return False

    @classmethod
    def demonstrate(cls, demo: Demo, cluster: Mapping[str, Any], pods: Sequence[Any]) -> None:
        """Run the steps of ``podwire demo`` that are specific to this network.

        ``cluster`` is the output of ``podwire status -o json``; ``pods`` are three Pods of one
        Deployment, on three nodes.
        """
        demo.step("The routes that packets use")
        demo.on_node(cluster["nodes"][0], "ip", "route", print_output=True)


def require_subnets(
    pod_cidr: Prefix, length: int, nodes: int, *, unused: int = 0, what: str, field: str
) -> None:
    """Raise UsageError if ``pod_cidr`` has less than one subnet of /``length`` for each node.

    ``unused`` subnets are never assigned.  The message calls the subnets ``what``, and suggests
    changing ``field``, which sets their length, unless it is empty.
    """
    available = (1 << (length - pod_cidr.length)) - unused
    if nodes > available:
        raise UsageError(
            f"network.podCIDR: {pod_cidr} has {available} {what} of /{length}, too few for "
            f"{nodes} nodes; use a shorter podCIDR{field and f' or a longer {field}'}"
        )


def same_number(subnet: Prefix, network: Prefix, other: Prefix, length: int) -> Prefix:
    """Return the /``length`` in ``other`` that has the number of ``subnet`` in ``network``."""
    number = (subnet.network - network.network) // subnet.size
    return Prefix(other.network + (number << other.width - length), length)
