"""Runs a controller's configuration for a request, to find the servers that it would ask."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.patterns import Pattern
from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.ingress.program import NGINX_VERSION
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.proxy import request_headers
from podwire.emulator.userland.nginx.core.response import Forward
from podwire.emulator.userland.nginx.core.site import NginxSite
from podwire.emulator.userland.nginx.core.syntax import ConfigError
from podwire.emulator.userland.nginx.core.variables import Request
from podwire.emulator.userland.nginx.programs import CONFIG

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.host.control.node_messages import Backend, Url
    from podwire.emulator.userland.nginx.core.syntax import Files


def backends(files: Files, server: tuple[str, int], urls: Iterable[Url]) -> list[Backend | None]:
    """Return the backend of each URL; None where the controller at ``server`` responds itself."""
    try:
        config = load(files, CONFIG, Pattern, prefix="/etc/nginx", extra="", warn=lambda _: None)
    except ConfigError:  # the controller has not written it yet
        return []
    if all(each.port != server[1] for each in config.listens):
        return []
    upstreams = config.upstreams({each.host: [unbracketed(each.host)] for each in config.names})
    site = NginxSite(config, upstreams, files=files, hostname="", version=NGINX_VERSION)
    return [_backend(site, server, *each) for each in urls]


def _backend(
    site: NginxSite, server: tuple[str, int], scheme: str, host: str, path: str
) -> Backend | None:
    tls = ("TLSv1.3", "", host) if scheme == "https" else ("", "", "")
    request = Request("GET", path, "HTTP/1.1", (("Host", host),), server, server, 0, "", tls=tls)
    visit = site.visit(request, 0.0)
    forward = visit.begin()
    if not isinstance(forward, Forward) or forward.upstream is None:
        return None
    sent_host = dict(request_headers(visit)).get("Host", host)
    return {
        "upstream": forward.upstream.name,
        "servers": [(each.host, each.port) for each in forward.upstream.peers],
        "url": ("https" if forward.tls else "http", sent_host, forward.target),
        "connect_s": forward.connect_s,
    }
