"""The program in a Gateway's pod: follows the API server, and runs nginx for the listeners."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.resource import SECRETS
from podwire.emulator.kube.gateway.attachment import Attacher
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.references import INPUTS, GatewaySnapshot, target_of
from podwire.emulator.userland.gateway.certificates import TLS_SECRETS, Certificates
from podwire.emulator.userland.gateway.core import Router, configuration
from podwire.emulator.userland.gateway.mirroring import Mirroring
from podwire.emulator.userland.ingress.program import (
    DEBOUNCE_S,
    NGINX_VERSION,
    serve_and_follow,
)
from podwire.emulator.userland.nginx.programs import CONFIG, Master
from podwire.emulator.userland.workloads.in_cluster import NotInClusterError, in_cluster_client
from podwire.emulator.userland.workloads.printed_log import printed_log

if TYPE_CHECKING:
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.gateway.attachment import Listener, Table
    from podwire.emulator.userland.workloads.context import ContainerContext

_CERTIFICATE: Final = "/etc/nginx/listener-{}.pem"


class _Proxy:
    """Keeps nginx and the router in line with the objects of one Gateway."""

    def __init__(self, ctx: ContainerContext, client: RestClient, health_port: int) -> None:
        self._ctx = ctx
        self._health_port = health_port
        self._namespace, _, self._name = flag_value(ctx.argv, "gateway", "").partition("/")
        self._changed = asyncio.Event()
        self._shared = SharedInformers(client, printed_log(ctx))
        self._informers = {resource: self._shared.informer(resource) for resource in INPUTS}
        secrets = self._shared.informer(SECRETS, field_selector=TLS_SECRETS)
        for informer in (*self._informers.values(), secrets):
            informer.add_handler(lambda *_: self._changed.set())
        self._certificates = Certificates(secrets.lister)
        self._attacher = Attacher()
        self._mirroring = Mirroring(ctx)
        self._router = router = Router(self._mirroring.send)
        self._master = Master(ctx, NGINX_VERSION, CONFIG, "", router.handle, router.serves_name)
        self._written: dict[str, bytes] = {}

    async def run(self) -> int:
        """Serve until nginx exits, and return its exit code."""
        try:
            return await serve_and_follow(self._master, self._shared, self._update, self._follow)
        finally:
            await self._mirroring.close()

    async def _follow(self, master: Master) -> None:
        """Apply each batch of changes, and reload nginx if its listeners have changed."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            if self._update() and await master.load():
                self._ctx.print("Listeners reloaded")
            await asyncio.sleep(DEBOUNCE_S)

    def _update(self) -> bool:
        """Apply the current objects; return whether nginx's files have changed."""
        table = self._current_table()
        self._router.update(table)
        files = self._files_for(table)
        if files == self._written:
            return False
        self._written = files
        for path, data in files.items():
            self._ctx.files.write(path, data)
        return True

    def _current_table(self) -> Table | None:
        """Return the Gateway's table, or None if it is deleted or has another controller now."""
        snapshot = GatewaySnapshot(
            lambda resource: self._informers[resource].lister.list(), self._certificates.problem
        )
        gateway = snapshot.get(GATEWAYS, self._namespace, self._name)
        if gateway is None or not snapshot.is_built_in(gateway):
            return None
        return self._attacher.attach(snapshot, gateway)

    def _files_for(self, table: Table | None) -> dict[str, bytes]:
        """Return the contents of the certificates and of nginx.conf, by their paths."""
        files: dict[str, bytes] = {}
        listeners: list[Listener] = []
        certificate_paths: dict[str, str] = {}
        if table is not None:
            for listener in table.listeners:
                # A listener on this pod's health port is served by the pod that replaces it.
                if listener.problem or listener.port == self._health_port:
                    continue
                if listener.protocol == "HTTPS":
                    reference = listener.spec["tls"]["certificateRefs"][0]
                    path = _CERTIFICATE.format(len(listeners))
                    certificate_paths[listener.name] = path
                    files[path] = self._certificates.pem(*target_of(reference, table.gateway))
                listeners.append(listener)
        files[CONFIG] = configuration(listeners, certificate_paths, self._health_port).encode()
        return files


async def run_proxy(ctx: ContainerContext) -> int:
    """Serve the Gateway that ``--gateway=NAMESPACE/NAME`` names."""
    health_port = flag_value(ctx.argv, "health-port", "")
    if "/" not in flag_value(ctx.argv, "gateway", "") or not health_port.isdecimal():
        ctx.print_error("usage: gateway-proxy --gateway=NAMESPACE/NAME --health-port=PORT")
        return 2
    try:
        client = in_cluster_client(ctx, "gateway-proxy")
    except NotInClusterError as error:
        ctx.print_error(str(error))
        return 1
    async with client:
        return await _Proxy(ctx, client, int(health_port)).run()
