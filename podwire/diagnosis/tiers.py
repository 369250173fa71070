"""Continues a trace from any server to the servers that it needs for the request.

``backends`` knows where a Gateway or an Ingress controller sends a request.  Of any other server,
such as a user's own nginx or application, nothing is known in advance.  So the request is repeated
while the server's node watches its sockets, and ``core/calls/server_calls.py`` picks the calls that
the request has triggered and that have failed.  The prober then repeats such a call from the
server's pod.  If it fails too, that attempt is the trace's ``backend``, and all explainers apply to
it.  If only its response is an error, the next tier is examined in the same way.

A request that succeeds may have been lucky.  So the connections behind it are probed as well, and
if some of their paths fail, the request is repeated to learn whether clients notice that.  If only
full-size packets are lost, it is repeated with a large header.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.backends import receiver_of
from podwire.diagnosis.core.calls import server_calls
from podwire.diagnosis.core.model.attempt import Destination, first_failed
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.packets.exchanges import arrival, requested
from podwire.diagnosis.core.packets.journey import with_port
from podwire.diagnosis.core.servers.responses import as_failed, is_error
from podwire.diagnosis.phases.requests import http_request
from podwire.diagnosis.phases.shared import PATIENT_TIMEOUT_S
from podwire.diagnosis.prober import Prober
from podwire.diagnosis.targets import Target
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.errors import ApiUnreachableError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.calls.server_calls import Suspect
    from podwire.diagnosis.core.model.attempt import Attempt, Client, Exchange
    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.emulator.host.control.server_calls import Served, ServerCall

# The servers behind the client's own that a trace passes.
MAX_TIERS: Final = 4
# The calls of one server that are probed.
MAX_CALLS: Final = 4
# The repetitions of a request, of which some may succeed, or reach another endpoint.
MAX_REPETITIONS: Final = 16
# Most servers make their calls immediately, so the first repetitions wait no longer than this.
QUICK_TIMEOUT_S: Final = 1.2
# The idle period is longer than a request.  These values are not round, so that a periodic program
# in the server's pod is not in step with the repetitions.
MIN_IDLE_S: Final = 0.137
IDLE_FACTOR: Final = 1.13
# After failures, nginx and many libraries reject requests for 10 s without trying their upstream.
COOL_DOWN_S: Final = 10.3
# A proxy passes this header on in full-size segments.  Common servers accept lines of up to 8 kB.
_PADDING: Final = ("X-Podwire-Padding", "x" * 4000)


async def with_tiers(prober: Prober, attempt: Attempt) -> Attempt:
    """Add the attempts of the servers behind an HTTP server, up to the one that fails."""
    # Without the API, the result is the one so far.
    with contextlib.suppress(ApiUnreachableError):
        if not (attempt.backend or attempt.share or attempt.proxy or attempt.onward):
            attempt = await _with_partial_failure(prober, attempt)
        for _ in range(MAX_TIERS):
            onward = await _failed_onward(prober, attempt)
            if onward is None:
                return attempt
            if any(_ends(onward) == _ends(earlier) for earlier in attempt.tiers):
                prober.notes.append(f"{onward.client.label} passes the request on in a loop")
                return attempt
            attempt = _with_backend(attempt, onward)
        if _failed_request(attempt.backend or attempt):
            prober.notes.append(f"trace follows a request through at most {MAX_TIERS} more servers")
    return attempt


def _ends(attempt: Attempt) -> tuple[str, str, str]:
    return attempt.client.ip, attempt.destination.label, attempt.destination.path


def _with_backend(attempt: Attempt, onward: Attempt) -> Attempt:
    """Append a failed attempt to the chain behind the client's."""
    # A server that fails only through some of its calls was seen to fail only by chance.
    share = min(attempt.share, onward.share or 1.0)
    return replace(attempt, intermediate=attempt.tiers, backend=onward, share=share)


def _failed_request(attempt: Attempt) -> Exchange | None:
    """Return the request that reached its server and failed there, unless a Gateway rejected it."""
    if attempt.decision and attempt.decision.reason:
        return None
    for request in attempt.made_for("request"):
        is_server_error = request.http_status >= HTTPStatus.INTERNAL_SERVER_ERROR
        has_no_response = request.failed and not request.http_status
        if (is_server_error or has_no_response) and not request.steps and not request.tls_reason:
            return request
    return None


async def _failed_onward(prober: Prober, attempt: Attempt) -> Attempt | None:
    """Return the failed attempt that explains why the last server so far fails its request."""
    last = attempt.backend or attempt
    request = _failed_request(last)
    # The legs of a Gateway or an Ingress controller have been probed, and work.
    if request is None or last.onward:
        return None
    server = await _Server.of(prober, last, request)
    if server is None:
        return None
    served, suspects = await server.failed_calls()
    for suspect in suspects[:MAX_CALLS]:
        for target in await _targets_of(prober, server.client, suspect):
            onward, probes = await _attempt(prober, server.client, suspect.call, target)
            if _explains(onward, suspect, served):
                prober.probes += probes
                return onward
    return None


def _explains(onward: Attempt, suspect: Suspect, served: Served) -> bool:
    """Return whether probes confirm a failure of a call, and one that the server has noticed."""
    if onward.lookup is not None:
        return bool(onward.lookup.error)
    failure = first_failed(onward.exchanges)
    if failure is None:
        return False
    # The watch sees a reset, but no ICMP error.
    reasons = [step["reason"] for step in failure.steps]
    is_icmp_error = server_calls.ends_with_icmp_error(failure.result, reasons)
    return is_icmp_error or not server_calls.is_overtaken(suspect, served)


async def _targets_of(prober: Prober, server: Client, suspect: Suspect) -> list[Target]:
    """Return what to probe for a call; for a lookup, the name and then the name server."""
    call = suspect.call
    connection = await _target_at(prober, call, with_request=call["result"] != "answered")
    if call["result"] == "answered" and call["path"]:
        # If the connection works, the rest of this response may still be lost.
        return [connection, await _target_at(prober, call, with_request=True)]
    if not suspect.name or not server.pod:
        return [connection]
    name = server_calls.name_to_look_up(suspect, server.namespace)
    lookup = Target(Destination(name, name, 0, "icmp"), name=name)
    # A program can have a name server of its own, which the pod's resolver does not use.
    return [lookup, connection] if call["result"] == "silent" else [lookup]


async def _target_at(prober: Prober, call: ServerCall, *, with_request: bool) -> Target:
    """Return the address and port of a call, with the Service or pod that they belong to."""
    address, port = call["address"], call["port"]
    destination = Destination(with_port(address, port), address, port, call["protocol"])
    destination = destination.standing_for(*await prober.targets.owner_of(address))
    if with_request and call["path"]:
        host = call["host"] or address
        destination = destination._replace(scheme="http", host=host, path=call["path"])
    return Target(destination, (address,))


async def _attempt(
    prober: Prober, server: Client, call: ServerCall, target: Target
) -> tuple[Attempt, Sequence[Probed]]:
    """Probe the target of a call from a server, and return the probes too."""
    client = server.of_version(version_of(call["address"]))
    own_prober = Prober(
        prober.sender.of_client(client if client.ip else server), prober.targets, prober.options
    )
    onward = await own_prober.attempt(target)
    if target.name:
        # The server never got as far as to choose a port.
        onward = replace(onward, exchanges=onward.made_for("lookup"))
    return replace(onward, is_observed=True), own_prober.probes


async def _with_partial_failure(prober: Prober, attempt: Attempt) -> Attempt:
    """Probe the connections behind a successful request, and add one that fails other requests."""
    requests = attempt.made_for("request")
    server = await _Server.of(prober, attempt, requests[0]) if requests else None
    if server is None or not await server.has_called():
        return attempt
    _, served = await server.repeat(idle_s=0.0, timeout_s=QUICK_TIMEOUT_S)
    others = tuple(each for each in attempt.exchanges if each.purpose != "request")
    onward = []
    for call in server_calls.connections_of(served)[:MAX_CALLS]:
        # Only the responses of several endpoints can be compared.
        endpoints = await prober.targets.endpoints(call["address"], call["port"])
        target = await _target_at(prober, call, with_request=endpoints.total > 1)
        probed, probes = await _attempt(prober, server.client, call, target)
        failed = await server.first_rejection() if _has_odd_endpoint(probed) else None
        if first_failed(probed.made_for("full-size")):
            failed = failed or await server.first_large_failure()
            prober.notes.append(
                f"full-size packets between {server.client.label} and {target.destination.label} "
                "are lost, so large requests or responses fail"
            )
        if failed:
            prober.probes += [failed, *probes]
            exchanges = (*others, failed.exchange)
            return replace(attempt, exchanges=exchanges, backend=probed, share=probed.share)
        onward.append(probed)
    share = max((each.share for each in onward), default=0.0)
    failed = await server.first_failure() if share else None
    if failed is None:
        working = tuple(each for each in onward if not each.share)
        return replace(attempt, onward=working)
    prober.probes.append(failed)
    return replace(attempt, exchanges=(*others, failed.exchange), share=share)


def _has_odd_endpoint(attempt: Attempt) -> bool:
    """Return whether some endpoints, but not all, respond with a status of the class 4xx."""
    requests = attempt.made_for("request")
    return any(request.failed and request.http_status // 100 == 4 for request in requests)


class _Repetition(NamedTuple):
    """A request, and what its server did meanwhile."""

    request: Probed
    served: Served


class _Server:
    """Repeats a request of an attempt while its server is watched."""

    def __init__(self, prober: Prober, attempt: Attempt, request: Exchange, client: Client) -> None:
        # The server in the role of a client.
        self.client = client
        self._sender = prober.sender.of_client(attempt.client)
        self._node = prober.sender.nodes[client.node]
        self._url = attempt.destination
        self._request = request
        self._patience_s = prober.options.timeout_s or PATIENT_TIMEOUT_S
        # The proxies of Ingresses and Gateways do not verify certificates.
        self._is_insecure = prober.options.insecure or attempt.client != prober.sender.client

    @classmethod
    async def of(cls, prober: Prober, attempt: Attempt, request: Exchange) -> _Server | None:
        """Return the server that received a request; None if it is not on a traced machine."""
        for connect in attempt.made_for("connect"):
            if connect.receiver != request.receiver or arrival(connect.steps) is None:
                continue
            client = await receiver_of(prober, connect)
            if client.ip in ("127.0.0.1", "::1"):
                client = attempt.client
            if client.node in prober.sender.nodes:
                return cls(prober, attempt, request, client)
        return None

    async def has_called(self) -> bool:
        """Return whether the server can be watched, and may have opened a connection."""
        try:
            return await self._node.probe_has_called(self.client.ip)
        except PodwireError:
            return False

    async def failed_calls(self) -> tuple[Served, list[Suspect]]:
        """Return a failed repetition, and the failed calls that it has triggered."""
        timeout_s = min(QUICK_TIMEOUT_S, self._patience_s)
        first = await self._failure(0.0, timeout_s)
        if not first.served["during"] and await self._is_cooling_down(first):
            first = await self._failure(COOL_DOWN_S, timeout_s)
        is_cut_short = first.request.exchange.result == "timeout" and timeout_s < self._patience_s
        suspects = await self._confirmed(first, timeout_s)
        if not suspects and is_cut_short:
            first = await self._failure(0.0, self._patience_s)
            suspects = await self._confirmed(first, self._patience_s)
        return first.served, suspects

    async def _confirmed(self, first: _Repetition, timeout_s: float) -> list[Suspect]:
        """Repeat a failed request after an idle period, and return the suspects of both."""
        if not first.request.exchange.failed or not server_calls.suspects_of(first.served):
            return []
        second = await self._failure(MIN_IDLE_S + IDLE_FACTOR * first.served["busy_s"], timeout_s)
        if not second.served["during"] and _is_bad_gateway(second):
            second = await self._failure(COOL_DOWN_S, timeout_s)
        if not second.request.exchange.failed:
            return []
        return server_calls.triggered(first.served, second.served)

    async def _is_cooling_down(self, repetition: _Repetition) -> bool:
        """Return whether a proxy seems to skip its upstream servers because they have failed."""
        return _is_bad_gateway(repetition) and await self.has_called()

    async def first_failure(self) -> Probed | None:
        """Repeat a request that has succeeded until it fails; None if it never does."""
        request, _ = await self._failure(0.0, self._patience_s)
        return request if request.exchange.failed else None

    async def first_large_failure(self) -> Probed | None:
        """Repeat a request with a large header until it fails; None if it never does."""
        for _ in range(MAX_REPETITIONS):
            request, _ = await self.repeat(0.0, self._patience_s, is_large=True)
            if request.exchange.failed:
                return request
        return None

    async def first_rejection(self) -> Probed | None:
        """Repeat a request until it has got both an error and none; return the error."""
        rejected, is_served = None, not is_error(self._request)
        for _ in range(MAX_REPETITIONS):
            request, _ = await self.repeat(0.0, self._patience_s)
            if is_error(request.exchange):
                rejected = request._replace(exchange=as_failed(request.exchange))
            else:
                is_served = True
            if rejected and is_served:
                return rejected
        return None

    async def _failure(self, idle_s: float, timeout_s: float) -> _Repetition:
        """Repeat the request until it fails at this server; otherwise return the last one."""
        for _ in range(MAX_REPETITIONS):
            repetition = await self.repeat(idle_s, timeout_s)
            if repetition.served["has_arrived"] and repetition.request.exchange.failed:
                break
            idle_s = min(idle_s, QUICK_TIMEOUT_S * IDLE_FACTOR)
        return repetition

    async def repeat(
        self, idle_s: float, timeout_s: float, *, is_large: bool = False
    ) -> _Repetition:
        """Watch the server while it is idle, and then while it handles the request."""
        sender, url = self._sender, self._url
        if is_large:
            url = url._replace(headers=(*url.headers, _PADDING))
        address, port = self._request.address, self._request.port
        # Through a Service, the request could reach another endpoint.
        if sender.client.pod and self.client.pod:
            address, port = self._request.receiver
        opening = await sender.plan(address, port)
        await self._node.probe_watch(opening, self.client.ip, idle_s + timeout_s)
        try:
            await asyncio.sleep(idle_s)
            outcome = await sender.source.probe_request(
                opening,
                http_request(url),
                server_name=url.host if url.scheme == "https" else "",
                insecure=self._is_insecure,
                timeout_s=timeout_s,
            )
        finally:
            served = await self._node.probe_watched(opening)
        request = requested(opening, outcome, handshake=(), later=())
        if outcome["result"] == "timeout" and served["has_arrived"]:
            # The watch measures until a response starts, but its body may have stalled.
            served = {**served, "busy_s": max(served["busy_s"], timeout_s)}
        exchange = replace(
            request.exchange,
            address=self._request.address,
            port=self._request.port,
            endpoint=self._request.endpoint,
            endpoint_port=self._request.endpoint_port,
        )
        return _Repetition(request._replace(exchange=exchange), served)


def _is_bad_gateway(repetition: _Repetition) -> bool:
    return repetition.request.exchange.http_status == HTTPStatus.BAD_GATEWAY
