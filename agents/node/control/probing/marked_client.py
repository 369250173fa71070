"""A DNS client whose queries have IDs that the nodes know as those of samples."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.dns.exchange import StubClient

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.dns.core.lookup import Sending


class MarkedClient(StubClient):
    """Replaces the IDs of the queries that are sent together, and restores them in responses."""

    def __init__(self, network: StackNetwork, ids: Sequence[bytes]) -> None:
        super().__init__(network, is_probe=True)
        self._ids = ids

    async def send(
        self,
        server: tuple[str, int],
        queries: Sequence[bytes],
        *,
        tcp: bool,
        timeout_s: float,
        sending: Sending,
    ) -> Sequence[bytes | None]:
        """See ``StubClient``."""
        marked = [self._ids[index] + query[2:] for index, query in enumerate(queries)]
        responses = await super().send(
            server, marked, tcp=tcp, timeout_s=timeout_s, sending=sending
        )
        pairs = zip(queries, responses, strict=True)
        return [response and query[:2] + response[2:] for query, response in pairs]
