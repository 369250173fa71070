"""echoserver: nginx with a page that shows the request, in two forms over the years."""

from __future__ import annotations

import html
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.emulator.base.http_head import to_bytes, to_text
from podwire.emulator.net.addr import without_port
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.go_program import listen_and_serve
from podwire.emulator.userland.workloads.httpd import body_of, peer_of
from podwire.emulator.userland.workloads.image import (
    ETC_FILES,
    KUBERNETES_REGISTRIES,
    Image,
    version_of,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.workloads.context import ContainerContext, Program

PORT: Final = 8080
# Up to this tag the page has the older form.
LAST_OLD: Final = (1, 4)
NO_BODY: Final = "-no body in request-"
_POD: Final = (
    ("node name", "NODE_NAME"),
    ("pod name", "POD_NAME"),
    ("pod namespace", "POD_NAMESPACE"),
    ("pod IP", "POD_IP"),
)


def _numbers(tag: str) -> tuple[int, ...]:
    """The numbers in a tag; ``latest`` is newer than all others."""
    return tuple(map(int, version_of(tag).split("."))) if version_of(tag) else (99,)


def _request_lines(request: web.BaseRequest) -> dict[str, str]:
    """What both forms show of a request."""
    version = request.version
    host = without_port(request.headers.get("Host", ""))
    return {
        "client_address": peer_of(request)[0],
        "method": request.method,
        "real path": request.raw_path,
        "query": request.raw_path.partition("?")[2],
        "request_version": f"{version.major}.{version.minor}",
        "request_scheme": "http",
        "request_uri": f"http://{host}:{PORT}{request.raw_path}",
    }


def _header_lines(request: web.BaseRequest) -> list[str]:
    return sorted(f"{name.lower()}={value}" for name, value in request.headers.items())


def old_page(request: web.BaseRequest, body: str) -> str:
    """The page of version 1.4 and those before."""
    shown = _request_lines(request)
    shown["query"] = shown["query"] or "nil"
    del shown["request_scheme"]
    client = [f"{name.replace('method', 'command')}={value}" for name, value in shown.items()]
    return "\n".join(
        (
            "CLIENT VALUES:",
            *client,
            "",
            "SERVER VALUES:",
            "server_version=nginx: 1.10.0 - lua: 10001",
            "",
            "HEADERS RECEIVED:",
            *_header_lines(request),
            "BODY:",
            body or NO_BODY,
        )
    )


def page(
    request: web.BaseRequest, body: str, env: Mapping[str, str], hostname: str, server: str
) -> str:
    """The page of later versions, which escapes for HTML although it is plain text."""
    pod = [f"\t{label}:\t{env.get(name, 'N/A')}" for label, name in _POD]
    lines = (
        "",
        "",
        f"Hostname: {hostname}",
        "",
        "Pod Information:",
        *(pod if "POD_NAME" in env else ["\t-no pod information available-"]),
        "",
        "Server values:",
        f"\tserver_version=nginx: {server}",
        "",
        "Request Information:",
        *(f"\t{name}={value}" for name, value in _request_lines(request).items()),
        "",
        "Request Headers:",
        *(f"\t{line}" for line in _header_lines(request)),
        "",
        "Request Body:",
        body or f"\t{NO_BODY}",
    )
    return "".join(f"{html.escape(line).replace('&#x27;', '&#39;')}\n" for line in lines) + "\n"


def _program(tag: str) -> Program:
    old = _numbers(tag) <= LAST_OLD
    server = "1.13.3 - lua: 10008" if _numbers(tag) < (2,) else "1.12.2 - lua: 10010"

    async def run(ctx: ContainerContext) -> int:
        """Show each request on port 8080."""

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            body = to_text(await body_of(request))
            if old:
                text = old_page(request, body)
            else:
                text = page(request, body, ctx.env, ctx.hostname, server)
            headers = {"Content-Type": "text/plain", "Server": "echoserver"}
            return web.Response(body=to_bytes(text), headers=headers)

        return await listen_and_serve(ctx, handle, PORT, is_dual=False)

    return run


def _at_tag(image: Image, tag: str) -> Image:
    return replace(image, programs={"run.sh": checked(_program(tag))})


IMAGE: Final = Image(
    names=(
        *(f"{registry}/echoserver" for registry in KUBERNETES_REGISTRIES),
        "registry.k8s.io/e2e-test-images/echoserver",
        "gcr.io/kubernetes-e2e-test-images/echoserver",
    ),
    size_bytes=95_000_000,
    cmd=("/usr/local/bin/run.sh",),
    exposed_ports=("8080/tcp",),
    style="gnu",
    files=ETC_FILES,
    at_tag=_at_tag,
    summary="echoes the request",
)
