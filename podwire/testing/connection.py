"""One event loop's connection to the API server; it is closed with the loop at the latest."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.user_warnings import defer_warning
from podwire.testing.instances.instance import outside_pods
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    import asyncio
    from collections.abc import AsyncGenerator

    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.serving.host_access import Forwarder


def _defer_api_warning(path: str, text: str) -> None:
    defer_warning(f"{path}: {text}")


class Connection:
    """``objects`` over a client that closes automatically.

    Each test has a separate event loop, and a cluster may live longer.  Loops finalize their
    asynchronous generators before they close, with any runner, so one of these closes the client.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, client: RestClient) -> None:
        self.loop = loop
        self._client = client
        client.on_warning = _defer_api_warning
        self.objects = Objects(self._client)
        # The forwarders of host ports, by target address and port; they also close with the loop.
        self.servers: dict[tuple[str, int], Forwarder] = {}
        self._closing = self._close_at_end()
        # A loop finalizes only the generators that have started.
        self._first = loop.create_task(
            anext(self._closing), name="connection", context=outside_pods()
        )

    async def _close_at_end(self) -> AsyncGenerator[None]:
        try:
            yield
        finally:
            for server in self.servers.values():
                server.close()
            await self._client.close()

    async def close(self) -> None:
        """Close it now."""
        await self._first
        await self._closing.aclose()
