"""A kubelet's client that renews its Lease on a dedicated connection.

Heartbeats are an idle cluster's only work, and HTTP would be half of their cost on both sides.  So
a GET of the Lease is upgraded: each line is then a merge patch, and the server replies ``DONE`` or
closes the connection (``apiserver/handlers/heartbeats.py``).  A patch that fails this way is
repeated as a normal request, which returns its error.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from yarl import URL

from podwire.emulator.kube.apimachinery.objects import dump_json
from podwire.emulator.kube.client.batches import BatchingClient

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.client.config import KubeConfig

LEASES_OF_NODES: Final = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
PROTOCOL: Final = "podwire-heartbeats"
UPGRADED: Final = (
    f"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n\r\n"
).encode()
DONE: Final = b"+"
# Then it goes the usual way.  A node is marked as failed after 40 s without a heartbeat.
WAIT_S: Final = 5.0
# Heartbeats that go the usual way after one that failed here: the server may not know this one.
USUAL_AFTER_FAILURE: Final = 6


class _Connection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self) -> None:
        self._expected = b""
        self._response: asyncio.Future[bool] | None = None

    async def exchange(self, request: bytes, expected: bytes) -> bool:
        """Whether exactly this answer came; else the connection is closed."""
        loop = asyncio.get_running_loop()
        response: asyncio.Future[bool] = loop.create_future()
        self._response, self._expected = response, expected
        timer = loop.call_later(WAIT_S, self.close)
        try:
            self.transport.write(request)
            return await response
        finally:
            timer.cancel()
            if response.cancelled():
                self.close()

    def data_received(self, data: bytes) -> None:
        if not self._expected.startswith(data):
            self.close()
            return
        self._expected = self._expected.removeprefix(data)
        if not self._expected:
            self._give(True)

    def connection_lost(self, exc: Exception | None) -> None:
        self._give(False)

    def close(self) -> None:
        self.transport.abort()
        self._give(False)

    def _give(self, response: bool) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_result(response)


class KubeletClient(BatchingClient):
    """The same verbs, and one for the heartbeats of one node."""

    def __init__(self, config: KubeConfig, **options: Any) -> None:
        """See ``RestClient``; without a ``network`` all goes the usual way."""
        super().__init__(config, **options)
        self._kept: _Connection | None = None
        self._usual = 0

    async def close(self) -> None:
        """See ``RestClient``."""
        if self._kept is not None:
            self._kept.close()
        await super().close()

    async def renew(self, node: str, patch: Mapping[str, Any]) -> bool:
        """Patch the node's Lease; after False the caller has to do it by ``patch``."""
        if self.config.is_upstream:
            return False
        if self._usual:
            self._usual -= 1
            return False
        kept = self._kept
        if kept is None or kept.transport.is_closing():
            kept = await self._connect(node)
        if kept is None or not await kept.exchange(dump_json(patch) + b"\n", DONE):
            self._usual = USUAL_AFTER_FAILURE
            return False
        if self._notices is not None:
            self._notices.answered()
        return True

    async def _connect(self, node: str) -> _Connection | None:
        url = URL(self.config.server + LEASES_OF_NODES + node)
        if self._network is None or url.raw_host is None or url.port is None:
            return None
        context = self.config.ssl_context()
        name = (self.config.tls_server_name or None) if context is not None else None
        try:
            async with asyncio.timeout(WAIT_S):
                transport, kept = await self._network.create_connection(
                    _Connection, url.raw_host, url.port, ssl=context, server_hostname=name
                )
        except OSError:  # also of TLS, and the timeout
            return None
        kept.transport, self._kept = transport, kept
        headers = {"Host": url.raw_authority, "Connection": "Upgrade", "Upgrade": PROTOCOL}
        lines = "".join(f"{k}: {v}\r\n" for k, v in (headers | self._usual_headers()).items())
        request = f"GET {url.raw_path} HTTP/1.1\r\n{lines}\r\n".encode()
        return kept if await kept.exchange(request, UPGRADED) else None
