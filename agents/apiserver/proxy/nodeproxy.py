"""Finds the kubelet of a pod or node, holds the session to kubelets, and streams logs."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Final, NamedTuple

import aiohttp

from podwire.agents.apiserver.config import WATCH_LIVENESS_S
from podwire.agents.apiserver.protocol.streaming import stream
from podwire.agents.apiserver.proxy.routes import kubelet_address
from podwire.agents.apiserver.proxy.tunnel import kubelet_tls
from podwire.emulator.base.tls.support import SCHEME
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request, internal
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.net.aio.stack_http import ExactRequest, StackConnector

if TYPE_CHECKING:
    import logging
    import ssl
    from collections.abc import Iterable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.protocol.streaming import Write
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry

CONNECT_TIMEOUT_S: Final = 5.0
_LOG_PARAMETERS: Final = (
    "follow", "previous", "sinceSeconds", "sinceTime", "timestamps", "tailLines", "limitBytes",
    "stream",
)  # fmt: skip


class Target(NamedTuple):
    """A container and the kubelet of its node."""

    base: str
    namespace: str
    pod: str
    container: str

    def url(self, verb: str) -> str:
        """The kubelet's endpoint for a verb."""
        return f"{self.base}/{verb}/{self.namespace}/{self.pod}/{self.container}"


class NodeProxy:
    """Sends requests to kubelets, with the cluster's token."""

    def __init__(
        self, lister: Lister, registry: Registry, token: str, ca: str, log: logging.Logger
    ) -> None:
        self._lister = lister
        self._registry = registry
        self._token = token
        self._ca = ca
        self._log = log
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        """Close connections to kubelets."""
        if self._session is not None:
            await self._session.close()

    @functools.cached_property
    def tls(self) -> ssl.SSLContext:
        """The context for connections to kubelets."""
        return kubelet_tls(self._ca)

    @property
    def authorization(self) -> str:
        """The header by which kubelets know the API server."""
        return f"Bearer {self._token}"

    @property
    def session(self) -> aiohttp.ClientSession:
        """The client session, made when first needed."""
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=StackConnector(HostNetwork(), ssl=self.tls, limit=0),
                headers={"Authorization": self.authorization},
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_TIMEOUT_S),
                auto_decompress=False,
                request_class=ExactRequest,
            )
        return self._session

    def target(self, call: Call, pod: Object) -> Target:
        """Where a pod's container runs; StatusError 400 or 500."""
        container = call.request.connection.query.get("container") or ""
        names = [
            str(c.get("name"))
            for key in ("containers", "initContainers", "ephemeralContainers")
            for c in items(pod, "spec", key)
        ]
        main = [str(c.get("name")) for c in items(pod, "spec", "containers")]
        if not container:
            if len(main) != 1:
                raise bad_request(
                    f"a container name must be specified for pod {call.name}, choose one of: "
                    f"[{' '.join(main)}]"
                )
            container = main[0]
        elif container not in names:
            raise bad_request(f"container {container} is not valid for pod {call.name}")
        return Target(self.kubelet(pod, call.name), call.namespace, call.name, container)

    def kubelet(self, pod: Object, name: str) -> str:
        """The base URL of the pod's kubelet; StatusError."""
        return self.kubelet_of(node_of(pod, name))

    async def stored(self, plural: str, namespace: str, name: str) -> Object:
        """An object of the core group; StatusError 404."""
        return await self._lister.current(self._registry.get("", "v1", plural), namespace, name)

    def peek(self, plural: str, namespace: str, name: str) -> Object | None:
        """The cached object, None if there is none."""
        return self._lister.peek(self._registry.get("", "v1", plural), namespace, name)

    def all(self, plural: str) -> Iterable[Object]:
        """The cached objects of the core group, in all namespaces."""
        return self._lister.all(self._registry.get("", "v1", plural))

    def kubelet_of(self, node_name: str) -> str:
        """The base URL of a node's kubelet; StatusError 404 or 500."""
        return f"{SCHEME}://{join_host_port(*kubelet_address(self, node_name))}"

    async def logs(self, call: Call, target: Target) -> web.StreamResponse:
        """Stream a container's log from its kubelet."""
        connection = call.request.connection
        parameters = {
            k: call.request.connection.query[k]
            for k in _LOG_PARAMETERS
            if call.request.connection.query.get(k)
        }
        url = target.url("containerLogs")
        try:
            upstream = await self.session.get(url, params=parameters)
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            raise internal(f'Get "{url}": {str(error) or type(error).__name__}') from None

        async def produce(write: Write) -> None:
            try:
                while (chunk := await next_chunk(upstream, connection)) is not None:
                    await write(chunk)
            except aiohttp.ClientError as error:
                self._log.info(
                    "log stream of %s/%s closed: %s", target.namespace, target.pod, error
                )

        try:
            if upstream.status != 200:
                text = (await upstream.text()).strip()
                code = upstream.status
                reason = {400: "BadRequest", 404: "NotFound"}.get(code, "InternalError")
                raise StatusError(code, reason, text or f"kubelet returned status {code}")
            return await stream(connection, "text/plain", produce)
        finally:
            upstream.close()


def node_of(pod: Object, name: str) -> str:
    """Return the name of a pod's node; raises StatusError 400."""
    node_name = dig(pod, "spec", "nodeName")
    if not node_name:
        raise bad_request(f"pod {name} does not have a host assigned")
    return str(node_name)


async def next_chunk(upstream: aiohttp.ClientResponse, request: web.BaseRequest) -> bytes | None:
    """Return more of a relayed response; None at its end or when the client has left."""
    while True:
        try:
            async with asyncio.timeout(WATCH_LIVENESS_S):
                return await upstream.content.readany() or None
        except TimeoutError:
            if request.transport is None:
                return None
