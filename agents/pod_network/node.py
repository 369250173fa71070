"""The base class of a pod network's daemons on a node, and what the node provides to them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.agents.kubelet.config import ROUTE_CREATED

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Coroutine, Iterable, Mapping, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.agents.kubelet.sandbox import PodNetwork
    from podwire.agents.node_base.links import Links
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.node_base.unit import Unit
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.agents.pod_network.protocol import ProtocolReport
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.linux.host_namespaces import HostNamespaces
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.aio.shortcut import Shortcut
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Drop
    from podwire.emulator.userland.shell.context import Command
    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.etcd.client import EtcdClient

# Returns the environment of the daemon or controller with this name.  The node or control plane is
# ready when all of them have called ready() of their environment.
DaemonEnv = Callable[[str], "RoleEnv"]
Daemon = Callable[["RoleEnv"], "Coroutine[Any, Any, None]"]

# The time limit of ``NodeNetwork.leave``; ``podwire down`` waits for it.
LEAVE_S: Final = 1.0


class Misconfiguration(NamedTuple):
    """A setting that keeps this node's pods from reaching those of ``peers``, or of all nodes.

    ``kind`` is a stable identifier; ``cause`` and ``remedy`` are one sentence each.  Unless
    ``is_local``, the setting is the cluster's, and nodes that report one cause share a finding.
    With ``needs_failed_session``, it counts only while a session of this node is down.
    ``command`` is the argument list of a command that follows the remedy; Podwire quotes it, and
    adds ``--name`` to a ``podwire`` command.  ``restart`` is a second one that applies the first.
    A remedy that edits several objects has ``further_commands`` between these two.
    With ``unless_routed_to``, an address of this node, it counts only for the nodes whose routes
    lead to this node, but not for that address.
    """

    kind: str
    cause: str
    remedy: str
    peers: Sequence[str] = ()
    is_local: bool = True
    needs_failed_session: bool = False
    command: Sequence[str] = ()
    restart: Sequence[str] = ()
    further_commands: Sequence[Sequence[str]] = ()
    unless_routed_to: str = ""


def is_certain(found: Iterable[Misconfiguration]) -> bool:
    """Return whether one of these settings fails whatever routes the other nodes have."""
    return any(not each.unless_routed_to for each in found)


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
    # Lets sessions between nodes use the host's sockets while that is not observable.
    shortcut: Shortcut | None = None
    # ``passes(proto, src, dst, port, is_incoming)``: whether the node's links, routes and rules
    # would let a datagram through that a daemon exchanges on the host's sockets.
    passes: Callable[[int, int, int, int, bool], bool] = lambda *packet: True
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
    # For a network that ``runs_real_daemon``: the states of the node's daemons, and the place in
    # which programs of the host run.
    units: Mapping[str, Unit] = field(default_factory=dict)
    host_namespaces: Callable[[], HostNamespaces] | None = None
    # Reports the ranges from which pods get addresses, if users can change them.
    pod_ranges_changed: Callable[[Sequence[Prefix]], None] = lambda ranges: None
    # Like ``renew_pods``, but shortens the pods' grace periods to a number of seconds.
    renew_pods_within: Callable[[Iterable[str], float], None] = lambda sandbox_ids, grace_s: None
    # Returns the ``spec.podCIDRs`` of this node's Node, as its kubelet last read them.
    pod_cidrs: Callable[[], Sequence[Prefix]] = lambda: ()


class UserspaceSwitch(Protocol):
    """Forwards imagined frames between a tap ``device`` and a UDP socket at ``ip`` and ``port``."""

    device: str
    ip: int
    port: int

    def capture(self, frame: bytes) -> Drop | None:
        """Take a frame from the device; a Drop explains why it is discarded."""

    def receive_datagram(self, data: bytes, address: tuple[str, int]) -> None:
        """Take a datagram from another node."""

    def take_frames(self) -> list[bytes]:
        """Return the frames for the device."""

    def take_datagrams(self) -> list[tuple[bytes, tuple[str, int]]]:
        """Return the datagrams for other nodes, with their addresses."""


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
    # The ``Network.units`` that the settings of ``configure_container`` leave stopped.
    unused_units: Sequence[str] = ()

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

        Returns the settings that have no effect, each with what happens instead, which become notes
        of diagnosis.  UsageError makes the container fail.
        """
        return ()

    def check_pod(
        self, argv: Sequence[str], env: Mapping[str, str], data: Mapping[str, str]
    ) -> Sequence[Misconfiguration]:
        """Return the ``misconfigurations`` that the pod would have with these settings.

        This must change nothing, and raise UsageError if the container would fail.  Diagnosis uses
        it to find the responsible edit of the DaemonSet or the ConfigMap.
        """
        return ()

    def overruled_settings(self, argv: Sequence[str], env: Mapping[str, str]) -> Sequence[Reason]:
        """Describe the container's settings that the cluster's state now keeps from applying.

        Each becomes a note of diagnosis.
        """
        return ()

    def pod_commands(self, unit: Callable[[str], Unit]) -> Mapping[str, Command]:
        """Return the commands in ``Network.system_pod``; ``unit`` finds a daemon's state."""
        return self.commands

    def pod_server(
        self, ctx: ContainerContext, unit: Callable[[str], Unit]
    ) -> AbstractAsyncContextManager[None]:
        """Return a context that serves the first container's probes; UsageError makes it fail."""
        return contextlib.nullcontext()

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Called when other nodes are added, change their addresses (``up``) or are removed."""

    def reaches(self, node: str) -> bool | None:
        """Return whether this node has a path to another node's pods.

        With the default, None, the result is derived from the kernel's routes.
        """
        return None

    def imagined_switch(self) -> UserspaceSwitch | None:
        """Return a disposable copy of the daemon's data path, if it forwards frames itself."""
        return None

    def pod_subnets(self) -> Sequence[str] | None:
        """Return the subnets from which this node's pods get addresses, as display strings.

        With the default, None, the result is derived from the node's blackhole routes.
        """
        return None

    def claimed_subnets(self) -> Sequence[str]:
        """Return subnets that ``Node.subnets`` lists even while they have no blackhole route."""
        return ()

    def annotations(self) -> Mapping[str, str]:
        """Return the network's annotations of this Node; an empty value removes one.

        The kubelet calls this every 10 seconds, and after ``Machine.annotations_changed``.
        """
        return {}

    def detours(self) -> Mapping[str, str]:
        """Map each node that is not directly reachable to the first relay on the path to it.

        ``podwire diagnose`` and the map follow the relays' own detours to get the whole path.
        """
        return {}

    def detour_reasons(self) -> Mapping[str, str]:
        """Map nodes of ``detours`` to why their path was chosen, such as "the fastest path".

        The map shows the reason next to the relays.
        """
        return {}

    def link_problems(self) -> Mapping[str, str]:
        """Map each node whose direct link does not work to the problem, for ``podwire diagnose``.

        A problem is "down", "lossy", "flapping", "no-tunnel" (probes pass, but tunnel packets do
        not), "no-large-packets" (only small ones do) or "no-forwarding" (that node does not relay).
        It is enough if one end reports a link.
        """
        return {}

    def watch_protocol(self, report: ProtocolReport) -> None:
        """Give ``report`` the daemon's beliefs and messages, for ``Network.protocol_view``."""

    def wants(self) -> Sequence[Wants]:
        """Return what each daemon wants in the kernel, and its sessions, for ``podwire diagnose``.

        This must change nothing.  A daemon that has stopped declares what it last knew.  The
        default declares the bridge and the ports of ``bridged_pods``.
        """
        declare = getattr(self.plugin, "wants", None)
        return [declare()] if declare else ()

    def status(self) -> dict[str, Any]:
        """Return the state of the network on this node, for ``podwire status -o json``."""
        return {}

    def misconfigurations(self) -> Sequence[Misconfiguration]:
        """Return the settings that cannot work, for ``podwire diagnose`` and ``podwire trace``."""
        return ()

    def reasons(self, question: Question) -> Iterable[Reason]:
        """Return the daemons' decisions that keep the traffic of a failed connection from working.

        This must change nothing.  It is called only after a failure.
        """
        return ()

    def faults(self) -> Sequence[str]:
        """Return the current problems, one line each, for ``podwire status``."""
        return ()
