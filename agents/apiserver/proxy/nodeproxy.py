"""Finds the kubelet of a node, and holds the session to kubelets."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Final

import aiohttp

from podwire.agents.apiserver.config import WATCH_LIVENESS_S
from podwire.agents.apiserver.proxy.routes import kubelet_address
from podwire.agents.apiserver.proxy.tunnel import kubelet_tls
from podwire.emulator.base.tls.support import SCHEME
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.host_network import HostNetwork
from podwire.emulator.net.aio.stack_http import ExactRequest, StackConnector

if TYPE_CHECKING:
    import ssl
    from collections.abc import Awaitable, Callable, Iterable

    from aiohttp import web

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry

    # Runs admission for a connection; takes and returns the members of its options.
    type Admit = Callable[[Call, Object], Awaitable[Object]]

CONNECT_TIMEOUT_S: Final = 5.0
_REASONS: Final = {400: "BadRequest", 403: "Forbidden", 404: "NotFound"}


class NodeProxy:
    """Sends requests to kubelets, with the cluster's token."""

    def __init__(self, lister: Lister, registry: Registry, token: str, ca: str) -> None:
        self._lister = lister
        self._registry = registry
        # The header by which kubelets know the API server.
        self.authorization = f"Bearer {token}"
        self._ca = ca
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


def node_of(pod: Object) -> str:
    """Return the name of a pod's node; raises StatusError 400."""
    if node_name := dig(pod, "spec", "nodeName"):
        return str(node_name)
    raise bad_request(f"pod {pod['metadata']['name']} does not have a host assigned")


def kubelet_error(code: int, text: str) -> StatusError:
    """Return a kubelet's refusal as a Status."""
    reason = _REASONS.get(code, "InternalError")
    return StatusError(code, reason, text or f"kubelet returned status {code}")


def cause_of(error: Exception) -> str:
    """Return why a request has failed; a timeout has no text."""
    return str(error) or type(error).__name__


async def next_chunk(upstream: aiohttp.ClientResponse, request: web.BaseRequest) -> bytes | None:
    """Return more of a relayed response; None at its end or when the client has left."""
    while True:
        try:
            async with asyncio.timeout(WATCH_LIVENESS_S):
                return await upstream.content.readany() or None
        except TimeoutError:
            if request.transport is None:
                return None
