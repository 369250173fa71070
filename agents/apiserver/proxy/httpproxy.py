"""Proxies HTTP into the cluster: ``pods|services|nodes/NAME/proxy/PATH``.

NAME may be ``scheme:name:port``.  Requests for a node go to its kubelet; those for pods and
Services go through the kubelet that routes.py chooses (agents/kubelet/api/http_proxy.py).

Source: k8s.io/kubernetes pkg/registry/core/{pod,service,node}, k8s.io/apimachinery util/proxy.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

import aiohttp
from aiohttp import web
from yarl import URL

from podwire.agents.apiserver.proxy.nodeproxy import cause_of, next_chunk, node_of
from podwire.agents.apiserver.proxy.routes import connecting_node, service_endpoint
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.pod_options import ProxyOptions
from podwire.emulator.kube.apimachinery.status import bad_request, unavailable
from podwire.emulator.kube.streaming.proxy_headers import UNREACHED
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.stack_http import StreamResponse

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.proxy.nodeproxy import Admit, NodeProxy
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.proxiedlinks import Behind

# The client's credentials are for the API server only.
REQUESTS: Final = Forwarding(drops=("authorization", "host"), canonical_names=True)
_RESPONSES: Final = Forwarding()
# A longer page keeps its links as they are; upstream holds any page in memory.
LONGEST_PAGE: Final = 1 << 20


class Address(NamedTuple):
    """The target of a request: the kubelet's base URL, and the path there."""

    kubelet: str
    prefix: str


class BrokenOffError(ConnectionResetError):
    """The proxied response was interrupted after its status had been sent to the client."""


def split_name(text: str) -> tuple[str, str, str]:
    """(scheme, name, port) of ``[scheme:]name[:port]``; StatusError 400."""
    parts = text.split(":")
    match parts:
        case [name]:
            return "http", name, ""
        case [name, port]:
            return "http", name, port
        case [scheme, name, port] if scheme in ("", "http", "https"):
            return scheme or "http", name, port
    raise bad_request(f'invalid service request "{text}"')


async def serve(nodes: NodeProxy, call: Call, admit: Admit) -> web.StreamResponse:
    """Forward a request and its response.  StatusError 400, 404 or 503."""
    from podwire.emulator.kube.apimachinery.proxiedlinks import Behind

    request = call.request.connection
    # /api/v1/nodes/NAME/proxy/… or /api/v1/namespaces/NAMESPACE/pods/NAME/proxy/…
    before = 8 if call.namespace else 6
    prefix = "/".join(request.path.split("/", before)[:before])
    options = ProxyOptions(request.path.removeprefix(prefix))
    await admit(call, options.as_object())
    query = f"?{raw}" if (raw := request.rel_url.raw_query_string) else ""
    if not options.path and request.method in ("GET", "HEAD"):
        return web.Response(status=301, headers={"Location": f"{request.path}/{query}"})
    scheme, name, port = split_name(call.name)
    obj = await nodes.stored(call.resource.plural, call.namespace, name)
    match call.resource.plural:
        case "nodes":
            address = Address(nodes.kubelet_of(name), "")
        case "pods":
            address = _pod(nodes, obj, scheme, name, port)
        case _:
            address = service_address(nodes, obj, scheme, port)
    after = "/" + "".join(request.raw_path.partition("?")[0].split("/", before)[before:])
    url = URL(f"{address.kubelet}{address.prefix}{after}{query}", encoded=True)
    host, _, number = address.prefix.removeprefix(f"/proxy/{scheme}/").partition("/")
    target = join_host_port(host, number) if host else ""
    behind = Behind(prefix, target, request.host)
    try:
        headers = REQUESTS.apply(request.headers.items())
        return await forward(request, nodes.session, url, headers, behind=behind)
    except BrokenOffError:
        raise
    except (aiohttp.ClientError, OSError) as error:
        raise unavailable(f"error trying to reach service: {cause_of(error)}") from None


def _pod(nodes: NodeProxy, pod: Object, scheme: str, name: str, port: str) -> Address:
    ip = dig(pod, "status", "podIP")
    if not ip:
        raise bad_request("address not allowed")
    declared = [each for c in items(pod, "spec", "containers") for each in items(c, "ports")]
    if not port:
        port = str(declared[0]["containerPort"]) if declared else "80"
    elif not port.isdigit():
        named = [each["containerPort"] for each in declared if each.get("name") == port]
        if not named:
            raise bad_request(f'no port named "{port}" in pod "{name}"')
        port = str(named[0])
    node = connecting_node(nodes, node_of(pod))
    return Address(nodes.kubelet_of(node), f"/proxy/{scheme}/{ip}/{port}")


def service_address(nodes: NodeProxy, service: Object, scheme: str, port: str) -> Address:
    """Return the proxy address of a Service's ready endpoint; StatusError 503 if there is none."""
    node, ip, number = service_endpoint(nodes, service, port)
    return Address(nodes.kubelet_of(node), f"/proxy/{scheme}/{ip}/{number}")


async def forward(
    request: web.BaseRequest,
    session: aiohttp.ClientSession,
    url: URL,
    headers: Iterable[tuple[str, str]],
    *,
    behind: Behind | None = None,
    **options: Any,
) -> web.StreamResponse:
    """Forward a request and stream its response; with ``behind``, rewrite redirects and links.

    Raises BrokenOffError if the response ends too early, and aiohttp's errors or StatusError 503 if
    there is none.
    ``headers`` are those that ``REQUESTS`` has passed, and the caller's own.
    """
    sent = [*headers]
    if request.content_length is not None:
        sent.append(("Content-Length", str(request.content_length)))
    body = request.content if request.can_read_body else None
    upstream = await session.request(
        request.method,
        url,
        headers=sent,
        data=body,
        allow_redirects=False,
        skip_auto_headers=("Accept", "Content-Type", "User-Agent"),
        **options,
    )
    response = StreamResponse(status=upstream.status, reason=upstream.reason)
    try:
        if behind and UNREACHED in upstream.headers:
            # As a Status, so that kubectl shows the reason.
            reason = await upstream.content.read(LONGEST_PAGE)
            raise unavailable(reason.decode(errors="replace"))
        response.headers.extend(_RESPONSES.apply(upstream.headers.items()))
        page = b""
        if behind and "Location" in upstream.headers:
            response.headers["Location"] = behind.link(upstream.headers["Location"])
        elif behind and upstream.content_type == "text/html":
            while len(page) <= LONGEST_PAGE:
                if (chunk := await next_chunk(upstream, request)) is None:
                    text = behind.page(page.decode(errors="surrogateescape"))
                    page = text.encode(errors="surrogateescape")
                    break
                page += chunk
        await response.prepare(request)
        if page:
            await response.write(page)
        while (chunk := await next_chunk(upstream, request)) is not None:
            await response.write(chunk)
        await response.write_eof()
        return response
    except aiohttp.ClientError as error:
        if not response.prepared:  # a page is read before any of it is sent
            raise
        # The status was sent already, so the error can only be shown by closing the connection.
        raise BrokenOffError(f"the response was interrupted: {error}") from None
    finally:
        upstream.close()
