"""The program in a Gateway's pod: follows the API server, and runs nginx for the listeners."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.resource import SECRETS
from podwire.emulator.kube.gateway.attachment import attach
from podwire.emulator.kube.gateway.kinds import GATEWAYS
from podwire.emulator.kube.gateway.references import INPUTS, GatewaySnapshot, target_of
from podwire.emulator.userland.gateway.certificates import TLS_SECRETS, Certificates
from podwire.emulator.userland.gateway.core import Router, configuration
from podwire.emulator.userland.ingress.program import (
    DEBOUNCE_S,
    NGINX_VERSION,
    printed_log,
    serve_and_follow,
)
from podwire.emulator.userland.nginx.programs import CONFIG, Master
from podwire.emulator.userland.workloads.in_cluster import NotInClusterError, in_cluster_client

if TYPE_CHECKING:
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.workloads.context import ContainerContext

_CERTIFICATE: Final = "/etc/nginx/listener-{}.pem"


class _Proxy:
    def __init__(self, ctx: ContainerContext, client: RestClient, health_port: int) -> None:
        self._ctx = ctx
        self._health_port = health_port
        self._namespace, _, self._name = flag_value(ctx.argv, "gateway", "").partition("/")
        self._changed = asyncio.Event()
        self._shared = SharedInformers(client, printed_log(ctx))
        self._informers = {each: self._shared.informer(each) for each in INPUTS}
        secrets = self._shared.informer(SECRETS, field_selector=TLS_SECRETS)
        for informer in (*self._informers.values(), secrets):
            informer.add_handler(lambda *_: self._changed.set())
        self._certificates = Certificates(secrets.lister)
        self._router = router = Router()
        self._master = Master(ctx, NGINX_VERSION, CONFIG, "", router.handle, router.serves_name)
        self._written: dict[str, bytes] = {}

    async def run(self) -> int:
        return await serve_and_follow(self._master, self._shared, self._update, self._follow)

    async def _follow(self, master: Master) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            if self._update() and await master.load():
                self._ctx.print("Listeners reloaded")
            await asyncio.sleep(DEBOUNCE_S)

    def _update(self) -> bool:
        """Apply the current objects; return whether nginx's files have changed."""
        snapshot = GatewaySnapshot(
            lambda each: self._informers[each].lister.list(), self._certificates.problem
        )
        gateway = snapshot.get(GATEWAYS, self._namespace, self._name)
        table = attach(snapshot, gateway) if gateway and snapshot.is_built_in(gateway) else None
        self._router.update(table)
        listeners = [each for each in (table.listeners if table else ()) if not each.problem]
        # The pod that replaces this one serves a listener on its health port.
        listeners = [each for each in listeners if each.port != self._health_port]
        paths: dict[str, str] = {}
        files: dict[str, bytes] = {}
        for number, each in enumerate(listeners):
            if gateway and each.protocol == "HTTPS":
                secret = target_of(each.spec["tls"]["certificateRefs"][0], gateway)
                paths[each.name] = _CERTIFICATE.format(number)
                files[paths[each.name]] = self._certificates.pem(*secret)
        files[CONFIG] = configuration(listeners, paths, self._health_port).encode()
        if files == self._written:
            return False
        self._written = files
        for path, data in files.items():
            self._ctx.files.write(path, data)
        return True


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
