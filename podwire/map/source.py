"""The live map of a cluster, for the servers that stream it."""

from __future__ import annotations

import contextlib
import os
import time
from typing import TYPE_CHECKING, Any, Final

from podwire import features
from podwire.cluster.client.status import fetch_status
from podwire.cluster.client.topology import with_all_faults
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.map.core.query import parse_view
from podwire.map.live import LiveMap

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.map import packets, protocol
    from podwire.map.core.snapshot import View
else:
    packets = features.deferred("map.packets")
    protocol = features.deferred("map.protocol")

# Until a separately started control plane has written the kubeconfig; every request fails.
_NO_SERVER: Final = KubeConfig("http://")


class FrameSource:
    """The map's streams, in real or virtual time; idle without viewers."""

    def __init__(
        self,
        cluster: str,
        api: RestClient,
        status: Callable[[], Awaitable[ClusterStatus]],
        transport: Connector,
        clock: Callable[[], float],
        *,
        can_act: bool,
    ) -> None:
        self.cluster = cluster
        self.live = LiveMap(api, status, transport, can_act=can_act, clock=clock)
        self._packet_inputs = status, transport, self.live.newest_evidence
        self._protocol_inputs = status, transport, clock

    def frames(self, query: Mapping[str, Sequence[str]]) -> AsyncGenerator[dict[str, Any]]:
        """Return the frames of the view that a URL's query selects; raises UsageError."""
        if "packets" in query:
            return packets.PacketStream(*self._packet_inputs, query).lines()
        if "protocol" in query:
            if len(query) > 1:
                raise UsageError("protocol cannot be combined with other parameters")
            # The values list the nodes that must be on the ring.
            names = ",".join(query["protocol"]).split(",")
            stream = protocol.ProtocolStream(*self._protocol_inputs)
            return stream.lines(wanted=[name for name in names if name])
        if any(query.get("probe", ())) or any(query.get("step", ())):
            raise UsageError("probes are available only under 'podwire ui'")
        return self.live.frames(view_of(query))


class MapSource(FrameSource):
    """The map of a cluster of processes, whose client follows the cluster's kubeconfig."""

    def __init__(self, cluster: str, *, can_act: bool = False) -> None:
        self._api = RestClient(_NO_SERVER, user_agent="podwire-map")
        self._modified_ns = 0
        super().__init__(cluster, self._api, self._status, UNIX_SOCKETS, time.time, can_act=can_act)

    async def api(self, status: ClusterStatus) -> RestClient:
        """Return the client of the API server, which may have restarted at another address."""
        with contextlib.suppress(OSError, UsageError):
            modified_ns = os.stat(status["kubeconfig"]).st_mtime_ns
            if modified_ns != self._modified_ns:
                self._api.config = KubeConfig.from_file(status["kubeconfig"])
                self._modified_ns = modified_ns
                await self._api.close()
        return self._api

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
