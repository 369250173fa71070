"""Derives the ports and sockets of nodes and servers from a plan and its pod network."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from podwire.cluster.multihost.interconnect.core.services import Layout, Offer, Service
from podwire.cluster.spec.names import CONTROL_SUFFIX, LAPTOP
from podwire.cluster.spec.plan import CARRIER_PORT, KUBELET_PORT, LAPTOP_OFFSET
from podwire.cluster.spec.roster import RosterNode
from podwire.cluster.state.sockets import ETCD_SOCKET

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import ClusterPlan


def layout_of(plan: ClusterPlan) -> Layout:
    """Return the layout, which is the same on all machines of a cluster."""
    network = plan.spec.network
    ports = network.ports
    # The network's sockets are those that it reports in addition to a node's control socket.
    stem = str(plan.socket("node").with_suffix(""))
    reported = network.node_status(own_host(plan), plan.socket("node")).values()
    paths = (str(each) for each in reported if isinstance(each, str | Path))
    suffixes = [path.removeprefix(stem) for path in paths if path.startswith(f"{stem}.")]
    # The BGP speaker of IPv6 uses the next port.
    speakers = (ports.bgp, ports.bgp + 1) if 6 in plan.spec.families else (ports.bgp,)
    servers = {
        Service("tcp", plan.api_host, plan.api_port): Offer("the API server", is_guarded=False),
        Service("unix", plan.api_socket.name): Offer("the API server"),
        Service("tcp", plan.etcd_host, plan.etcd_port): Offer("etcd"),
        Service("unix", ETCD_SOCKET): Offer("etcd"),
    }
    return Layout(
        (ports.vxlan, CARRIER_PORT, *ports.udp),
        (KUBELET_PORT, *(speakers if ports.bgp else ())),
        tuple(dict.fromkeys((CONTROL_SUFFIX, *suffixes))),
        servers,
        RosterNode(LAPTOP, "", f"127.{plan.loopback_range}.0.{LAPTOP_OFFSET}"),
        (("underlay", ports.vxlan), ("underlay", CARRIER_PORT), ("tcp", KUBELET_PORT)),
    )


def own_host(plan: ClusterPlan) -> str:
    """Return the interconnect's address in the cluster's loopback range."""
    return f"127.{plan.loopback_range}.0.2"
