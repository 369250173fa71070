"""A pod's ``log``, ``exec``, ``attach`` and ``portforward``, which its kubelet serves."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import aiohttp
from aiohttp import web

from podwire.agents.apiserver.protocol.streaming import stream
from podwire.agents.apiserver.proxy import portforward, streams
from podwire.agents.apiserver.proxy.nodeproxy import cause_of, kubelet_error, next_chunk, node_of
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.pod_options import (
    PodAttachOptions,
    PodExecOptions,
    PodLogOptions,
    PodPortForwardOptions,
    from_object,
)
from podwire.emulator.kube.apimachinery.status import bad_request, internal

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.protocol.streaming import Write
    from podwire.agents.apiserver.proxy.nodeproxy import Admit, NodeProxy
    from podwire.emulator.kube.apimachinery.objects import Object


async def serve(nodes: NodeProxy, call: Call, admit: Admit) -> web.StreamResponse:
    """Answer a request; raises StatusError before an upgrade."""
    if call.subresource == "log":
        return await _log(nodes, call, call.request.decode(PodLogOptions).validated(call.name))
    request, place = call.request.connection, f"{call.namespace}/{call.name}"
    if call.subresource == "portforward":
        ports = call.request.decode(PodPortForwardOptions)
        ports = from_object(PodPortForwardOptions, await admit(call, ports.as_object()))
        pod = await nodes.stored("pods", call.namespace, call.name)
        url = f"{nodes.kubelet_of(node_of(pod))}/portForward/{place}"
        return await portforward.serve(nodes, request, url, ports)
    kind = PodExecOptions if call.subresource == "exec" else PodAttachOptions
    options = from_object(kind, await admit(call, call.request.decode(kind).as_object()))
    pod = await nodes.stored("pods", call.namespace, call.name)
    path = f"{call.subresource}/{place}/{_container(pod, options.container)}"
    return await streams.serve(nodes, request, f"{nodes.kubelet_of(node_of(pod))}/{path}", options)


def _container(pod: Object, wanted: str) -> str:
    """Return the name of the requested container, or of the only one; raises StatusError 400."""
    name, main = pod["metadata"]["name"], items(pod, "spec", "containers")
    fields = ("initContainers", "containers", "ephemeralContainers")
    names = [str(each.get("name")) for field in fields for each in items(pod, "spec", field)]
    if wanted and wanted not in names:
        raise bad_request(f"container {wanted} is not valid for pod {name}")
    if not wanted and len(main) != 1:
        raise bad_request(
            f"a container name must be specified for pod {name}, choose one of: [{' '.join(names)}]"
        )
    return wanted or str(main[0]["name"])


async def _log(nodes: NodeProxy, call: Call, options: PodLogOptions) -> web.StreamResponse:
    pod = await nodes.stored("pods", call.namespace, call.name)
    path = f"containerLogs/{call.namespace}/{call.name}/{_container(pod, options.container)}"
    if not dig(pod, "spec", "nodeName"):
        return web.Response(status=204)
    request, url = call.request.connection, f"{nodes.kubelet_of(node_of(pod))}/{path}"
    try:
        upstream = await nodes.session.get(url, params=options.for_kubelet())
    except (aiohttp.ClientError, OSError) as error:
        text = f'Get "{url}": {cause_of(error)}'
        if options.insecure_skip_tls_verify_backend and isinstance(error, aiohttp.ClientSSLError):
            why = "an unverified kubelet would get the token of all kubelets"
            raise bad_request(f"{text}; insecureSkipTLSVerifyBackend is refused: {why}") from None
        raise internal(text) from None

    async def produce(write: Write) -> None:
        with contextlib.suppress(aiohttp.ClientError):  # the kubelet has ended
            while (chunk := await next_chunk(upstream, request)) is not None:
                await write(chunk)

    with contextlib.closing(upstream):
        if upstream.status != 200:
            raise kubelet_error(upstream.status, (await upstream.text()).strip())
        return await stream(request, "text/plain", produce)
