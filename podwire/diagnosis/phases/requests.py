"""Sends HTTP requests on new connections.

A body is read for half a second.  If it is then shorter than its ``Content-Length``, more of it
must arrive within the timeout.  A body without a length may be a stream, so a trace does not notice
that it stalls.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.attempt import Response
from podwire.diagnosis.core.packets.exchanges import Probed, leading_to, requested
from podwire.diagnosis.core.packets.journey import with_port
from podwire.diagnosis.core.servers.redirects import DEFAULT_PORTS
from podwire.diagnosis.core.servers.responses import with_disagreement
from podwire.diagnosis.phases.shared import Phase

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Destination, Exchange
    from podwire.diagnosis.phases.shared import Server
    from podwire.diagnosis.targets import Target
    from podwire.emulator.host.control.node_messages import PlannedProbe


MAX_REQUESTS: Final = 32


class Requests(Phase):
    """The HTTP requests for the URLs of a target."""

    async def request(self, target: Target, connects: Sequence[Exchange]) -> Destination:
        """Request each URL; return the first that fails, otherwise the first one."""
        urls = target.requests or (target.destination,)
        if len(urls) > MAX_REQUESTS:
            self.log.notes.append(f"only {MAX_REQUESTS} of {len(urls)} paths were requested")
        # Only the first URL is requested from every endpoint.
        responses = await self._from_each_endpoint(urls[0], connects)
        for response in responses:
            if response.exchange.failed:
                self._log_failure(response)
                return urls[0]
        for url in urls[1:MAX_REQUESTS]:
            response = await self.get(url, (connects[0].address, url.port))
            self.log.responses.append(Response(url, response.exchange))
            if response.exchange.failed:
                self.log.shares.append(1)
                self._log_failure(response)
                return url
        self.log.probes.append(responses[0])
        return urls[0]

    async def _from_each_endpoint(
        self, url: Destination, connects: Sequence[Exchange]
    ) -> list[Probed]:
        """Request a URL until each endpoint has responded, and compare their statuses."""

        async def get_like(connect: Exchange) -> list[Probed]:
            return [await self.get(url, (connect.address, connect.port))]

        probes = await self._cover(connects, get_like)
        exchanges = with_disagreement([probe.exchange for probe in probes])
        self.log.responses += [Response(url, exchange) for exchange in exchanges]
        failed = [exchange for exchange in exchanges if exchange.failed]
        if 0 < len(failed) < len(exchanges) and all(exchange.http_status for exchange in failed):
            # All endpoints are equally likely, so this is more exact than the sample's share.
            self.log.shares[-1] = len(failed) / len(exchanges)
        pairs = zip(probes, exchanges, strict=True)
        return [probe._replace(exchange=exchange) for probe, exchange in pairs]

    def _log_failure(self, response: Probed) -> None:
        """Add a failed request, and make the connection to its endpoint the one that is shown."""
        self.log.probes[:] = leading_to(response.exchange.endpoint, self.log.probes)
        self.log.probes.append(response)

    async def get(self, url: Destination, server: Server) -> Probed:
        """Request a URL on a new connection to an address and port."""
        sender = self.sender
        opening = await sender.plan(*server)
        # This probe matches the client's first segment with data, and all of the server's response.
        data: PlannedProbe = {**opening, "number": opening["number"] + 2, "ident": 1}
        request = partial(
            sender.source.probe_request,
            opening,
            http_request(url),
            server_name=url.host if url.scheme == "https" else "",
            insecure=self.options.insecure,
            timeout_s=self._patience_s,
        )
        outcome, (handshake, later) = await sender.record(
            [opening, data], self._patience_s, request
        )
        return requested(opening, outcome, handshake, later)


def http_request(url: Destination) -> bytes:
    """Return a GET request for a URL; its own headers replace the default ones."""
    host = with_port(url.host, url.port).removesuffix(f":{DEFAULT_PORTS[url.scheme]}")
    headers = {}
    for name, value in (("User-Agent", "podwire-trace"), ("Accept", "*/*"), *url.headers):
        headers[name.lower()] = f"{name}: {value}"
    lines = [f"GET {url.path} HTTP/1.1", f"Host: {host}", *headers.values(), "Connection: close"]
    return "\r\n".join((*lines, "", "")).encode()
