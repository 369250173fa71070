"""The API client of a ``Cluster`` object in real time.

Served code may call methods of ``Cluster``, such as ``session`` or ``cut``.  The socket hooks would
send their requests through the caller's pod, so these are marked as the test's; see
``serving/network/entrances.py``.
"""

from __future__ import annotations

import contextvars
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    import aiohttp

    from podwire.cluster.faults.targets import ListObjects
    from podwire.emulator.kube.client.resource import Resource

# Also set in the task in which aiohttp sends a request's body.
IS_CLUSTER_REQUEST: Final = contextvars.ContextVar("podwire_cluster_request", default=False)


class ClusterClient(RestClient):
    """Sets ``IS_CLUSTER_REQUEST`` while it sends a request."""

    async def _send(self, *args: Any, **options: Any) -> aiohttp.ClientResponse:
        IS_CLUSTER_REQUEST.set(True)
        try:
            return await super()._send(*args, **options)
        finally:
            IS_CLUSTER_REQUEST.set(False)  # reset() fails if another context finalizes this call


def listing_as_cluster(list_objects: ListObjects) -> ListObjects:
    """Mark the requests of an ``Injector`` too, which opens its own connections."""

    async def marked(resource: Resource) -> Sequence[Mapping[str, Any]]:
        IS_CLUSTER_REQUEST.set(True)
        try:
            return await list_objects(resource)
        finally:
            IS_CLUSTER_REQUEST.set(False)

    return marked
