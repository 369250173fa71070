"""Explains that served code cannot respond because its event loop is not running.

That happens when a fixture serves on one loop, and the test runs on another or on none.  A test
that does not need the served code still works, so only a request that has reached it is an error.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.aio.stack_http import StackConnector
from podwire.testing.observer import current_observer

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from aiohttp.connector import Connection

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.testing.serving.replica import Place, Replica

    Served = Mapping[Place, Replica]

# Pods that a message names.
MAX_NAMED: Final = 3
ANY_LOOP: Final = (
    "Use the cluster on the loop that entered serve(), or serve through podwire.SyncCluster, "
    "whose loop always runs."
)


def stopped_replicas(served: Served) -> list[Replica]:
    """Return the served programs whose event loops are not running now."""
    # A SyncCluster's thread may change the table meanwhile.
    return [each for each in [*served.values()] if not each._loop.is_running()]


def explain(replicas: Sequence[Replica]) -> str:
    """Return the problem of the programs on the first one's loop, and its remedy."""
    loop = replicas[0]._loop
    names = [f"pod/{each.place.pod}" for each in replicas if each._loop is loop]
    more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
    observer = current_observer()
    remedy = None if observer is None else observer.remedy_for(loop)
    return (
        f"the served code of {', '.join(names[:MAX_NAMED])}{more} cannot respond, because its "
        f"event loop is not running. {remedy or ANY_LOOP}"
    )


def pods_behind(address: str, pods: Sequence[Object], services: Iterable[Object]) -> set[str]:
    """Return the names of the pods that an address leads to; all objects have one namespace."""
    for service in services:
        spec = service["spec"]
        if address in (spec.get("clusterIPs") or [spec.get("clusterIP")]):
            return {
                name_of(pod)
                for pod in pods
                if service_selects(spec.get("selector"), dig(pod, "metadata", "labels"))
            }
    return {name_of(pod) for pod in pods if address in pod_ips(pod)}


class CheckedConnector(StackConnector):
    """Rejects a request that has a connection to served code whose loop is not running."""

    def __init__(self, network: AsyncioNetwork, api: RestClient, served: Served) -> None:
        super().__init__(network)
        self._api = api
        self._served = served

    async def connect(self, *args: Any, **options: Any) -> Connection:
        """Return a connection for one request; raise UsageError if nothing could respond."""
        connection = await super().connect(*args, **options)
        try:
            if (stopped := stopped_replicas(self._served)) and connection.transport is not None:
                await self._check(connection.transport.get_extra_info("peername")[0], stopped)
        except BaseException:
            connection.close()
            raise
        return connection

    async def _check(self, address: str, stopped: Sequence[Replica]) -> None:
        for namespace in dict.fromkeys(each.place[0] for each in stopped):
            pods = (await self._api.list(PODS, namespace)).items
            services = (await self._api.list(SERVICES, namespace)).items
            names = pods_behind(address, pods, services)
            hit = [each for each in stopped if each.place[0] == namespace]
            hit = [each for each in hit if each.place.pod in names]
            if hit and names == {each.place.pod for each in hit}:
                raise UsageError(explain(hit))
