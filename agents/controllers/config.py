"""The settings of the controller manager."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING

from podwire.agents.controllers.table import CONTROLLERS
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.base.eras import ControllerBehavior
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.announcements import NetworkRoutes
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.topology import Topology
    from podwire.emulator.spec.node_ranges import NodeRange


@value_class
class NodeTimings:
    """Upstream's flags: --node-monitor-grace-period, --node-startup-grace-period and
    --node-eviction-rate (nodes a second that may get their NoExecute taint)."""

    monitor_grace_s: float = 50.0
    startup_grace_s: float = 60.0
    eviction_rate: float = 0.1
    # The rate while over two nodes, and at least ``unhealthy_zone_share`` of all, are not ready.
    # With no more than ``large_cluster_nodes`` nodes, eviction stops instead.
    secondary_eviction_rate: float = 0.01
    large_cluster_nodes: int = 50
    unhealthy_zone_share: float = 0.55


@value_class
class ControllersConfig:
    """Upstream's flags and defaults."""

    kubeconfig: KubeConfig
    nodes: NodeTimings = field(default_factory=NodeTimings)
    pod_gc_quarantine_s: float = 40.0
    """How long a node must be gone before its pods are removed."""
    terminated_pod_threshold: int = 12500
    autoscale_period_s: float = 15.0
    """How often autoscalers look at their pods (--horizontal-pod-autoscaler-sync-period)."""
    root_ca_pem: str = ""
    """Published in every namespace as kube-root-ca.crt; the kubeconfig's CA if empty."""
    signing_cert: str = ""
    """The file with the certificate of the CA that signs approved requests."""
    signing_key: str = ""
    """The file with its key."""
    cluster_dns: str = ""
    """The address of the cluster's DNS server; none is installed if empty."""
    expects_network: bool = True
    """If False, the nodes may stay NotReady, so cluster DNS does not wait for them."""
    node_ranges: tuple[NodeRange, ...] = ()
    """The ranges of the Nodes' ``spec.podCIDRs``; without any, the pod network sets those."""
    balancer_pool: str = ""
    """The addresses of LoadBalancer Services to which no IPAddressPool applies; a range for
    each IP family, separated by a comma."""
    balancer_mode: str = "l2"
    """How they are announced: "l2" or "bgp"."""
    topology: Callable[[], Topology | None] = lambda: None
    """Returns the cluster file's machines and their interfaces."""
    network_routes: NetworkRoutes | None = None
    """What the pod network announces, if it has the sessions with the routers."""
    installs_ingress: bool = True
    """Whether the cluster has the built-in Ingress controller and Gateway, with their classes."""
    storage_class: str = "local-path"
    """The name of the default StorageClass, which is created if the cluster has no class."""
    behavior: ControllerBehavior = MODERN.controllers
    on_node_silent: Callable[[str, str], Awaitable[None]] | None = None
    """Called with the name and address of a node that has missed its heartbeats."""
    connect: Callable[..., RestClient] = RestClient
    """Makes the client of the API server, with the arguments of ``RestClient``."""
    controllers: tuple[str, ...] = CONTROLLERS
    """Which controllers run: folders of this package, or modules elsewhere (see ``table``)."""
    not_emulated: Callable[[str, Object], tuple[str, ...]] = lambda kind, obj: ()
    """Returns warnings about the parts of an object that the cluster's network ignores."""
    upstream: bool = False
    """Whether the real API server, scheduler and controller manager run with these controllers."""
