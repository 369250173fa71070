"""The kernel state that each pod network sets up, for benchmarks without their daemons."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.cni.core import pod_links
from podwire.agents.calico.felix.core.apply import Dataplane as Felix
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.model import (
    Block,
    Endpoint,
    Host,
    NodeInfo,
    PolicyRule,
    Pool,
    Profile,
    State,
)
from podwire.agents.gossip.core.routing import PodRoute
from podwire.agents.gossip.node.dataplane import TUNNEL, Dataplane, Tunnel
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.stack.ip.fib import Route

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.kernel import Kernel

POD: Final = "cali0"


def gossip(kernel: Kernel, me: int, nodes: Sequence[int], pods: Sequence[Prefix]) -> None:
    """As the gossip network leaves node ``me`` of two, with one pod."""
    other = 1 - me
    dataplane = Dataplane(kernel.root, Tunnel(kernel.root, "eth0"), _pod_cidr(pods))
    dataplane.start()
    dataplane.set_subnets((pods[me],))
    dataplane.change_routes({pods[other]: PodRoute(pods[other], nodes[other], f"node-{other}")})
    pod_links.connect(kernel, "pod", "eth0", POD, [pods[me].host(2)], mtu=dataplane.mtu)


def calico(kernel: Kernel, me: int, nodes: Sequence[int], pods: Sequence[Prefix]) -> None:
    """As Calico with IP in IP leaves it; the route is the one that BIRD adds."""
    other, names, network = 1 - me, ("node-0", "node-1"), _pod_cidr(pods)
    pod_links.connect(kernel, "pod", "eth0", POD, [pods[me].host(2)], mtu=1480)
    endpoint = Endpoint(
        "pod", "default", names[me], POD, (pods[me].host(2),), {}, ("kns.default",), workload="pod"
    )
    allowed = (PolicyRule("Allow"),)
    state = State(
        names[me],
        Host(addresses=(nodes[me],)),
        endpoints=(endpoint,),
        profiles=(Profile("kns.default", allowed, allowed),),
        pools=(Pool(network, ipip="Always", nat_outgoing=True),),
        nodes=tuple(
            NodeInfo(name, ip, Prefix.of(ip, 24), ipip_address=subnet.network)
            for name, ip, subnet in zip(names, nodes, pods, strict=True)
        ),
        blocks=tuple(Block(subnet, name) for name, subnet in zip(names, pods, strict=True)),
    )
    assert Felix(kernel.root).apply(compute(state))
    route = Route(pods[other], TUNNEL, gateway=nodes[other], protocol="bird", onlink=True)
    kernel.root.route_replace(route)


def _pod_cidr(pods: Sequence[Prefix]) -> Prefix:
    return Prefix(pods[0].network & 0xFFFF0000, 16)


NETWORKS: Final = {"gossip": gossip, "calico": calico}
