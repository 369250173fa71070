"""The kubelet's API on port 10250: logs, exec, attach, port-forward, proxy, pods, health, metrics.

Every path but /healthz needs credentials; see ``access.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hashlib
import os
import ssl
from typing import TYPE_CHECKING, Any

from aiohttp import web

from podwire.agents.kubelet.api.access import rejection
from podwire.agents.kubelet.api.exec_stream import Window, asks_for_spdy, serve_streams
from podwire.agents.kubelet.api.http_proxy import HttpProxy
from podwire.agents.kubelet.api.port_forward import forward_connection, serve_port_forward
from podwire.agents.kubelet.api.tunnel import serve_tunnel
from podwire.agents.kubelet.core.texts import exec_failed
from podwire.agents.kubelet.logs import LogOptions, read_log
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.support import HAS_TLS
from podwire.emulator.base.usage import UNMEASURED, resident_bytes
from podwire.emulator.base.waits import until_readable
from podwire.emulator.kube.apimachinery.pod_options import (
    PodAttachOptions,
    PodExecOptions,
    PodLogOptions,
    PodPortForwardOptions,
)
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.aio.stack_http import ProxyAppRunner

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.container import Broadcast, Container
    from podwire.agents.kubelet.meter import Meter
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.host.gate import Gate
    from podwire.emulator.host.sockets.peer_uid import GuardedSocket, PeerUidCheck
    from podwire.emulator.kube.streaming.port_forward import ForwardedConnection
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_connector import Dialer
    from podwire.emulator.userland.program_io import ByteSink

    Find = Callable[[str, str], PodWorker | None]
    Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]

SHUTDOWN_S = 0.5
# The API server reaches pods through these paths; a real one needs no kubelet for that.
RELAYED = ("/proxy/", "/tunnel/")
# Connections that the kernel queues until they are accepted.
BACKLOG = 128


class KubeletServer:
    """Serves the API; ``find(namespace, name)`` returns the worker of a pod."""

    def __init__(
        self,
        config: KubeletConfig,
        clock: Clock,
        find: Find,
        pods: Callable[[], list[Mapping[str, Any]]],
        network: StackNetwork,
        guard: PeerUidCheck,
        meter: Meter,
        gate: Gate,
    ) -> None:
        self._config = config
        self._guard = guard
        self._clock = clock
        self._find = find
        self._pods = pods
        self._meter = meter
        self._gate = gate
        # The connections of the requests in progress.
        self._serving: list[asyncio.Transport] = []
        self._network = network
        self._proxy = HttpProxy(lambda: self._api_server_network)
        self._runner: web.AppRunner | None = None
        self._socket: GuardedSocket | None = None
        self._tls: ssl.SSLContext | None = None
        self.port = config.listen_port

    def start(self) -> None:
        """Listen; raises UsageError if the address is in use or the certificate is invalid.

        Without ``listen_host`` there is no server.
        """
        config = self._config
        if not config.listen_host:
            return
        self._tls = _tls(config)
        try:
            self._socket = self._guard.listen(
                config.listen_host,
                config.listen_port,
                "the kubelet",
                shares_port=config.shares_port,
            )
            self._socket.tls = self._tls
            self._socket.listen(BACKLOG)
        except OSError as error:
            raise UsageError(
                f"kubelet {config.node_name}: cannot listen on "
                f"{config.listen_host}:{config.listen_port}: {error.strerror}; "
                "stop the program or node that uses this port"
            ) from None
        self.port = self._socket.getsockname()[1]

    async def run(self) -> None:
        """Start the HTTP server with the first connection; run until cancelled.

        Most nodes never get a connection, and so save the HTTP server's 1 MiB of memory.
        """
        if self._socket is None:
            return
        await until_readable(self._socket)
        # Without cancellation, a disconnected client would go unnoticed while it follows a quiet
        # log.
        self._runner = ProxyAppRunner(
            self._application(),
            access_log=None,
            shutdown_timeout=SHUTDOWN_S,
            handler_cancellation=True,
            **PARSER_LIMITS,
        )
        await self._runner.setup()
        await web.SockSite(self._runner, self._socket, ssl_context=self._tls).start()

    async def close(self) -> None:
        """Stop listening and close all connections."""
        await self._proxy.close()
        if self._runner is not None:
            await self._runner.cleanup()
        if self._socket is not None:
            self._socket.close()

    def abort_requests(self) -> None:
        """Break streams such as ``kubectl logs -f`` and ``exec``, because the kubelet has ended."""
        for transport in [*self._serving]:
            transport.abort()

    @functools.cached_property
    def _api_server_network(self) -> Dialer:
        create = self._config.api_server_network
        return self._network if create is None else create()

    def _application(self) -> web.Application:
        app = web.Application(middlewares=[self._while_running, self._authenticate])
        app.router.add_get("/healthz", self._healthz)
        app.router.add_get("/pods", self._list)
        app.router.add_get("/runningpods/", self._list)
        app.router.add_get("/stats/summary", self._stats)
        app.router.add_get("/metrics", self._metrics)
        app.router.add_get("/metrics/resource", self._resource_metrics)
        app.router.add_get("/containerLogs/{ns}/{pod}/{container}", self._logs)
        for verb, handler in (("exec", self._exec), ("attach", self._attach)):
            app.router.add_route("*", f"/{verb}/{{ns}}/{{pod}}/{{container}}", handler)
            app.router.add_route("*", f"/{verb}/{{ns}}/{{pod}}/{{uid}}/{{container}}", handler)
        app.router.add_route("*", "/portForward/{ns}/{pod}", self._port_forward)
        app.router.add_route("*", "/portForward/{ns}/{pod}/{uid}", self._port_forward)
        path = "/proxy/{scheme:https?}/{host}/{port:[0-9]+}"
        app.router.add_route("*", path, self._proxy.serve)
        app.router.add_route("*", path + "/{path:.*}", self._proxy.serve)
        app.router.add_get("/tunnel/{host}/{port:[0-9]+}", self._tunnel)
        return app

    @web.middleware
    async def _while_running(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        transport = request.transport
        if transport is None or request.path.startswith(RELAYED):
            return await handler(request)
        if self._gate.is_dead:
            transport.abort()
            return web.Response(status=503)
        self._serving.append(transport)
        try:
            await self._gate.before_sync()
            return await handler(request)
        finally:
            self._serving.remove(transport)

    @web.middleware
    async def _authenticate(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if self._config.token and request.path != "/healthz":
            authorization = request.headers.get("Authorization", "")
            certificate = request.get_extra_info("peercert")
            if rejected := rejection(self._config.token, authorization, certificate):
                return web.Response(status=rejected.status, text=rejected.text)
        if self._config.until_reachable is not None:
            await self._config.until_reachable()
        try:
            return await handler(request)
        except StatusError as error:
            return web.Response(status=error.code, text=str(error))

    async def _healthz(self, request: web.Request) -> web.StreamResponse:
        return web.Response(text="ok")

    async def _list(self, request: web.Request) -> web.StreamResponse:
        return web.json_response(
            {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": self._pods()}
        )

    def _working_meter(self) -> Meter:
        if not resident_bytes():
            raise web.HTTPServiceUnavailable(text=UNMEASURED)
        return self._meter

    async def _stats(self, request: web.Request) -> web.StreamResponse:
        return web.json_response(self._working_meter().summary())

    async def _metrics(self, request: web.Request) -> web.StreamResponse:
        from podwire.agents.kubelet.api import metrics

        names = (pod["metadata"] for pod in self._pods())
        workers = (self._find(each["namespace"], each["name"]) for each in names)
        return metrics.serve(self._config, [each for each in workers if each is not None])

    async def _resource_metrics(self, request: web.Request) -> web.StreamResponse:
        from podwire.agents.kubelet.api import metrics

        return metrics.serve_resource(self._working_meter())

    def _worker(self, request: web.Request) -> PodWorker:
        namespace, name = request.match_info["ns"], request.match_info["pod"]
        worker = self._find(namespace, name)
        if worker is None:
            raise web.HTTPNotFound(text=f'pod "{name}" not found\n')
        return worker

    async def _logs(self, request: web.Request) -> web.StreamResponse:
        worker, name = self._worker(request), request.match_info["container"]
        pod = worker.pod
        if all(each.name != name for each in pod.all_containers):
            raise web.HTTPNotFound(text=f'container "{name}" not found in pod "{pod.name}"\n')
        options = decode(PodLogOptions, request.query).validated(pod.name)
        log = worker.logs.find(name, previous=options.previous)
        if log is None:
            state = worker.record.container(name)
            if options.previous:
                raise web.HTTPBadRequest(
                    text=f'previous terminated container "{name}" in pod "{pod.name}" not found\n'
                )
            raise web.HTTPBadRequest(
                text=f'container "{name}" in pod "{pod.name}" is waiting to start: '
                f"{_why(state.reason or pod.creating_reason, state.message)}\n"
            )
        wanted = LogOptions(
            follow=options.follow,
            timestamps=options.timestamps,
            tail_lines=options.tail_lines,
            since_s=options.max_age_s(self._clock.time()),
            limit_bytes=options.limit_bytes,
        )
        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        # The client may disconnect at any time.
        with contextlib.suppress(ConnectionError):
            await response.prepare(request)
            async for data in read_log(log, wanted, self._clock):
                await response.write(data)
            await response.write_eof()
        return response

    def _container(self, request: web.Request) -> tuple[Container | None, str]:
        worker, name = self._worker(request), request.match_info["container"]
        container = worker.containers.get(name)
        if container is not None:
            return container, ""
        if all(each.name != name for each in worker.pod.all_containers):
            return None, f'container "{name}" not found in pod "{worker.pod.name}"'
        if request.path.startswith("/attach/"):
            full = f"{worker.pod.name}_{worker.pod.namespace}"
            return None, f"unable to upgrade connection: container {name} not found in pod {full}"
        return None, f'unable to upgrade connection: container not found ("{name}")'

    async def _exec(self, request: web.Request) -> web.StreamResponse:
        options = PodExecOptions.from_kubelet(request.query).validated()
        command = list(options.command)
        container, failure = self._container(request)
        if container is not None and not container.can_execute(command[0]):
            identity = f"{container.container_id} {self._clock.time()}"
            failure = exec_failed(command[0], hashlib.sha256(identity.encode()).hexdigest())
        window = Window() if container is not None and container.has_terminals else None

        async def session(
            reader: asyncio.StreamReader | None,
            stdout: ByteSink,
            stderr: ByteSink,
            interrupt: asyncio.Event,
        ) -> int:
            assert container is not None
            code = await container.execute(
                command,
                stdin=reader,
                stdout=stdout,
                stderr=stderr,
                interrupt=interrupt,
                tty=options.tty,
                window=window,
            )
            return code & 255

        return await serve_streams(request, options, session, failure=failure, window=window)

    async def _port_forward(self, request: web.Request) -> web.StreamResponse:
        worker = self._worker(request)
        if worker.sandbox is None:
            text = f'unable to forward: pod "{worker.pod.name}" has no sandbox\n'
            raise web.HTTPNotFound(text=text)
        if not asks_for_spdy(request):
            options = PodPortForwardOptions.from_kubelet(request.query).validated()
            return await serve_port_forward(request, options.numbers, worker.sandbox)
        from podwire.emulator.kube.streaming.port_forward import serve_spdy

        async def forward(connection: ForwardedConnection) -> str:
            # The session may outlive the pod, or its first sandbox.
            if worker.sandbox is None:
                return f'unable to forward: pod "{worker.pod.name}" has no sandbox'
            return await forward_connection(worker.sandbox, connection)

        return await serve_spdy(request, forward)

    async def _tunnel(self, request: web.Request) -> web.StreamResponse:
        return await serve_tunnel(request, self._api_server_network)

    async def _attach(self, request: web.Request) -> web.StreamResponse:
        options = PodAttachOptions.from_kubelet(request.query).validated()
        container, failure = self._container(request)
        window = None
        if container is not None and container.has_terminals:
            window = Window()
            container.show_in(window)

        async def session(
            reader: asyncio.StreamReader | None,
            stdout: ByteSink,
            stderr: ByteSink,
            interrupt: asyncio.Event,
        ) -> int:
            assert container is not None
            async with asyncio.TaskGroup() as group:
                copies = [
                    group.create_task(
                        _copy(container.stdout, stdout, redraws=options.tty), name="attach.stdout"
                    ),
                    group.create_task(_copy(container.stderr, stderr), name="attach.stderr"),
                ]
                inputs = []
                if reader is not None and container.input is not None:
                    inputs.append(group.create_task(_feed(reader, container), name="attach.stdin"))
                if options.tty and window is None:
                    keys = _pass_interrupts(interrupt, container)
                    inputs.append(group.create_task(keys, name="attach.interrupts"))
                await asyncio.wait(copies)
                for task in inputs:
                    task.cancel()
            return 0

        return await serve_streams(request, options, session, failure=failure, window=window)


async def _copy(source: Broadcast, sink: ByteSink, *, redraws: bool = False) -> None:
    queue = source.attach(redraws=redraws)
    try:
        while (data := await queue.get()) is not None:
            sink.write(data)
            await sink.drain()
    except BrokenPipeError:
        return
    finally:
        source.detach(queue)


async def _feed(reader: asyncio.StreamReader, container: Container) -> None:
    """Pass on the input of one client; without ``stdinOnce`` others may follow it."""
    assert container.input is not None
    try:
        while data := await reader.read(4096):
            container.input.write(data)
            await container.input.drain()
    except BrokenPipeError:
        return  # the container's stdin is closed already
    finally:
        if container.spec.stdin_once:
            container.input.close_write()


async def _pass_interrupts(interrupt: asyncio.Event, container: Container) -> None:
    while await interrupt.wait():
        interrupt.clear()
        container.interrupt()


def _why(reason: str, message: str) -> str:
    if reason in ("ErrImagePull", "ImagePullBackOff"):
        return "trying and failing to pull image"
    return message or reason


def _tls(config: KubeletConfig) -> ssl.SSLContext | None:
    if not config.tls_cert or not HAS_TLS:
        return None
    try:
        return server_context(config.tls_cert, config.tls_key, config.client_ca)
    except (OSError, ssl.SSLError) as error:
        raise UsageError(
            f"kubelet {config.node_name}: certificate {config.tls_cert}: {error}"
        ) from None


def server_context(cert: str, key: str, client_ca: str = "") -> ssl.SSLContext:
    """The TLS context for a certificate; processes share one that was made before their fork.

    With ``client_ca``, clients may present a certificate of that CA.
    Raises OSError or SSLError if the files cannot be used.
    """
    return _server_context(cert, key, client_ca, os.stat(cert).st_mtime_ns)


@functools.lru_cache(maxsize=1)
def _server_context(cert: str, key: str, client_ca: str, _changed_ns: int) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    if client_ca:
        context.load_verify_locations(client_ca)
        context.verify_mode = ssl.CERT_OPTIONAL
    return context
