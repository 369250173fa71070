"""Reads the addresses of nodes from their Node objects.

That finds the nodes that store nothing in this cluster directory: those of other hosts, and those
of a cluster that a release before 0.5.0 stored.  It also shows which nodes the user has deleted.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.node import UNDERLAY_ANNOTATION
from podwire.cluster.components.control_plane_process import kubeconfig
from podwire.cluster.spec.node_addresses import MAX_STORED_NODES, StoredNode, derived_ip
from podwire.cluster.spec.node_spec import check_node_name
from podwire.cluster.state.credentials import ADMIN, Credentials
from podwire.emulator.base.errors import PeerError, UsageError
from podwire.emulator.kube.client.resource import NODES
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import IP_MAX, format_ip, parse_address, parse_ip

if TYPE_CHECKING:
    from typing import Any

    from podwire.cluster.spec.plan import ClusterPlan

LIST_TIMEOUT_S: Final = 5.0
RETRY_S: Final = 2.0


class NodeObjects:
    """``nodes`` has the addresses by the objects' names; None until the API server responds."""

    def __init__(self, plan: ClusterPlan) -> None:
        self._plan = plan
        self._access = kubeconfig(plan, Credentials.read(plan.pki), ADMIN)
        self.nodes: dict[str, StoredNode] | None = None

    async def read(self) -> None:
        """List the objects once, if the API server responds."""
        with contextlib.suppress(PeerError, TimeoutError):
            async with asyncio.timeout(LIST_TIMEOUT_S), RestClient(self._access) as client:
                await self._list(client)

    async def follow(self) -> None:
        """Watch the objects until cancelled; the kubelet reports an unreachable API server."""
        async with RestClient(self._access) as client:
            while True:
                with contextlib.suppress(PeerError):
                    version = await self._list(client)
                    async with client.watch(
                        NODES, resource_version=version, bookmarks=False
                    ) as batches:
                        async for batch in batches:
                            for event in batch:
                                self._update(event.object, exists=event.type != "DELETED")
                await asyncio.sleep(RETRY_S)

    async def _list(self, client: RestClient) -> str:
        listed = await client.list(NODES)
        self.nodes = {}
        for node in listed.items:
            self._update(node, exists=True)
        return listed.resource_version

    def _update(self, node: dict[str, Any], *, exists: bool) -> None:
        assert self.nodes is not None
        name = node["metadata"]["name"]
        if not exists:
            self.nodes.pop(name, None)
        elif name in self.nodes or len(self.nodes) < MAX_STORED_NODES:
            # Users can create Node objects that belong to no process.
            with contextlib.suppress(UsageError, KeyError):
                check_node_name(name, "name")
                self.nodes[name] = addresses_of(node, self._plan)


def addresses_of(node: dict[str, Any], plan: ClusterPlan) -> StoredNode:
    """Return the addresses in a Node object; ``ip`` is 0 if it is unknown.

    Raises UsageError or KeyError if no kubelet of Podwire has written it.
    """
    listed = (node.get("status") or {}).get("addresses") or ()
    ips = [parse_address(each["address"]) for each in listed if each["type"] == "InternalIP"]
    host = (node["metadata"].get("annotations") or {})[UNDERLAY_ANNOTATION]
    ip4 = next((ip for ip in ips if ip <= IP_MAX), 0)
    ip6 = next((ip for ip in ips if ip > IP_MAX), 0)
    if ip6 and not ip4:
        ip4 = _ipv4_of(ip6, host, plan)
    like = plan.nodes[0]
    return StoredNode(
        ip4,
        ip6,
        # On a shared host, the object does not show the node's ports.
        "" if like.shared_host else format_ip(parse_ip(host)),
        like.vxlan_port,
        like.carrier_port,
    )


def _ipv4_of(ip6: int, host: str, plan: ClusterPlan) -> int:
    """Return the machine's IPv4 address, which an IPv6 cluster does not publish; 0 if unknown."""
    for machine in plan.spec.machines:
        if machine.ip6 == ip6:
            return machine.ip
    derived = derived_ip(plan.spec, host)
    return derived if plan.spec.segment.address6(derived) == ip6 else 0
