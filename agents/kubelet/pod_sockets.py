"""Pod sockets for programs that run outside the cluster, such as tests.

The program joins a running container: it uses the container's addresses, hostnames and DNS, and
its sockets are reset when the container exits.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.aio.socket_frames import Kind, frame
from podwire.emulator.net.aio.socket_server import SocketServer

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.aio.stack import StackNetwork


class PodSockets:
    """Serves the requests of ``net/aio/socket_server.py``, each with the ``pod`` it is for.

    Without a pod it is for the node itself.
    """

    def __init__(self, kubelet: Callable[[], Kubelet | None], node: StackNetwork) -> None:
        self._kubelet = kubelet
        self._node = node
        self._server = SocketServer()

    async def serve(
        self, call: Call, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Serve one socket until one of its ends is closed."""
        if not call.param("pod", str):
            await self._server.serve(call.params, self._node, reader, writer)
            return
        try:
            container = self._container(call.param("pod", str), call.param("container", str, ""))
        except PodwireError as error:
            writer.write(frame(Kind.HEAD, {"errno": 0, "text": str(error)}))
            return
        serving = container.spawn(
            self._server.serve(call.params, container.network, reader, writer), "sockets"
        )
        try:
            await asyncio.wait({serving})
            if not serving.cancelled():  # it is when the container exits
                serving.result()
        finally:
            serving.cancel()

    def _container(self, pod: str, name: str) -> Container:
        kubelet = self._kubelet()
        worker = None if kubelet is None else kubelet.find(*pod.split("/", 1))
        if worker is None:
            raise PodwireError(f"pod {pod!r} is not running on this node")
        running = worker.containers
        container = running.get(name) if name else next(iter(running.values()), None)
        if container is None:
            raise PodwireError(f"no container of pod {pod!r} is running")
        return container
