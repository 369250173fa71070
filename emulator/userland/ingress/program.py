"""The program of the Ingress controller: writes the configuration of nginx and runs it."""

from __future__ import annotations

import asyncio
import base64
import ssl
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.meta import is_deleting, key_of
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    ENDPOINTSLICES,
    INGRESSCLASSES,
    INGRESSES,
    SECRETS,
    SERVICES,
)
from podwire.emulator.userland.ingress.core.access import STATUS_ERROR
from podwire.emulator.userland.ingress.core.admission import objections
from podwire.emulator.userland.ingress.core.routes import routes_of
from podwire.emulator.userland.ingress.core.rules import (
    ANNOTATIONS,
    BY_SERVICE,
    Known,
    external_name_of,
    is_ours,
    options_of,
    read_hosts,
    slices_by_service,
    status_addresses,
    watches_without_class,
)
from podwire.emulator.userland.ingress.core.settings import (
    CONFIG_MAP,
    config_map_warnings,
    switches,
)
from podwire.emulator.userland.ingress.core.template import (
    CERTIFICATES,
    FAKE_CERTIFICATE,
    USERS,
    configuration,
    users_file,
)
from podwire.emulator.userland.ingress.external_names import ExternalNames
from podwire.emulator.userland.ingress.webhook import webhook
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.syntax import ConfigError
from podwire.emulator.userland.nginx.programs import CONFIG, Master
from podwire.emulator.userland.program_io import make_dirs
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.workloads.in_cluster import NotInClusterError, in_cluster_client
from podwire.emulator.userland.workloads.printed_log import printed_log
from podwire.emulator.userland.workloads.tls_files import self_signed, tls_context

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.ingress.core.access import Closure
    from podwire.emulator.userland.ingress.core.rules import Host
    from podwire.emulator.userland.workloads.context import ContainerContext

CONTROLLER: Final = "k8s.io/ingress-nginx"
NGINX_VERSION: Final = "1.27.1"
FAKE_SUBJECT: Final = "CN=Kubernetes Ingress Controller Fake Certificate,O=Acme Co"
# The Service and the ConfigMap of the cluster's built-in controller.
BUILT_IN: Final = f"ingress-nginx/{CONFIG_MAP}"
# Changes within this time are applied together.
DEBOUNCE_S: Final = 0.05
# The wait after a failed update of an Ingress's status.
RETRY_S: Final = 5.0


class IngressController:
    """One run of the program."""

    def __init__(self, ctx: ContainerContext, client: RestClient, release: str) -> None:
        self._ctx = ctx
        self._client = client
        self._release = release
        self._controller = flag_value(ctx.argv, "controller-class", CONTROLLER)
        self._class_name = flag_value(ctx.argv, "ingress-class", "nginx")
        self._published = flag_value(ctx.argv, "publish-service", "")
        self._addresses = status_addresses(flag_value(ctx.argv, "publish-status-address", ""))
        self._without_class = watches_without_class(ctx.argv)
        self._changed = asyncio.Event()
        self._informers = SharedInformers(client, printed_log(ctx))
        self._ingresses = self._follow(INGRESSES)
        self._classes = self._follow(INGRESSCLASSES)
        services = self._follow(SERVICES)
        slices = self._follow(ENDPOINTSLICES)
        slices.add_index(BY_SERVICE, slices_by_service)
        secrets = self._follow(SECRETS, "type!=helm.sh/release.v1")
        # In a cluster that a release before 0.3.0 stored, the built-in Deployment lacks the flag.
        implied = BUILT_IN if self._published == BUILT_IN else ""
        self._config_map = flag_value(ctx.argv, "configmap", implied)
        self._defaults: dict[str, str] = {}
        if self._config_map:
            namespace, _, name = self._config_map.rpartition("/")
            self._follow(CONFIGMAPS, f"metadata.name={name}", namespace).add_handler(
                self._configure
            )
        self._external = ExternalNames(ctx.network.getaddrinfo, self._changed.set)
        self._known = Known(
            services.lister, slices.lister, secrets.lister, self._external.addresses
        )
        self._text = ""  # the last rendered configuration, including rejected Ingresses
        # By the keys of the Secrets in use: the PEM data, and its file, or "" if it is invalid.
        self._certificates: dict[str, tuple[bytes, str]] = {}
        # What has been logged: nginx's error for each rejected Ingress, and unknown annotations.
        self._rejected: dict[str, str] = {}
        self._reported: dict[str, None] = {}
        # The keys of the Ingresses that get an address, and of those that nginx rejects now.
        self._served: dict[str, None] = {}
        self._ignored: set[str] = set()
        # Why rules are not served, by the keys of their Ingresses.
        self._closed: dict[str, Closure] = {}

    def _follow(self, resource: Any, selector: str = "", namespace: str = "") -> Any:
        informer = self._informers.informer(resource, namespace=namespace, field_selector=selector)
        informer.add_handler(lambda *_: self._changed.set())
        return informer

    async def run(self) -> int:
        """Serve until stopped."""
        master = Master(self._ctx, NGINX_VERSION, CONFIG, "")
        try:
            async with webhook(self._ctx, self._objection):
                return await serve_and_follow(
                    master, self._informers, self._write, self._follow_changes
                )
        except UsageError as error:
            self._ctx.print_error(str(error))
            return 1

    async def _objection(self, ingress: Object) -> str:
        """Return why the admission webhook rejects an Ingress, or ""."""
        await self._informers.wait_synced()
        if is_deleting(ingress) or not self._ours([ingress]):
            return ""
        served = self._ours(self._ingresses.lister.list())
        return next(objections(ingress, served, self._defaults, self._release), "")

    async def _follow_changes(self, master: Master) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._external.run())
            await self._obey(master)

    async def _obey(self, master: Master) -> None:
        """Apply changes, and publish where Ingresses are served."""
        while True:
            self._changed.clear()
            if self._write():
                self._ctx.print("Configuration changes detected, backend reload required")
                if await master.load():
                    self._ctx.print("Backend successfully reloaded")
            is_published = await self._publish()
            await wait_for_event(self._changed, None if is_published else RETRY_S)
            await asyncio.sleep(DEBOUNCE_S)

    # -- the configuration -------------------------------------------------------------------------

    def _configure(self, event: str, old: Object | None, new: Object | None) -> None:
        """Take the defaults from the ConfigMap, and log its new keys without effect."""
        reported = {*config_map_warnings(self._defaults)}
        self._defaults = (new or {}).get("data") or {}
        for text in config_map_warnings(self._defaults):
            if text not in reported:
                self._ctx.print(f"ConfigMap {self._config_map}: {text}")

    def _ours(self, ingresses: Iterable[Object]) -> list[Object]:
        classes = self._classes.lister.list()
        return [
            ingress
            for ingress in ingresses
            if is_ours(
                ingress,
                classes,
                self._controller,
                self._class_name,
                without_class=self._without_class,
            )
        ]

    def _write(self) -> bool:
        """Write the configuration; False if it is as before."""
        ours = self._ours(self._ingresses.lister.list())
        self._report_annotations(ours)
        self._external.follow(self._external_names(ours))
        hosts = read_hosts(ours, self._known, self._defaults)
        before = self._certificates
        certificates = self._write_certificates(dict.fromkeys(host.secret for host in hosts))
        directives = switches(self._defaults)
        text = configuration(hosts, certificates, directives)
        if text == self._text and self._certificates == before:
            # An Ingress whose rules are all hidden by older ones gets an address too.
            self._served = {
                key_of(each): None for each in ours if key_of(each) not in self._ignored
            }
            if not self._ignored:
                self._report_closures(hosts)
            return False
        self._text = text
        self._ignored = set()
        if self._problem(text):
            sound = self._sound(ours, certificates)
            self._ignored = {*map(key_of, ours)} - {*map(key_of, sound)}
            hosts = read_hosts(ours, self._known, self._defaults, self._ignored)
            ours = sound
            text = configuration(hosts, certificates, directives)
        self._served = {key_of(each): None for each in ours}
        self._report_closures(hosts)
        self._write_users(hosts)
        self._ctx.files.write(CONFIG, text.encode())
        return True

    def _report_closures(self, hosts: Iterable[Host]) -> None:
        rules = (rule for host in hosts for rule in host.rules)
        closed = {rule.ingress: rule.access.closure for rule in rules if rule.access.closure}
        for key, closure in closed.items():
            if self._closed.get(key) != closure:
                self._ctx.print(f"Ingress {key} responds with 503: {closure.reason}")
        self._closed = closed

    def _write_users(self, hosts: Iterable[Host]) -> None:
        """Write the files of basic authentication, and remove those that are no longer in use."""
        files = self._ctx.files
        make_dirs(files, USERS)
        for name in files.listdir(USERS):
            files.remove(f"{USERS}/{name}")
        for users in {rule.access.users for host in hosts for rule in host.rules}:
            if users is not None:
                files.write(users_file(users), users)

    def _external_names(self, ingresses: Iterable[Object]) -> Iterator[str]:
        """Yield the names to which the ExternalName backends of some Ingresses refer."""
        for ingress in ingresses:
            for route in routes_of(ingress):
                name = dig(route.backend, "service", "name") or ""
                service = self._known.services.get(namespace_of(ingress), name)
                if service is not None and (external_name := external_name_of(service)):
                    yield external_name

    def _problem(self, text: str) -> str:
        """nginx's error for a configuration that it rejects, else ""."""
        files = MemoryFiles(self._ctx.clock.time, files={CONFIG: (text.encode(), 0.0)})
        files.write("/etc/nginx/mime.types", b"types { }")
        try:
            load(files, CONFIG, Pattern, prefix="/etc/nginx", extra="", warn=lambda _: None)
        except ConfigError as error:
            return str(error)
        return ""

    def _sound(self, ingresses: Sequence[Object], certificates: dict[str, str]) -> list[Object]:
        """Return the Ingresses that nginx accepts: an invalid one must not break the others."""
        sound = []
        for ingress in ingresses:
            text = configuration(read_hosts([ingress], self._known, self._defaults), certificates)
            problem = self._problem(text)
            if not problem:
                sound.append(ingress)
            elif self._rejected.get(key_of(ingress)) != problem:
                self._rejected[key_of(ingress)] = problem
                self._ctx.print(f"Ignoring ingress {key_of(ingress)}: {problem}")
        return sound

    def _report_annotations(self, ingresses: Iterable[Object]) -> None:
        for ingress in ingresses:
            for name in options_of(ingress):
                if name not in ANNOTATIONS and name not in self._reported:
                    self._reported[name] = None
                    self._ctx.print(f"Annotation {name} of {key_of(ingress)} is not emulated")

    def _write_certificates(self, secrets: Iterable[str]) -> dict[str, str]:
        """Write the certificates of these Secrets; returns their files by the keys of the Secrets.

        An invalid certificate is left out, because it would fail the reload for all hosts.
        """
        files = self._ctx.files
        if not files.is_dir(CERTIFICATES):
            make_dirs(files, CERTIFICATES)
            # What clients get for hosts without a certificate.
            fake = self_signed(FAKE_SUBJECT, ("ingress.local",), self._ctx.clock.time())
            files.write(FAKE_CERTIFICATE, b"".join(fake))
        before, self._certificates = self._certificates, {}
        for key in secrets:
            secret = self._known.secrets.get_by_key(key)
            if secret is None:
                continue
            data = secret.get("data") or {}
            parts = [base64.b64decode(data.get(name) or "") for name in ("tls.crt", "tls.key")]
            text = b"\n".join(parts)
            if key in before and before[key][0] == text:
                self._certificates[key] = before[key]
                continue
            path = f"{CERTIFICATES}/{namespace_of(secret)}-{name_of(secret)}.pem"
            files.write(path, text)
            self._certificates[key] = text, path if self._is_certificate(key, *parts) else ""
        return {key: path for key, (_, path) in self._certificates.items() if path}

    def _is_certificate(self, key: str, certificate: bytes, private: bytes) -> bool:
        try:
            tls_context(certificate, private)
        except ssl.SSLError as error:
            self._ctx.print(
                f'Error getting SSL certificate "{key}": {error.reason or error}. '
                "Using default certificate"
            )
            return False
        return True

    # -- where it is served ------------------------------------------------------------------------

    async def _publish(self) -> bool:
        """Write the address of the published Service into the status of the Ingresses.

        Returns False if an update has failed.
        """
        wanted = self._addresses
        if not wanted:
            service = self._known.services.get_by_key(self._published)
            if service is None:
                return True
            ingress = items(service, "status", "loadBalancer", "ingress")
            wanted = [{"ip": each["ip"]} for each in ingress if each.get("ip")]
        is_published = True
        for key in self._served:
            found = self._ingresses.lister.get_by_key(key)
            if found is None:
                continue
            has = items(found, "status", "loadBalancer", "ingress")
            entries: list[Object] = [*wanted]
            if closure := self._closed.get(key):
                error = STATUS_ERROR + closure.setting
                ports = [{"port": port, "protocol": "TCP", "error": error} for port in (80, 443)]
                entries = [{**each, "ports": ports} for each in wanted]
            if has != entries:
                # ingress-nginx's ClusterRole allows update, but not patch.
                changed = {**found, "status": {"loadBalancer": {"ingress": entries}}}
                try:
                    await self._client.update(INGRESSES, changed, subresource="status")
                except ApiError, ApiUnreachableError:
                    is_published = False
        return is_published


async def serve_and_follow(
    master: Master,
    informers: SharedInformers,
    configure: Callable[[], object],
    follow: Callable[[Master], Coroutine[None, None, None]],
) -> int:
    """Run the informers; once they have all objects, configure nginx and run it with ``follow``."""
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(informers.run())
        informed = group.create_task(informers.wait_synced())
        stopped = group.create_task(master.ctx.stop.wait())
        await asyncio.wait((informed, stopped), return_when=asyncio.FIRST_COMPLETED)
        tasks, code = [watching, informed, stopped], 0
        if informed.done():
            configure()
            serving = group.create_task(master.run())
            tasks.append(group.create_task(follow(master)))
            code = await serving
        for task in tasks:
            task.cancel()
    return code


async def run_controller(ctx: ContainerContext, version: str) -> int:
    """``/nginx-ingress-controller``."""
    ctx.print(f"NGINX Ingress controller\n  Release: v{version}")
    try:
        client = in_cluster_client(ctx, "nginx-ingress-controller")
    except NotInClusterError as error:
        ctx.print(str(error))
        return 1
    async with client:
        return await IngressController(ctx, client, version).run()
