"""Continues a trace from the proxies of an Ingress controller or a Gateway to their backends.

A request through a proxy uses two connections, and the client's probes test only the first.  A
*leg* is the second one: from one replica of the proxy to one backend Service.  The legs of a
Gateway follow from its objects; an Ingress controller reports its own.  Each leg is probed with the
proxy as the client, until one has a failure that the proxy's retries do not hide.

If all legs work, the statuses of a rule's weighted backends are compared.  The legs may also be too
slow for the timeout of a Gateway's rule, so they are probed again with no more patience than that.
A failure on the path to a mirror is only a note.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.attempt import Client, Destination
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.packets.exchanges import arrival
from podwire.diagnosis.core.servers.responses import as_failed, is_error
from podwire.diagnosis.phases.shared import PATIENT_TIMEOUT_S
from podwire.diagnosis.prober import Prober
from podwire.diagnosis.targets import Target
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.gateway.matching import Request
from podwire.emulator.kube.gateway.tracing import Decision, follow

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.emulator.host.control.node_messages import Backend as IngressBackend
    from podwire.emulator.kube.gateway.references import Backend
    from podwire.emulator.kube.gateway.timeout_reasons import TimeLimit

# Pairs of a proxy's replica and a backend.
MAX_LEGS: Final = 32
# A proxy's retries hide a silent endpoint only if they delay a request no more than this.  Many
# clients and health checks give up after a few seconds.
MAX_RETRY_DELAY_S: Final = 2.0


class _Leg(NamedTuple):
    """The path from a ``proxy`` to a ``backend`` that gets a ``share`` of a URL's requests."""

    url: Destination
    proxy: Client
    backend: Target
    # How long the proxy waits before it tries another endpoint; 0 if it does not retry.
    connect_s: float
    share: float = 1.0
    decision: Decision | None = None
    # The longest round trip to an endpoint, once it is measured.
    round_trip_s: float = 0.0
    # The proxy's attempt and its probes, if that has worked.
    served: Attempt | None = None
    probes: Sequence[Probed] = ()

    @property
    def time_limit(self) -> TimeLimit | None:
        """The timeout of the Gateway's rule, if it has one."""
        return self.decision.time_limit if self.decision else None

    def taken_by(self, attempt: Attempt) -> Attempt:
        """Return the client's attempt with this leg's URL, proxy and decision."""
        return replace(attempt, destination=self.url, decision=self.decision, proxy=self.proxy)


async def with_backend(prober: Prober, target: Target, attempt: Attempt) -> Attempt:
    """Add a Gateway's decision, and a proxy's first attempt whose failure reaches the client."""
    requests = attempt.made_for("request")
    if not requests or requests[0].tls_reason == "CERTIFICATE_VERIFY_FAILED":
        return replace(attempt, decision=target.reason and Decision(reason=target.reason))
    request = requests[0]
    urls = target.requests
    if request.failed or not urls:
        urls = (attempt.destination,)
    legs: list[_Leg] = []
    with contextlib.suppress(ApiUnreachableError):
        attempt, legs = await _at_gateway(prober, attempt, request, urls)
    is_rejected_by_gateway = attempt.decision and attempt.decision.reason
    if request.result == "tls-error" or is_rejected_by_gateway:
        return attempt
    if not legs:
        legs = await _ingress_legs(prober, attempt, urls)
    return await _with_failed_leg(prober, attempt, request, legs)


async def _with_failed_leg(
    prober: Prober, attempt: Attempt, request: Exchange, legs: Sequence[_Leg]
) -> Attempt:
    """Probe the legs, and add the first one whose failure the client would see."""
    if len(legs) > MAX_LEGS:
        prober.notes.append(f"only {MAX_LEGS} of {len(legs)} paths to backends were tried")
    options = prober.options._replace(insecure=True)
    working = []
    for index, leg in enumerate(legs[:MAX_LEGS]):
        proxy_prober = Prober(prober.sender.of_client(leg.proxy), prober.targets, options)
        onward = await proxy_prober.attempt(leg.backend)
        prober.notes += proxy_prober.notes
        if not onward.share:
            attempt = replace(attempt, onward=(*attempt.onward, onward))
            round_trips = [connect.round_trip_s or 0.0 for connect in onward.made_for("connect")]
            probed = leg._replace(served=onward, probes=proxy_prober.probes)
            working.append(probed._replace(round_trip_s=max(round_trips, default=0.0)))
            continue
        failures = [exchange for exchange in onward.exchanges if exchange.failed]
        delay_s = None if request.failed else _retry_delay_s(onward, leg)
        if delay_s is not None:
            retry = (
                f"{leg.proxy.label} gets no response from {failures[0].endpoint} of Service "
                f"{leg.backend.destination.name}, and retries with another endpoint"
            )
            if delay_s <= (options.timeout_s or MAX_RETRY_DELAY_S):
                prober.notes.append(retry)
                continue
            prober.notes.append(f"{retry} after up to {delay_s:g} s, if the client waits that long")
        prober.probes += proxy_prober.probes
        if leg.time_limit and _has_timed_out(request) and failures[0].result == "timeout":
            prober.notes.append(leg.time_limit.note)
        # The replicas before this one work, and the others are assumed to be like it.
        failing_replicas = _count_replicas(leg, legs[index:])
        share = leg.share * onward.share * failing_replicas / _count_replicas(leg, legs)
        backend = replace(onward, client=leg.proxy.of_version(version_of(failures[0].address)))
        return replace(leg.taken_by(attempt), backend=backend, share=share)
    if odd := _odd_backend(working):
        return _with_odd_backend(prober, attempt, odd)
    return await _with_exceeded_limit(prober, attempt, request, working)


def _is_rejected(leg: _Leg) -> bool:
    """Return whether all endpoints of a working leg respond with an error status."""
    responses = leg.served.responses if leg.served else ()
    return bool(responses) and all(is_error(response.exchange) for response in responses)


def _odd_backend(legs: Sequence[_Leg]) -> _Leg | None:
    """Return a weighted backend that rejects a request which another one of its rule serves."""
    for leg in filter(_is_rejected, legs):
        for other in legs:
            if (other.url, other.proxy) == (leg.url, leg.proxy) and not _is_rejected(other):
                return leg
    return None


def _with_odd_backend(prober: Prober, attempt: Attempt, leg: _Leg) -> Attempt:
    """Add the attempt of a leg, in which the error status counts as a failure."""
    assert leg.served is not None
    *connects, last = leg.probes
    probes = [*connects, last._replace(exchange=as_failed(last.exchange))]
    prober.probes += probes
    backend = replace(
        leg.served,
        client=leg.proxy.of_version(version_of(last.exchange.address)),
        exchanges=tuple(probe.exchange for probe in probes),
        share=1.0,
    )
    others = tuple(other for other in attempt.onward if other is not leg.served)
    return replace(leg.taken_by(attempt), backend=backend, share=leg.share, onward=others)


def _has_timed_out(request: Exchange) -> bool:
    return request.http_status == HTTPStatus.GATEWAY_TIMEOUT


async def _with_exceeded_limit(
    prober: Prober, attempt: Attempt, request: Exchange, legs: Sequence[_Leg]
) -> Attempt:
    """Name a rule's timeout as the cause if one of the working legs is too slow for it."""
    if request.failed and not _has_timed_out(request):
        is_broken_off = request.result == "http-error" and not request.http_status
        if is_broken_off:
            prober.notes += [leg.time_limit.note for leg in legs if leg.time_limit]
        return attempt
    for leg in legs:
        if leg.decision is None or leg.time_limit is None:
            continue
        alternatives = [other for other in legs if other.url == leg.url]
        # Without a choice of endpoints, the real request has already tested the timeout.
        has_choice = len(alternatives) > 1 or len(leg.backend.servers) > 1
        slow_share = float(_has_timed_out(request))
        if has_choice:
            slow_share = await _slow_share(prober, leg, leg.time_limit.seconds)
        if not slow_share:
            continue
        service = f"Service {leg.backend.destination.name}"
        decision = leg.decision._replace(
            reason=leg.time_limit.why_exceeded(service, leg.round_trip_s),
            status=HTTPStatus.GATEWAY_TIMEOUT.value,
            # The other replicas of the proxy are assumed to be like this one.
            share=leg.share * slow_share,
        )
        attempt = replace(leg.taken_by(attempt), decision=decision)
        return _as_failure(prober, attempt, request, decision)
    return attempt


async def _slow_share(prober: Prober, leg: _Leg, limit_s: float) -> float:
    """Return the share of a working leg's requests that take longer than a limit."""
    if limit_s >= (prober.options.timeout_s or PATIENT_TIMEOUT_S):
        return 0.0
    options = prober.options._replace(timeout_s=limit_s)
    hurried = Prober(prober.sender.of_client(leg.proxy), prober.targets, options)
    onward = await hurried.attempt(leg.backend)
    for exchange in onward.exchanges:
        if exchange.result == "timeout" and exchange.purpose != "full-size":
            return onward.share
    return 0.0


def _count_replicas(leg: _Leg, legs: Sequence[_Leg]) -> int:
    """Return how many of ``legs`` pass the same URL to the same backend as ``leg``."""
    return len([other for other in legs if (other.url, other.backend) == (leg.url, leg.backend)])


def _retry_delay_s(onward: Attempt, leg: _Leg) -> float | None:
    """Return how long a proxy may need to find a working endpoint; None if it finds none."""
    connect_s = leg.connect_s
    failed = [exchange for exchange in onward.exchanges if exchange.failed]
    timeouts = [exchange for exchange in failed if exchange.result == "timeout"]
    # A proxy retries only connections that it cannot open.
    has_error_response = any(exchange.http_status for exchange in failed)
    hangs_after_connect = any(exchange.purpose != "connect" for exchange in timeouts)
    if has_error_response or hangs_after_connect or not connect_s:
        return None
    if leg.time_limit and not leg.time_limit.allows_retries(len(timeouts), connect_s):
        return None
    working = {exchange.endpoint for exchange in onward.exchanges}
    working -= {exchange.endpoint for exchange in failed}
    return len(timeouts) * connect_s if working else None


# Gateways


async def _at_gateway(
    prober: Prober, attempt: Attempt, request: Exchange, urls: tuple[Destination, ...]
) -> tuple[Attempt, list[_Leg]]:
    """Follow each URL at each endpoint that is a Gateway, up to the first URL that it fails.

    Returns the attempt with the Gateway's decision, and the legs if no URL fails.
    """
    snapshot = await prober.targets.gateway_snapshot()
    if attempt.destination.kind == "Ingress":
        return attempt, []
    is_tls_error = request.result == "tls-error"
    legs: dict[object, _Leg] = {}
    mirrors: dict[tuple[Client, Backend], None] = {}
    for connect in attempt.made_for("connect"):
        proxy = None
        for url in urls:
            sent = Request(url.port, url.host, url.path, headers=url.headers)
            decision = follow(snapshot, sent, connect.receiver)
            if decision is None:
                continue
            proxy = proxy or await receiver_of(prober, connect)
            prober.notes += decision.notes
            if decision.applies(request.http_status, is_tls_error=is_tls_error):
                attempt = replace(attempt, destination=url, decision=decision, proxy=proxy)
                return _as_failure(prober, attempt, request, decision), []
            # The response disproves an error that the objects predict.
            if attempt.decision is None and not decision.reason and not is_tls_error:
                attempt = replace(attempt, decision=decision, proxy=proxy)
            for backend, share in decision.backends:
                target = _gateway_backend(backend, proxy, decision.request_for(backend))
                leg = _Leg(url, proxy, target, decision.connect_s, share, decision)
                limit_s = decision.time_limit and decision.time_limit.seconds
                key = proxy, backend.namespace, backend.name, backend.port, limit_s
                legs.setdefault(key, leg)
            mirrors.update(dict.fromkeys((proxy, backend) for backend in decision.mirrors))
    if not is_tls_error:
        await _probe_mirrors(prober, [*mirrors])
    return attempt, list(legs.values())


async def _probe_mirrors(prober: Prober, mirrors: Sequence[tuple[Client, Backend]]) -> None:
    """Add a note for each mirror to which a proxy cannot connect."""
    if len(mirrors) > MAX_LEGS:
        prober.notes.append(f"only {MAX_LEGS} of {len(mirrors)} paths to mirrors were tried")
    for proxy, backend in mirrors[:MAX_LEGS]:
        proxy_prober = Prober(prober.sender.of_client(proxy), prober.targets, prober.options)
        onward = await proxy_prober.attempt(_gateway_backend(backend, proxy, sent=None))
        failures = [exchange for exchange in onward.exchanges if exchange.failed]
        if onward.share and failures:
            prober.notes.append(
                f"{proxy.label} cannot send copies to {failures[0].receiver[0]} of the mirror "
                f"Service {backend.name} ({failures[0].text}); clients are not affected"
            )


async def receiver_of(prober: Prober, connect: Exchange) -> Client:
    """Return the pod, or else the machine, that accepted a connection."""
    address, _ = connect.receiver
    for pod in await prober.targets.pods_at(address):
        if not pod["spec"].get("hostNetwork") and not is_finished(pod):
            return Client.of_pod(pod, prober.targets.machine(pod["spec"]["nodeName"]), address)
    delivery = arrival(connect.steps)
    node = delivery["node"] if delivery else ""
    machine = node or prober.sender.client.node
    return Client(node, machine, address, addresses=(address,), is_proxy=True)


def _service_destination(name: str, namespace: str) -> Destination:
    """Return a backend Service without a port, since each of its servers has its own."""
    return Destination(name, name, 0, "tcp", kind="Service", name=name, namespace=namespace)


def _gateway_backend(backend: Backend, proxy: Client, sent: Request | None) -> Target:
    """Return the endpoints of a backend that a proxy can reach, with the request that it sends."""
    destination = _service_destination(backend.name, backend.namespace)
    if sent is not None:
        destination = destination._replace(
            host=sent.host, scheme="http", path=sent.target, headers=sent.headers
        )
    versions = set(map(version_of, proxy.addresses))
    servers = tuple((ip, port) for ip, port in backend.endpoints if version_of(ip) in versions)
    return Target(destination, servers=servers)


def _as_failure(prober: Prober, attempt: Attempt, request: Exchange, decision: Decision) -> Attempt:
    """Mark a request as failed, as the Gateway's decision predicts.

    The request itself may have been lucky, or have got a 404, which alone is no failure.
    """
    failed = request
    if not request.failed:
        text = request.text
        if decision.share < 1:
            text = f"response: HTTP {decision.status} to some requests"
        failed = replace(request, result="http-error", text=text)
    for index, probe in enumerate(prober.probes):
        if probe.exchange is request:
            prober.probes[index] = probe._replace(exchange=failed)
    exchanges = tuple(failed if exchange is request else exchange for exchange in attempt.exchanges)
    return replace(attempt, exchanges=exchanges, share=decision.share)


# Ingress controllers


async def _ingress_legs(
    prober: Prober, attempt: Attempt, urls: tuple[Destination, ...]
) -> list[_Leg]:
    """Query each endpoint that is a controller for its backends, each with its first URL."""
    queried = [(url.scheme, url.host, url.path) for url in urls]
    legs = []
    for connect in attempt.made_for("connect"):
        delivery = arrival(connect.steps)
        if delivery is None:
            continue
        node = delivery["node"]
        controller = await prober.sender.nodes[node].probe_backends(
            connect.endpoint, connect.endpoint_port, queried
        )
        if not controller:
            continue
        upstreams = set()
        for url, backend in zip(urls, controller["backends"], strict=False):
            if not backend or backend["upstream"] in upstreams:
                continue
            upstreams.add(backend["upstream"])
            addresses = tuple(controller["addresses"])
            pod, namespace = controller["pod"], controller["namespace"]
            proxy = Client(pod, node, addresses[0], pod, namespace, addresses)
            target = await _ingress_backend(prober, backend)
            legs.append(_Leg(url, proxy, target, backend["connect_s"]))
    return legs


async def _ingress_backend(prober: Prober, backend: IngressBackend) -> Target:
    """Return the servers of a controller's upstream, with the request that it sends to them."""
    scheme, host, path = backend["url"]
    name, namespace = await prober.targets.service_of(backend["upstream"])
    destination = _service_destination(name, namespace)
    destination = destination._replace(host=host, scheme=scheme, path=path)
    servers = tuple((address, port) for address, port in backend["servers"])
    return Target(destination, servers=servers)
