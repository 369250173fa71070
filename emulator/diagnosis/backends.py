"""Continues a trace from the proxies of an Ingress controller or a Gateway to their backends."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.diagnosis.core.attempt import Client, Destination
from podwire.emulator.diagnosis.core.exchanges import arrival
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.prober import PATIENT_TIMEOUT_S, Prober
from podwire.emulator.diagnosis.targets import Target
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.gateway.matching import Request
from podwire.emulator.kube.gateway.tracing import Decision, follow

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.kube.gateway.references import Backend

# Pairs of a proxy's replica and a backend.
MAX_LEGS: Final = 32


class _Leg(NamedTuple):
    """A backend that gets a ``share`` of a URL's requests; ``connect_s`` is 0 without retries."""

    url: Destination
    client: Client
    target: Target
    connect_s: float
    share: float = 1.0
    decision: Decision | None = None


async def with_backend(prober: Prober, target: Target, attempt: Attempt) -> Attempt:
    """Add a Gateway's decision, and a proxy's first attempt whose failure reaches the client."""
    request = next((each for each in attempt.exchanges if each.purpose == "request"), None)
    if request is None or request.tls_reason == "CERTIFICATE_VERIFY_FAILED":
        return replace(attempt, decision=target.reason and Decision(reason=target.reason))
    urls = (attempt.destination,) if request.failed else target.requests or (attempt.destination,)
    legs: list[_Leg] = []
    with contextlib.suppress(ApiUnreachableError):
        attempt, legs = await _at_gateway(prober, attempt, request, urls)
    if request.result == "tls-error" or (attempt.decision and attempt.decision.reason):
        return attempt
    legs = legs or [each async for each in _ingress_legs(prober, attempt, urls)]
    if len(legs) > MAX_LEGS:
        prober.notes.append(f"only {MAX_LEGS} of {len(legs)} paths to backends were tried")
    for index, (url, client, backend, connect_s, weight, decision) in enumerate(legs[:MAX_LEGS]):
        options = prober.options._replace(insecure=True)
        own = Prober(prober.sender.of_client(client), prober.targets, options)
        leg = await own.attempt(backend)
        prober.notes += own.notes
        if not leg.share:
            continue
        failed = next(each for each in leg.exchanges if each.failed)
        if request.failed or not _is_hidden(leg, connect_s):
            prober.probes += own.probes
            leg = replace(leg, client=client.of_version(version_of(failed.address)))
            # The replicas before this one work, and the others are assumed to be like it.
            replicas = [at for at, e in enumerate(legs) if (e.url, e.target) == (url, backend)]
            share = weight * leg.share * sum(at >= index for at in replicas) / len(replicas)
            attempt = replace(attempt, decision=decision, proxy=client)
            return replace(attempt, destination=url, backend=leg, share=share)
        prober.notes.append(
            f"{client.label} gets no response from {failed.endpoint} of Service "
            f"{backend.destination.name}, and retries with another endpoint"
        )
    return attempt


async def _at_gateway(
    prober: Prober, attempt: Attempt, request: Exchange, urls: tuple[Destination, ...]
) -> tuple[Attempt, list[_Leg]]:
    """Follow each URL at each endpoint that is a Gateway, up to the first that it fails."""
    world, legs = await prober.targets.world(), dict[object, _Leg]()
    for connect in attempt.made_for("connect") if attempt.destination.kind != "Ingress" else ():
        proxy = None
        for url in urls:
            sent = Request(url.port, url.host, url.path, headers=url.headers)
            if (decision := follow(world, sent, connect.receiver)) is None:
                continue
            proxy = proxy or await _receiver(prober, connect)
            if decision.applies(request.http_status, is_tls_error=request.result == "tls-error"):
                attempt = replace(attempt, destination=url, decision=decision, proxy=proxy)
                return _failed(prober, attempt, request, decision), []
            # The response disproves an error that the objects predict.
            if attempt.decision is None and not decision.reason and request.result != "tls-error":
                attempt = replace(attempt, decision=decision, proxy=proxy)
            for backend, share in decision.backends:
                target, retry_s = _backend(decision, backend, proxy), decision.connect_s
                leg = _Leg(url, proxy, target, retry_s, share, decision)
                legs.setdefault((proxy, backend[:3]), leg)
    return attempt, [*legs.values()]


async def _receiver(prober: Prober, connect: Exchange) -> Client:
    node, address = (arrival(connect.steps) or {"node": ""})["node"], connect.receiver[0]
    for pod in await prober.targets.pods_at(address):
        if not pod["spec"].get("hostNetwork") and not is_finished(pod):
            name, node = name_of(pod), prober.targets.machine(pod["spec"]["nodeName"])
            return Client(name, node, address, name, namespace_of(pod), pod_ips(pod))
    return Client(node, node or prober.sender.client.node, address, addresses=(address,))


def _backend(decision: Decision, backend: Backend, proxy: Client) -> Target:
    (namespace, name, *_), sent = backend, decision.request
    wanted = Destination(name, name, 0, "tcp", "", "", "Service", name, namespace)
    if sent is not None:
        wanted = wanted._replace(host=sent.host, scheme="http", path=sent.target)
    versions = {*map(version_of, proxy.addresses)}
    servers = tuple(each for each in backend.endpoints if version_of(each[0]) in versions)
    return Target(wanted, servers=servers)


def _failed(prober: Prober, attempt: Attempt, request: Exchange, decision: Decision) -> Attempt:
    """Turn the request into a failure; it may have been lucky, or have got a 404."""
    text = request.text
    if decision.share < 1 and not request.failed:
        text = f"response: HTTP {decision.status} to some requests"
    failed = request if request.failed else replace(request, result="http-error", text=text)
    prober.probes = [
        e._replace(exchange=failed) if e.exchange is request else e for e in prober.probes
    ]
    exchanges = tuple(failed if each is request else each for each in attempt.exchanges)
    return replace(attempt, exchanges=exchanges, share=decision.share)


async def _ingress_legs(
    prober: Prober, attempt: Attempt, urls: tuple[Destination, ...]
) -> AsyncIterator[_Leg]:
    """Ask each endpoint that is a controller for its backends, each with its first URL."""
    asked = [(each.scheme, each.host, each.path) for each in urls]
    for connect in attempt.exchanges:
        if connect.purpose != "connect" or (arrived := arrival(connect.steps)) is None:
            continue
        node, seen = arrived["node"], set()
        found = await prober.sender.nodes[node].probe_backends(
            connect.endpoint, connect.endpoint_port, asked
        )
        for url, backend in zip(urls, found["backends"] if found else (), strict=False):
            if found and backend and backend["upstream"] not in seen:
                seen.add(backend["upstream"])
                pod, own = found["pod"], tuple(found["addresses"])
                client = Client(pod, node, own[0], pod, found["namespace"], own)
                scheme, host, path = backend["url"]
                name, namespace = await prober.targets.service_of(backend["upstream"])
                wanted = Destination(name, host, 0, "tcp", scheme, path, "Service", name, namespace)
                servers = tuple((address, port) for address, port in backend["servers"])
                yield _Leg(url, client, Target(wanted, servers=servers), backend["connect_s"])


def _is_hidden(leg: Attempt, connect_s: float) -> bool:
    """Whether the proxy finds a working endpoint before its client gives up."""
    failed = [each for each in leg.exchanges if each.failed]
    silent = [each for each in failed if each.result == "timeout"]
    if any(each.http_status for each in failed) or any(e.purpose != "connect" for e in silent):
        return False
    has_other = {each.endpoint for each in leg.exchanges} - {each.endpoint for each in failed}
    return bool(has_other and connect_s) and len(silent) * connect_s < PATIENT_TIMEOUT_S
