"""The settings of a kubelet."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.files.read_file import read_file
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping
    from pathlib import Path

    from prometheus_client.core import Metric

    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
    from podwire.emulator.base.eras import KubeletBehavior, Tools
    from podwire.emulator.host.control.node_state import Listener
    from podwire.emulator.host.linux.host_namespaces import HostNamespaces
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.aio.stack_connector import Dialer
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.wire.messages import MessageParser
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.workloads.context import Program
    from podwire.emulator.userland.workloads.image import PulledImage

KUBELET_PORT: Final = 10250
# Reason and message of a node's condition NetworkUnavailable once Kubernetes' own route controller
# has made its routes.
ROUTE_CREATED: Final = ("RouteCreated", "RouteController created a route")


@value_class
class KubeletConfig:
    """One node's kubelet.

    ``node_ip`` is the emulated address, ``underlay_host`` the real one that other processes connect
    to, ``state_dir`` the node's root directory. ``tls_cert`` and ``tls_key`` are paths of PEM
    files; both empty serves plain HTTP (tests). ``network_up`` is the reason and message of the
    condition NetworkUnavailable once it is False. ``token`` is the bearer token that clients of the
    kubelet's API must send.  With dual stack, ``node_ip`` is of the primary family, and
    ``secondary_ip`` of the other one.
    """

    node_name: str
    node_ip: str
    underlay_host: str
    kubeconfig: KubeConfig
    state_dir: Path
    secondary_ip: str = ""
    listen_host: str = "127.0.0.1"
    listen_port: int = KUBELET_PORT
    # Whether the Node's status has that port instead of the standard one.
    reports_host_port: bool = False
    # The interconnect of a cluster on many machines may bind the same port at the wildcard address.
    shares_port: bool = False
    tls_cert: str = ""
    tls_key: str = ""
    # The path of the CA whose client certificates are accepted too, for the real API server.
    client_ca: str = ""
    token: str = field(default="", repr=False)
    behavior: KubeletBehavior = MODERN.kubelet
    # The command-line tools in containers.
    tools: Tools = MODERN.tools
    # Loads the parsers of the cluster's control protocols, for tcpdump.
    message_parsers: Callable[[], tuple[MessageParser, ...]] = tuple
    # The machine's hostname, if it is not the Node's name.
    host_name: str = ""
    cluster_dns: str = ""
    cluster_domain: str = "cluster.local"
    network_up: tuple[str, str] = ROUTE_CREATED
    # If False, the node may stay NotReady, so the kubelet's start does not wait for that to end.
    expects_network: bool = True
    labels: dict[str, str] = field(default_factory=dict)
    taints: tuple[dict[str, str], ...] = ()
    unschedulable: bool = False
    # How often it renews its node's lease (nodeLeaseDurationSeconds / 4).
    heartbeat_s: float = 10.0
    # Images that are on its disk from the start.
    images: tuple[str, ...] = ()
    cpus: int = 4
    memory_mib: int = 8192
    max_pods: int = 110
    # Returns when packets pass between this node and the API server; requests wait for it.
    until_reachable: Callable[[], Awaitable[None]] | None = None
    # Returns the network in which the API server's connections to pods start; called once, for the
    # first one.  Without it, they start in the node's kernel.
    api_server_network: Callable[[], Dialer] | None = None
    # Returns more annotations of the Node, polled every 10 seconds; empty ones are removed.
    annotations: Callable[[], Mapping[str, str]] = dict

    # Gets the ports of the node, as ("tcp" or "udp", port), that running pods have.
    on_host_ports: Callable[[Iterable[tuple[str, int]]], None] = lambda ports: None
    # Called when a pod has changed or lost its sandbox.
    on_pods_changed: Callable[[], None] = lambda: None
    # Returns the listening sockets of a network namespace, including those of real programs.
    listeners_of: Callable[[NetNs], list[Listener]] = lambda ns: []
    # Awaited when a pod has a new sandbox, before its containers start.
    before_containers: Callable[[], Awaitable[None]] | None = None
    # Who registers the Node if the kubelet may not: the real API server's NodeRestriction rejects
    # labels such as node-role.kubernetes.io/worker from a kubelet, so kubeadm sets them.
    registrar: KubeConfig | None = None
    # The store of real images, None if pods may not run them, and the node's real networks.
    image_store: Path | None = None
    host_namespaces: Callable[[], HostNamespaces] | None = None
    # Images that are not there are pulled from registries.
    pulls_images: bool = False
    # Containers whose image is unavailable run a stand-in.
    has_stand_ins: bool = False
    # The records of the images that were loaded into a kind node; None for other nodes.
    image_names: Path | None = None
    # Folders of this machine below which real containers may mount a hostPath.
    host_paths: tuple[str, ...] = ()
    # Returns the image of a container that runs daemons of the node; None for other containers.
    system_image: Callable[[PodSpec, ContainerSpec], PulledImage | None] | None = None
    # Runs MetalLB's speaker for a container in the node's network namespace.
    run_speaker: Program | None = None
    # Returns the node's metrics, which /metrics serves with the kubelet's.
    node_metrics: Callable[[], Iterable[Metric]] = tuple
    # Returns the node's shell for some streams, which ``chroot`` enters.
    node_shell: Callable[..., ShellContext] | None = None

    @property
    def node_ips(self) -> tuple[str, ...]:
        """The Node's addresses, the primary one first."""
        return (self.node_ip, self.secondary_ip) if self.secondary_ip else (self.node_ip,)

    def read_resolv_conf(self) -> str:
        """The node's /etc/resolv.conf (upstream's --resolv-conf), "" without one."""
        return self._text_of("etc/resolv.conf")

    def read_hosts(self) -> str:
        """The node's /etc/hosts, "" without one."""
        return self._text_of("etc/hosts")

    def _text_of(self, name: str) -> str:
        try:
            return read_file(f"{self.state_dir}/{name}")
        except OSError:
            return ""

    @property
    def runtime(self) -> str:
        """``containerd`` or ``docker``: the scheme of container IDs."""
        return self.behavior.runtime.partition(":")[0]
