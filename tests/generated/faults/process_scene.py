"""The cluster for all faults but those of links: a client, and echo servers in two namespaces.

The faults name objects in the namespace ``shop``, whose pods run on node-1.  The namespace
``default`` has objects of the same names, which run on node-0 with the client, and must be spared.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire import Cluster
from tests.generated.faults.peer import CLIENT, PORT, Peer, echo_server, peers
from tests.support.builders import SLEEP, pod, service

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterable

    from tests.generated.faults.rows import Setup

SHOP: Final = "shop"
FIRST: Final = "shop/pod/echo-0"
SECOND: Final = "shop/pod/echo-1"
SERVICE: Final = "shop/service/echo"
BYSTANDER: Final = "default/pod/echo-0"
# The Services also forward this port to the echo servers.
DNS_PORT: Final = 53


class Scene:
    """A running cluster; objects are named ``NAMESPACE/KIND/NAME``."""

    def __init__(self, cluster: Cluster, setup: Setup) -> None:
        self.cluster = cluster
        self.is_ipv6 = setup.family != "ipv4"
        self.is_virtual = setup.time == "virtual"

    async def get(self, name: str) -> dict[str, Any]:
        namespace, _, name = name.partition("/")
        return await self.cluster.get(name, namespace=namespace)

    async def address(self, name: str) -> str:
        """Return the address of a pod or a Service, in the IP version of the traffic."""
        found = await self.get(name)
        pod_ips = [each["ip"] for each in found["status"].get("podIPs", ())]
        addresses = pod_ips or found["spec"]["clusterIPs"]
        return next(each for each in addresses if (":" in each) == self.is_ipv6)

    @contextlib.asynccontextmanager
    async def peers(self, *names: str) -> AsyncIterator[dict[str, Peer]]:
        """Yield a connected peer of each pod or Service."""
        async with peers(self.cluster, {name: await self.address(name) for name in names}) as found:
            yield found

    async def until_serving(self, names: Iterable[str] = (FIRST, SECOND, SERVICE)) -> None:
        """Wait until restarted servers respond to new connections; raises TimeoutError."""
        async with self.peers(*names):
            pass


def echo_service(name: str) -> dict[str, Any]:
    """Return a Service for the echo servers of a namespace, with all of the cluster's families."""
    ports = [
        {"name": "tcp", "port": PORT},
        {"name": "udp", "port": PORT, "protocol": "UDP"},
        {"name": "dns", "port": DNS_PORT, "protocol": "UDP", "targetPort": PORT},
    ]
    return service(name, "echo", ports=ports, ipFamilyPolicy="PreferDualStack")


@contextlib.asynccontextmanager
async def process_scene(setup: Setup) -> AsyncIterator[Scene]:
    """Start the cluster, its client and its servers."""
    options: dict[str, Any] = {"ip_family": setup.family, "time": setup.time}
    async with contextlib.AsyncExitStack() as stack:
        cluster = Cluster(nodes=2, network=setup.network, **options)
        await stack.enter_async_context(cluster)
        await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SHOP}})
        await cluster.apply(pod(CLIENT, "node-0", image="nicolaka/netshoot", command=SLEEP))
        for namespace, node, replicas in (("default", "node-0", 1), (SHOP, "node-1", 2)):
            await cluster.apply(echo_service("echo"), namespace=namespace)
            served = cluster.serve(
                echo_server,
                name="echo",
                port=PORT,
                node=node,
                namespace=namespace,
                replicas=replicas,
            )
            await stack.enter_async_context(served)
        await cluster.wait(f"pod/{CLIENT}")
        yield Scene(cluster, setup)
