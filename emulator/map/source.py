"""The live map of a cluster of processes, for the servers that stream it."""

from __future__ import annotations

import contextlib
import os
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.client.status import fetch_status
from podwire.emulator.cluster.client.topology import with_all_faults
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.map.core.query import parse_view
from podwire.emulator.map.live import LiveMap
from podwire.emulator.map.protocol import ProtocolStream

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.map.core.snapshot import View

# Until a separately started control plane has written the kubeconfig; every request fails.
_NO_SERVER: Final = KubeConfig("http://")


class MapSource:
    """A ``LiveMap`` whose client follows the cluster's kubeconfig; idle without viewers."""

    def __init__(self, cluster: str, *, can_act: bool = False) -> None:
        self.cluster = cluster
        self._api = RestClient(_NO_SERVER, user_agent="podwire-map")
        self._modified_ns = 0
        self.live = LiveMap(self._api, self._status, can_act=can_act)

    async def api(self, status: ClusterStatus) -> RestClient:
        """Return the client of the API server, which may have restarted at another address."""
        with contextlib.suppress(OSError, UsageError):
            modified_ns = os.stat(status["kubeconfig"]).st_mtime_ns
            if modified_ns != self._modified_ns:
                self._api.config = KubeConfig.from_file(status["kubeconfig"])
                self._modified_ns = modified_ns
                await self._api.close()
        return self._api

    def frames(self, query: Mapping[str, Sequence[str]]) -> AsyncGenerator[dict[str, Any]]:
        """Return the frames of the view that a URL's query selects; raises UsageError."""
        if "protocol" in query:
            if len(query) > 1:
                raise UsageError("protocol cannot be combined with other parameters")
            wanted = [name for each in query["protocol"] for name in each.split(",") if name]
            return ProtocolStream(self._status, UNIX_SOCKETS, time.time).lines(wanted)
        if any((*query.get("probe", ()), *query.get("step", ()))):
            raise UsageError("probes are available only under 'podwire ui'")
        return self.live.frames(view_of(query))

    async def aclose(self) -> None:
        """Stop polling and close the connections."""
        await self.live.aclose()
        await self._api.close()

    async def _status(self) -> ClusterStatus:
        status = await fetch_status(self.cluster)
        await self.api(status)
        return await with_all_faults(status)


def view_of(query: Mapping[str, Sequence[str]]) -> View:
    """Return the view that a URL's query selects; raises UsageError."""
    try:
        return parse_view(query)
    except ValueError as error:
        raise UsageError(str(error)) from None
