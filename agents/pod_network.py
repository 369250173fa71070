"""Base classes for pod networks: subclass them, and register the network in ``networks.py``.

A network consists of up to three classes:

- ``Network``: its settings in the cluster file, and its cluster-wide behavior.  Its module is
  imported when the cluster file is read; the other two only in the processes that run them.
- ``NodeNetwork``: its daemons on every node, and the plugin that connects pods.
- ``ControlPlaneNetwork``: its custom resources and controllers; many networks have none.

Most methods and attributes are optional.  ``examples/own-network`` is a small, complete network.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from dataclasses import field as dataclass_field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, ClassVar, Final, NamedTuple, Protocol, Self

from podwire.agents.kubelet.config import ROUTE_CREATED
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.wire import vxlan

if TYPE_CHECKING:
    import argparse
    import asyncio
    import random
    from collections.abc import Collection, Coroutine, Iterable, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager
    from pathlib import Path

    from podwire.agents.apiserver.config import Admission, StorageRoot
    from podwire.agents.kubelet.core.sandbox import PodNetwork
    from podwire.agents.networkpolicy.core.flows import Flow, Ruling
    from podwire.agents.node.config import NodeConfig
    from podwire.agents.node.links import Links
    from podwire.agents.node.system_pods.manifests import SystemPod
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.agents.node.units.unit import Unit
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.cluster.spec.fabric.layout import Rack
    from podwire.emulator.cluster.spec.fields import Fields
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.announcements import NetworkRoutes
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.shell.context import Command
    from podwire.etcd.client import EtcdClient
    from podwire.etcd.core.access import EtcdAccess

# Returns the environment of the daemon or controller with this name.  The node or control plane is
# ready when all of them have called ready() of their environment.
DaemonEnv = Callable[[str], "RoleEnv"]
Daemon = Callable[["RoleEnv"], "Coroutine[Any, Any, None]"]

# The time limit of ``NodeNetwork.leave``; ``podwire down`` waits for it.
LEAVE_S: Final = 1.0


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
    """

    purpose: str
    protocol: str
    port: int
    carries_pods: bool = False


class Misconfiguration(NamedTuple):
    """A setting that keeps this node's pods from reaching those of ``peers``, or of all nodes.

    ``kind`` is a stable identifier; ``cause`` and ``remedy`` are one sentence each.  Unless
    ``is_local``, the setting is the cluster's, and nodes that report one cause share a finding.
    With ``needs_failed_session``, it counts only while a session of this node is down.
    """

    kind: str
    cause: str
    remedy: str
    peers: Sequence[str] = ()
    is_local: bool = True
    needs_failed_session: bool = False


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
    # The daemons that faults and ``systemctl`` can stop; only built-in networks have them so far.
    units: ClassVar[tuple[str, ...]] = ()
    # The number of routers between a node and a remote pod; 0 if they share an Ethernet segment.
    routers: ClassVar[int] = 1
    # The service account in kube-system that the node daemons use in clusters with RBAC.
    # ``ControlPlaneNetwork.rules`` defines its permissions.
    account: ClassVar[str] = "pod-network"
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

    def check_capacity(self, nodes: int) -> None:
        """Raise UsageError if the network cannot fit this many nodes; see ``require_subnets``."""

    def check_nodes(self, names: Collection[str]) -> None:
        """Raise UsageError if a setting names a node that the cluster file does not have."""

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

    def traffic(self) -> Sequence[Traffic]:
        """Return what firewalls must let pass between nodes, for ``podwire diagnose``.

        The packets of the kernel's VXLAN and IP-in-IP devices need not be listed.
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

    def system_pod(self) -> SystemPod | None:
        """Describe the DaemonSet that runs ``units`` with ``systemPods: true``; None for none."""
        return None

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
    changing ``field``, which sets their length.
    """
    available = (1 << (length - pod_cidr.length)) - unused
    if nodes > available:
        raise UsageError(
            f"network.podCIDR: {pod_cidr} has {available} {what} of /{length}, too few for "
            f"{nodes} nodes; use a shorter podCIDR or a longer {field}"
        )


# -- a node ----------------------------------------------------------------------------------------


async def _unsupervised(
    name: str, env: RoleEnv, daemon: Daemon, before_kill: Callable[[], None] | None
) -> None:
    await daemon(env)


@dataclass(frozen=True, slots=True)
class Machine:
    """A node, as its ``NodeNetwork`` sees it.

    ``config.nodes`` are all nodes of the cluster file.  ``nic`` is the name of the node's network
    interface.  ``sockets`` provides asyncio's network functions over the emulated network, with the
    node's routes and firewall.  ``etcd`` connects on its first request.  A network that
    ``discovers_nodes`` calls ``nodes_changed(found, gone)`` with the real addresses of other nodes.
    ``renew_pods`` makes the kubelet recreate sandboxes whose addresses are no longer valid; it
    takes the sandbox IDs that the plugin received.
    """

    config: NodeConfig
    env: RoleEnv
    kernel: Kernel
    nic: str
    sockets: StackNetwork
    etcd: EtcdClient
    # First and last UDP source port for VXLAN packets; other programs on the host do not use them.
    vxlan_source_ports: tuple[int, int]
    nodes_changed: Callable[[list[UnderlayEntry], list[UnderlayEntry]], None]
    # Connects clients of the API server and of etcd: ``RestClient(…, network=machine.servers)``.
    # Their packets cross the node's network, so link faults and firewalls apply to them.
    servers: ServerNetwork | None = None
    # The node's link faults (``podwire cut``); needed only for host sockets.
    links: Links | None = None
    renew_pods: Callable[[Iterable[str]], None] = lambda sandbox_ids: None
    # Maps the emulated address of a machine that has sent packets to its real address.
    real_address: Callable[[str], str | None] = lambda ip: None
    # For a network that ``can_gather``: read and apply the state of other nodes inside this
    # ``async with`` block.  It waits until they have started; ``podwire up`` waits until it exits.
    reading_nodes: Callable[[], AbstractAsyncContextManager[object]] = contextlib.nullcontext
    # ``supervise(name, env, daemon, before_kill)`` runs one of ``Network.units`` until
    # cancelled.  A crash or restart calls ``before_kill`` and cancels the daemon; to hang or be
    # slow, the daemon waits at ``env.gate``.
    supervise: Callable[
        [str, RoleEnv, Daemon, Callable[[], None] | None], Coroutine[Any, Any, None]
    ] = _unsupervised
    # ``unit_env(name, env)`` adds the gate and journal of a unit, for objects that outlive a run.
    unit_env: Callable[[str, RoleEnv], RoleEnv] = lambda name, env: env
    # Makes the kubelet report ``NodeNetwork.annotations`` now.
    annotations_changed: Callable[[], None] = lambda: None


class NodeNetwork:
    """The daemons of a pod network on one node, and its plugin."""

    # Connects pods to the network; required.  ``bridged_pods`` returns a plugin.
    plugin: PodNetwork
    # The node is ready when each of these has called ``daemon_env(name).ready()``.
    daemons: Sequence[str] = ()
    # Reason and message of the Node's condition NetworkUnavailable=False, when pods can start.
    network_up: tuple[str, str] = ROUTE_CREATED
    # Additional commands on this node, by name: ``podwire exec NODE -- NAME``.
    commands: Mapping[str, Command] = MappingProxyType({})
    # ("tcp" or "udp", port) of the network's servers that programs on the host can reach at the
    # node's real address, like NodePorts.
    host_ports: Sequence[tuple[str, int]] = ()
    # For a network that ``can_gather`` and whose nodes then connect to each other: ``podwire up``
    # waits until it is set.
    connected: asyncio.Event | None = None
    # True if the network's own BGP sessions announce LoadBalancer addresses to the routers.
    # Otherwise MetalLB's speaker does.
    peers_with_routers: bool = False

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run the daemons until cancelled."""
        raise NotImplementedError

    async def leave(self) -> None:
        """Notify other nodes that this node is shutting down gracefully.

        ``run`` continues during this call, for at most one second.
        """

    async def give_back(self) -> None:
        """Hand over what other nodes cannot reclaim, when this node is removed from the cluster.

        ``run`` continues during this call, for at most one second.
        """

    def configure_container(self, argv: Sequence[str], env: Mapping[str, str]) -> None:
        """Apply the first container's command line and environment, before ``configure_pod``.

        UsageError makes the container fail.
        """

    def configure_pod(self, data: Mapping[str, str]) -> Sequence[str]:
        """Apply the ConfigMap of ``Network.system_pod`` before the daemons start.

        Returns the edited settings that have no effect; UsageError makes the container fail.
        """
        return ()

    def pod_commands(self, unit: Callable[[str], Unit]) -> Mapping[str, Command]:
        """Return the commands in ``Network.system_pod``; ``unit`` finds a daemon's state."""
        return self.commands

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Called when other nodes are added, change their addresses (``up``) or are removed."""

    def reaches(self, node: str) -> bool | None:
        """Return whether this node has a path to another node's pods.

        With the default, None, the result is derived from the kernel's routes.
        """
        return None

    def pod_subnets(self) -> Sequence[str] | None:
        """Return the subnets from which this node's pods get addresses, as display strings.

        With the default, None, the result is derived from the node's blackhole routes.
        """
        return None

    def annotations(self) -> Mapping[str, str]:
        """Return the network's annotations of this Node; an empty value removes one.

        The kubelet calls this every 10 seconds, and after ``Machine.annotations_changed``.
        """
        return {}

    def detours(self) -> Mapping[str, str]:
        """Map each node that is not directly reachable to the node that forwards its packets."""
        return {}

    def wants(self) -> Sequence[Wants]:
        """Return what each daemon wants in the kernel, and its sessions, for ``podwire diagnose``.

        This must change nothing.  A daemon that has stopped declares what it last knew.
        """
        return ()

    def status(self) -> dict[str, Any]:
        """Return the state of the network on this node, for ``podwire status -o json``."""
        return {}

    def misconfigurations(self) -> Sequence[Misconfiguration]:
        """Return the settings that cannot work, for ``podwire diagnose`` and ``podwire trace``."""
        return ()

    def faults(self) -> Sequence[str]:
        """Return the current problems, one line each, for ``podwire status``."""
        return ()


# -- the control plane -----------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """The control plane, as a ``ControlPlaneNetwork`` sees it.

    ``serving`` is set when the API server is ready; ``kubeconfig`` has a controller's permissions.
    """

    env: RoleEnv
    kubeconfig: KubeConfig
    etcd_endpoints: tuple[str, ...]
    etcd_access: EtcdAccess
    serving: asyncio.Event


class ControlPlaneNetwork:
    """The custom resources and controllers of a pod network.

    ``definitions`` are its CustomResourceDefinitions; for ``storage_roots`` and ``admissions`` of
    their API groups see ``ApiServerConfig``.
    """

    definitions: tuple[Mapping[str, Any], ...] = ()
    storage_roots: Mapping[str, StorageRoot] = MappingProxyType({})
    admissions: Mapping[str, Admission] = MappingProxyType({})
    # The permissions of ``Network.account``, as in a ClusterRole's ``rules``.
    rules: Sequence[Mapping[str, Any]] = ()
    # The control plane is ready when each of these has called ``daemon_env(name).ready()``.
    controllers: Sequence[str] = ()
    # If False, each NetworkPolicy draws a warning that it has no effect.
    enforces_policies: bool = False
    # For a network with ``NodeNetwork.peers_with_routers``: which addresses it announces.
    service_routes: NetworkRoutes | None = None

    def annotation_problem(self, kind: str, key: str, value: str) -> str:
        """Return why an annotation has no effect, for a warning; "" if the network implements it.

        Only the annotations of well-known network plugins are passed, such as those for bandwidth.
        """
        return "it is not emulated on this pod network"

    async def run(self, plane: ControlPlane, daemon_env: DaemonEnv) -> None:
        """Run until cancelled, or until there is nothing more to do."""

    async def node_silent(self, plane: ControlPlane, name: str, ip: str) -> None:
        """Log the timers that only the control plane sees of a node that misses its heartbeats."""


# -- the command line ------------------------------------------------------------------------------


class Cluster(Protocol):
    """A running cluster, as a ``Verb`` sees it."""

    @property
    def name(self) -> str: ...

    async def status(self) -> dict[str, Any]:
        """Return the output of ``podwire status -o json``; raises UsageError if it is down."""


class Verb(Protocol):
    """A subcommand of ``podwire``, as a module or an object; Podwire adds the ``--name`` option."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...

    async def run(self, args: argparse.Namespace, cluster: Cluster) -> int:
        """Run the subcommand and return its exit code."""


class Demo(Protocol):
    """Functions for the steps of ``podwire demo``.

    ``podwire``, ``on_node`` and ``kubectl`` run a command and return its output, which they can
    print as well.  With ``check`` a failed command aborts the demo.
    """

    @property
    def name(self) -> str:
        """The cluster's name."""

    @property
    def scratch(self) -> Path:
        """A directory for temporary files."""

    def step(self, text: str) -> None:
        """Begin a step with this heading."""

    def require(self, condition: bool, error: str) -> None:
        """Abort the demo with the message ``error`` if the condition is false."""

    def podwire(self, *argv: str, check: bool = True, print_output: bool = False) -> str: ...

    def on_node(
        self,
        node: Mapping[str, Any],
        *argv: str,
        check: bool = True,
        print_output: bool = False,
        print_command: bool = True,
    ) -> str: ...

    def kubectl(
        self, *argv: str, print_output: bool = False, print_command: bool = False
    ) -> str: ...
