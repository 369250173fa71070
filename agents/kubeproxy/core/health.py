"""kube-proxy's responses to health checks; pure."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.client.meta import format_time

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.kubeproxy.core.model import Backends


class ServiceHealth(NamedTuple):
    """A Service, and how many ready endpoints it has on this node."""

    namespace: str
    name: str
    endpoints: int


def local_endpoints(backends: Iterable[Backends]) -> int:
    """The addresses on this node that are ready, each counted once."""
    return len(
        {each.ip for some in backends for each in some.every() if each.is_local and each.ready}
    )


def _response(status: int, body: Any, *headers: str) -> bytes:
    text = json.dumps(body, indent="\t")
    reason = "OK" if status == 200 else "Service Unavailable"
    lines = [
        f"HTTP/1.1 {status} {reason}",
        "Content-Type: application/json",
        "X-Content-Type-Options: nosniff",
        f"Content-Length: {len(text)}",
        "Connection: close",
        *headers,
    ]
    return "\r\n".join([*lines, "", text]).encode()


def service_response(service: ServiceHealth) -> bytes:
    """The response at a healthCheckNodePort: 200 if this node takes the Service's traffic."""
    body = {
        "service": {"namespace": service.namespace, "name": service.name},
        "localEndpoints": service.endpoints,
        "serviceProxyHealthy": True,
    }
    weight = f"X-Load-Balancing-Endpoint-Weight: {service.endpoints}"
    return _response(200 if service.endpoints else 503, body, weight)


def mode_response(target: str, mode: str) -> bytes:
    """The response at kube-proxy's port for metrics, of which only the mode is there."""
    status, text = "200 OK", mode
    if target != "/proxyMode":
        status, text = "404 Not Found", "not emulated: this port serves only /proxyMode\n"
    head = f"HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close"
    return f"{head}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()


def healthz_response(now: float) -> bytes:
    """The response of kube-proxy's own ``/healthz``."""
    at = format_time(now)
    return _response(200, {"lastUpdated": at, "currentTime": at, "nodeEligible": True})
