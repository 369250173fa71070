"""CoreDNS: the cluster's DNS server, from a Corefile and the API server's objects."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import random
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, NAMESPACES, PODS, SERVICES
from podwire.emulator.userland.dns.core.cluster import ClusterNames
from podwire.emulator.userland.dns.core.corefile import CorefileError, parse_corefile
from podwire.emulator.userland.dns.core.message import Client, Request
from podwire.emulator.userland.dns.core.metrics import metrics_text
from podwire.emulator.userland.dns.core.plugins.loop import HINFO
from podwire.emulator.userland.dns.core.server import Environment, build_server
from podwire.emulator.userland.dns.listener import DnsListener
from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.httpd import HttpService, Response, plain_error
from podwire.emulator.userland.workloads.image import KUBERNETES_REGISTRIES, Image, version_of
from podwire.emulator.userland.workloads.in_cluster import NotInClusterError, in_cluster_client

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from aiohttp import web

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Handler
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.userland.dns.core.corefile import ServerBlock
    from podwire.emulator.userland.dns.core.server import DnsServer
    from podwire.emulator.userland.dns.core.versions import Replica
    from podwire.emulator.userland.workloads.context import ContainerContext

    Changed = Callable[[Object | None, Object | None], None]

LATEST: Final = "1.11.3"
# How long it waits for the API server to accept a connection, and before it tries again.
REACH_TIMEOUT_S: Final = 5.0
REACH_AGAIN_S: Final = 0.2
_METADATA: Final = ("name", "namespace", "uid", "resourceVersion", "labels")
DEFAULT_COREFILE: Final = ".:53 {\n    whoami\n    log\n}\n"


class CoreDns:
    """One run of the program."""

    def __init__(self, ctx: ContainerContext, version: str) -> None:
        self._ctx = ctx
        self._version = version
        self._names = ClusterNames()
        # The running informers, and the handler of each resource that the plugins need.
        self._followed: dict[Resource, Informer] = {}
        self._wanted: dict[Resource, Changed] = {}
        self._can_reach = asyncio.Event()  # set once the API server is reachable
        self._digest = ""
        self._file = flag_value(ctx.argv, "conf", "Corefile")
        self._tasks: list[asyncio.Task[None]] = []
        self._wants_more = asyncio.Event()  # wakes ``_follow`` to start new informers
        self._lameduck_s = 0.0
        self._endpoints: dict[tuple[str, int], str] = {}  # the HTTP plugin at each address
        self._loaded: list[ServerBlock] = []
        self._serving: DnsServer | None = None

    def _synced(self) -> bool:
        if self._wanted and not self._can_reach.is_set():
            return False
        return all(informer.synced.is_set() for informer in self._followed.values())

    def _read(self, path: str) -> str:
        return self._ctx.files.read(path).decode("utf-8", "replace")

    def _corefile(self, instead: str | None) -> str:
        """Return the Corefile's text, or ``instead`` if the file exists; raises CorefileError."""
        name = self._file
        try:
            text = self._read(name if name.startswith("/") else f"/{name}")
        except OSError:
            if name != "Corefile":
                raise CorefileError(f"open {name}: no such file or directory") from None
            return DEFAULT_COREFILE
        return text if instead is None else instead

    def _parse(self) -> list[ServerBlock]:
        """Read the Corefile with its imports; raises CorefileError."""
        return self._parse_from(None, self._read, self._ctx.files.listdir, log=self._ctx.print)

    def _parse_from(
        self,
        instead: str | None,
        read: Callable[[str], str],
        listdir: Callable[[str], list[str]],
        *,
        log: Callable[[str], None],
    ) -> list[ServerBlock]:
        text = self._corefile(instead)
        return parse_corefile(
            text, self._file, env=self._ctx.env, read=read, listdir=listdir, log=log
        )

    def _build(self, blocks: list[ServerBlock]) -> DnsServer:
        """Make the server of a Corefile; raises CorefileError."""
        server = build_server(blocks, self._environment(self._ctx.print, self._ctx.rng))
        self._digest = _digest_of(blocks)
        return server

    def _environment(self, log: Callable[[str], None], rng: random.Random) -> Environment:
        return Environment(
            env=self._ctx.env,
            read=self._read,
            log=log,
            now=self._ctx.clock.time,
            rng=rng,
            cluster=self._names,
            is_synced=self._synced,
            addresses=self._ctx.addresses,
        )

    def _replica(self) -> Replica:
        """Return what diagnosis reviews; that neither logs nor draws the node's random numbers."""
        from podwire.emulator.userland.dns.core.versions import Replica

        given = self._environment(_discard, random.Random(0))
        parse = partial(self._parse_from, log=_discard)
        listdir = self._ctx.files.listdir
        return Replica(given, parse, listdir, self._loaded, self._serving, self._ctx.argv)

    async def run(self) -> int:
        """Serve until stopped; 1 if the Corefile is wrong or a port is in use."""
        self._ctx.name_servers[:] = [self._replica]
        try:
            self._loaded = self._parse()
            server = self._build(self._loaded)
        except CorefileError as error:
            self._ctx.print(str(error))
            return 1
        try:
            return await self._run(server)
        finally:
            self._serving = None

    async def _run(self, server: DnsServer) -> int:
        async with asyncio.TaskGroup() as group:
            self._watch(server)
            self._start(group, self._follow())
            await self._wait_for_cluster(server.startup_s)
            listener = DnsListener(server, self._ctx.network, self._ctx.clock, self._ctx.print)
            self._endpoints, self._lameduck_s = server.endpoints, server.lameduck_s
            if server.endpoints:
                self._start(group, self._serve_endpoints(listener))
            try:
                return await self._serve(server, listener, group)
            finally:
                listener.close()
                for task in self._tasks:
                    task.cancel()

    def _start(self, group: asyncio.TaskGroup, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(group.create_task(work))

    def _watch(self, server: DnsServer) -> None:
        """Ask ``_follow`` to watch the resources that a server's plugins need."""
        if server.uses_cluster:
            self._wanted = {
                NAMESPACES: self._names.namespace_changed,
                SERVICES: self._names.service_changed,
                ENDPOINTSLICES: self._names.slice_changed,
            }
        if server.uses_pods:
            self._wanted[PODS] = self._names.pod_changed
        if self._wanted:
            self._wants_more.set()

    async def _follow(self) -> None:
        """Follow the wanted resources as the pod's service account, until cancelled."""
        await self._wants_more.wait()
        tls = not self._ctx.api_accepts_plaintext
        try:
            client = in_cluster_client(self._ctx, "coredns", tls=tls)
        except NotInClusterError as error:
            self._ctx.print(f"[ERROR] plugin/kubernetes: {error}")
            return
        await self._reach()
        log = logging.Logger("coredns")
        log.addHandler(PrintedLog(self._ctx.print))
        async with client, asyncio.TaskGroup() as group:
            while True:
                self._wants_more.clear()
                for resource, changed in self._wanted.items():
                    if resource not in self._followed:
                        informer = Informer(client, resource, log=log, transform=_essential)
                        informer.add_handler(_handler(changed))
                        self._followed[resource] = informer
                        group.create_task(informer.run(), name=f"coredns.{resource.plural}")
                self._can_reach.set()
                await self._wants_more.wait()

    async def _reach(self) -> None:
        """Wait for the pod's network to reach the API server, without the informers' backoff."""
        env = self._ctx.env
        host, port = (env.get(f"KUBERNETES_SERVICE_{each}", "") for each in ("HOST", "PORT"))
        while True:
            with contextlib.suppress(OSError):  # a TimeoutError is one, too
                async with asyncio.timeout(REACH_TIMEOUT_S):
                    _, writer = await self._ctx.network.open_connection(host, int(port or 443))
                    writer.close()
                    break
            await asyncio.sleep(REACH_AGAIN_S)

    async def _wait_for_cluster(self, timeout_s: float) -> None:
        if not self._wanted:
            return
        try:
            async with asyncio.timeout(timeout_s):
                await self._can_reach.wait()
                for informer in [*self._followed.values()]:
                    await informer.synced.wait()
        except TimeoutError:
            self._ctx.print(
                "[WARNING] plugin/kubernetes: starting server with unsynced Kubernetes API"
            )

    async def _serve(
        self, server: DnsServer, listener: DnsListener, group: asyncio.TaskGroup
    ) -> int:
        try:
            await listener.start()
        except OSError as error:
            self._ctx.print(str(error.strerror))
            return 1
        self._serving = server
        for port in server.ports.values():
            for name in port.zones:
                self._ctx.print(f"{name}:{port.number}{port.suffix}")
        if server.reload_s:
            self._ctx.print(f"[INFO] plugin/reload: Running configuration SHA512 = {self._digest}")
            self._start(group, self._reload(server.reload_s, listener, group))
        self._ctx.print(f"CoreDNS-{self._version}")
        self._ctx.print("linux/amd64, go1.21.11, a6338e9")
        if found := await self._loop(server, listener):
            self._ctx.print(found)
            return 1
        await self._ctx.stop.wait()
        self._ctx.print("[INFO] SIGTERM: Shutting down servers then terminating")
        if self._lameduck_s:
            self._ctx.print(
                f"[INFO] plugin/health: Going into lameduck mode for {self._lameduck_s:g}s"
            )
            await asyncio.sleep(self._lameduck_s)
        return 0

    async def _reload(
        self, interval_s: float, listener: DnsListener, group: asyncio.TaskGroup
    ) -> None:
        """Apply changes of the Corefile and its imports; invalid ones change nothing."""
        tried = self._digest
        while interval_s:
            await asyncio.sleep(interval_s)
            try:
                blocks = self._parse()
            except CorefileError as error:
                self._ctx.print(f"[WARNING] plugin/reload: Corefile parse failed: {error}")
                continue
            if (digest := _digest_of(blocks)) == tried:
                continue
            tried = digest
            self._ctx.print("[INFO] Reloading")
            try:
                server = self._build(blocks)
                await listener.replace(server)
            except (CorefileError, OSError) as error:
                self._ctx.print(f"[ERROR] Restart failed: {error}")
                self._ctx.print(
                    "[ERROR] plugin/reload: Corefile changed but reload failed: starting with "
                    "listener file descriptors"
                )
                continue
            self._loaded = blocks
            self._watch(server)
            interval_s, self._lameduck_s = server.reload_s, server.lameduck_s
            if server.endpoints != self._endpoints:
                self._ctx.print(
                    "[WARNING] plugin/reload: changing health, ready or prometheus without a "
                    "restart is not emulated"
                )
            self._ctx.print(f"[INFO] plugin/reload: Running configuration SHA512 = {digest}")
            self._ctx.print("[INFO] Reloading complete")

    async def _loop(self, server: DnsServer, listener: DnsListener) -> str:
        """Query each ``loop`` plugin's name; return its fatal error message, or ""."""
        for port, loop in server.loops:
            client = Client("127.0.0.1", 0, "udp")
            now = self._ctx.clock.time()
            request = Request(loop.probe, loop.probe, HINFO, 1, client, now)
            await listener.answer(port, request)
            if loop.found:
                return loop.found
        return ""

    async def _serve_endpoints(self, listener: DnsListener) -> None:
        """``/health``, ``/ready`` and ``/metrics``, each on its port."""
        ports = {port: name for (_, port), name in self._endpoints.items()}

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            here = request.transport.get_extra_info("sockname") if request.transport else None
            match (ports[here[1]] if here else ""), request.path:
                case "health", "/health":
                    return Response(text="OK")
                case "ready", "/ready" if self._synced() and not self._ctx.stop.is_set():
                    return Response(text="OK")
                case "ready", "/ready":
                    return Response(status=503, text="kubernetes")
                case "prometheus", "/metrics":
                    text = metrics_text(self._version, listener.requests, listener.replies)
                    return Response(text=text)
            return Response(status=404, text="404 page not found\n")

        service = HttpService(self._ctx.network, handle, plain_error)
        try:
            await service.listen(self._endpoints)
            await asyncio.Event().wait()  # beyond SIGTERM, for the lameduck period
        finally:
            await service.close()


class PrintedLog(logging.Handler):
    """Prints client-go's log messages."""

    def __init__(self, write: Callable[[str], None]) -> None:
        super().__init__(logging.WARNING)
        self._write = write

    def emit(self, record: logging.LogRecord) -> None:
        """See logging.Handler."""
        self._write(f"[WARNING] plugin/kubernetes: {record.getMessage()}")


def _discard(line: str) -> None:
    """Ignore a line of the log."""


def _digest_of(blocks: list[ServerBlock]) -> str:
    """Hash the parsed configuration, so that imported files count too."""
    return hashlib.sha512(repr(blocks).encode()).hexdigest()


def _essential(obj: Object) -> Object:
    """Return an object without what names and addresses do not need."""
    meta = obj["metadata"]
    small: Object = {"metadata": {key: meta[key] for key in _METADATA if key in meta}}
    if "podIP" in (obj.get("status") or {}):
        return small | {"status": {"podIP": obj["status"]["podIP"]}}
    return small | {key: obj[key] for key in ("spec", "endpoints", "ports") if key in obj}


def _handler(changed: Changed) -> Handler:
    return lambda _, old, new: changed(old, new)


def _at_tag(image: Image, tag: str) -> Image:
    version = version_of(tag) or LATEST

    async def coredns(ctx: ContainerContext) -> int:
        """Flags: ``-conf FILE``."""
        return await CoreDns(ctx, version).run()

    return replace(
        image,
        programs={"coredns": checked(coredns, "conf=", rejected="dns.port p plugins version")},
    )


IMAGE: Final = Image(
    names=("coredns/coredns", "rancher/mirrored-coredns-coredns", "rancher/coredns-coredns",
           *(f"{each}/coredns/coredns" for each in KUBERNETES_REGISTRIES),
           *(f"{each}/coredns" for each in KUBERNETES_REGISTRIES)),
    size_bytes=18_562_039,
    entrypoint=("/coredns",),
    exposed_ports=("53/tcp", "53/udp"),
    at_tag=_at_tag,
    summary="the cluster's DNS server, configured by a Corefile",
)  # fmt: skip
