"""Continues a trace from the replicas of an Ingress controller to their backends."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.attempt import Client, Destination
from podwire.emulator.diagnosis.core.exchanges import arrival
from podwire.emulator.diagnosis.core.families import version_of
from podwire.emulator.diagnosis.prober import PATIENT_TIMEOUT_S, Prober
from podwire.emulator.diagnosis.targets import Target

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.host.control.node_messages import Backend

# Pairs of a controller's replica and a backend.
MAX_LEGS: Final = 32


async def with_backend(prober: Prober, target: Target, attempt: Attempt) -> Attempt:
    """Add the first attempt of a controller whose failure reaches the client."""
    request = next((each for each in attempt.exchanges if each.purpose == "request"), None)
    if request is None or request.result == "tls-error":
        return attempt
    urls = (attempt.destination,) if request.failed else target.requests or (attempt.destination,)
    legs = [each async for each in _legs(prober, attempt, urls)]
    if len(legs) > MAX_LEGS:
        prober.notes.append(f"only {MAX_LEGS} of {len(legs)} paths to backends were tried")
    for index, (url, client, backend) in enumerate(legs[:MAX_LEGS]):
        scheme, host, path = backend["url"]
        name, namespace = await prober.targets.service_of(backend["upstream"])
        wanted = Destination(name, host, 0, "tcp", scheme, path, "Service", name, namespace)
        options = prober.options._replace(insecure=True)
        own = Prober(prober.sender.of_client(client), prober.targets, options)
        servers = tuple((address, port) for address, port in backend["servers"])
        leg = await own.attempt(Target(wanted, servers=servers))
        prober.notes += own.notes
        if not leg.share:
            continue
        if request.failed or not _is_hidden(leg, backend):
            prober.probes += own.probes
            address = next(each.address for each in leg.exchanges if each.failed)
            leg = replace(leg, client=client.of_version(version_of(address)))
            # The replicas before this one work, and the others are assumed to be like it.
            replicas = [at for at, each in enumerate(legs) if each[0] == url]
            share = leg.share * sum(at >= index for at in replicas) / len(replicas)
            return replace(attempt, destination=url, backend=leg, share=share)
        failed = next(each for each in leg.exchanges if each.failed)
        prober.notes.append(
            f"{client.label} gets no response from {failed.endpoint} of Service {name}, and "
            "retries with another endpoint"
        )
    return attempt


async def _legs(
    prober: Prober, attempt: Attempt, urls: tuple[Destination, ...]
) -> AsyncIterator[tuple[Destination, Client, Backend]]:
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
                yield url, client, backend


def _is_hidden(leg: Attempt, backend: Backend) -> bool:
    """Whether the controller finds a working endpoint before its client gives up."""
    failed = [each for each in leg.exchanges if each.failed]
    silent = [each for each in failed if each.result == "timeout"]
    if any(each.http_status for each in failed) or any(e.purpose != "connect" for e in silent):
        return False
    has_other = {each.endpoint for each in leg.exchanges} - {each.endpoint for each in failed}
    return bool(has_other) and len(silent) * backend["connect_s"] < PATIENT_TIMEOUT_S
