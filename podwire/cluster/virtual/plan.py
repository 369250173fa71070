"""Plans a cluster on simulated hosts, whose addresses take the place of the loopback range."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.names import RUN
from podwire.cluster.spec.plan import (
    API_PORT,
    CARRIER_PORT,
    ETCD_PORT,
    KUBELET_PORT,
    ClusterPlan,
    NodePlan,
)
from podwire.cluster.state.issuance import write_credentials
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.state.credentials import Credentials
    from podwire.emulator.net.sim.world import World

# Reserved by RFC 1112, so no real socket of the host has one of these addresses.
HOSTS: Final = Prefix.parse("240.0.0.0/16")
ETCD_HOST: Final = format_ip(HOSTS.host(51))
API_HOST: Final = format_ip(HOSTS.host(101))
_FIRST_NODE: Final = 257


class SimulatedPlan(ClusterPlan):
    """The plan of a cluster in virtual time."""

    @property
    def server(self) -> str:
        """The API server's URL.  Components use no TLS, whose bytes differ in every run."""
        return f"http://{self.api_host}:{self.api_port}"

    def node_host(self, index: int) -> str:
        """See ``ClusterPlan``."""
        return _node_host(index)


def _node_host(index: int) -> str:
    return format_ip(HOSTS.host(_FIRST_NODE + index))


def simulated_plan(spec: ClusterSpec, directory: Path) -> SimulatedPlan:
    """Return the plan of a cluster whose files are in ``directory``."""
    ports = (spec.vxlan_port, CARRIER_PORT, KUBELET_PORT)
    nodes = tuple(
        NodePlan(node, _node_host(index), False, *ports) for index, node in enumerate(spec.machines)
    )
    return SimulatedPlan(
        spec,
        directory,
        directory / RUN,
        loopback_range=0,
        etcd_endpoints=(f"http://{ETCD_HOST}:{ETCD_PORT}",),
        etcd_host=ETCD_HOST,
        etcd_port=ETCD_PORT,
        api_host=API_HOST,
        api_port=API_PORT,
        nodes=nodes,
        is_disposable=True,
    )


def seeded_credentials(world: World, plan: ClusterPlan) -> Credentials:
    """Write the cluster's certificates and tokens, which are the same for the same seed."""
    now = datetime.datetime.fromtimestamp(world.clock.time(), datetime.UTC)
    return write_credentials(plan, now, world.rng("credentials"))
