"""Assembles and runs the API server: TLS listener, etcd client, watch cache and handlers."""

from __future__ import annotations

import asyncio
import functools
import ssl
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.agents.apiserver.admission.calls import WebhookCalls
from podwire.agents.apiserver.admission.control import AdmissionControl
from podwire.agents.apiserver.aggregation.core import identity
from podwire.agents.apiserver.aggregation.services import Aggregation
from podwire.agents.apiserver.authentication.authenticator import Authenticator
from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
from podwire.agents.apiserver.handlers.discovery import Discovery
from podwire.agents.apiserver.handlers.rest import Rest
from podwire.agents.apiserver.protocol.dates import dated
from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
from podwire.agents.apiserver.registry import bootstrap
from podwire.agents.apiserver.registry.conversion import Converter
from podwire.agents.apiserver.registry.crd_hooks import CustomResourceHooks, DefinitionHooks
from podwire.agents.apiserver.registry.crds import Definitions
from podwire.agents.apiserver.registry.metallb_hooks import MetalLbHooks
from podwire.agents.apiserver.registry.objects import Objects
from podwire.agents.apiserver.registry.service_hooks import ServiceHooks
from podwire.agents.apiserver.registry.services import ServiceAddresses
from podwire.agents.apiserver.server import ApiServer
from podwire.agents.apiserver.storage.cache import Cache
from podwire.agents.apiserver.storage.worker_pool import WorkerPool
from podwire.emulator.base.eras import Build
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.sockets.listener import BACKLOG, UNIX_BACKLOG, listen_tcp
from podwire.emulator.host.sockets.own_servers import OwnServers
from podwire.emulator.host.sockets.peer_uid import FOR_ALL
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.kinds.authentication.tokenreview import KIND as TOKEN_REVIEW
from podwire.emulator.kube.apimachinery.kinds.core.pod import EVICTION_TOLERATION_S, evicted_after
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.kinds.core.service import with_families
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.release import VERSION
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS
from podwire.emulator.kube.apimachinery.resources import Registry
from podwire.emulator.kube.metallb.definitions import DEFINITIONS as METALLB_DEFINITIONS

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from podwire.agents.apiserver.authentication.authenticator import SignedTokens
    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.agents.apiserver.inside import InsideAccess
    from podwire.agents.apiserver.rbac.gate import Gate
    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object

# Idle client connections are closed after this long; kubectl and agents reconnect by themselves.
KEEP_ALIVE_S = 300.0
_BUILD: Final = Build(
    VERSION, "df11db1c0f08fab3c0baee1e5ce6efbf816af7f1", "2025-12-11T01:26:27Z", "go1.25.5"
)


async def run_apiserver(
    config: ApiServerConfig,
    env: RoleEnv,
    listener: socket.socket | None = None,
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve until cancelled.  Raises UsageError for unusable files and a taken port.

    ``listener`` is the socket to serve, if it listens already.  Clients in the same process come
    from ``inside``, and those of this user may use ``local``, where there is no TLS.
    """
    from podwire.agents.apiserver.storage.compaction import keep_compacting
    from podwire.agents.apiserver.storage.etcd_store import EtcdStore
    from podwire.etcd.client import EtcdClient

    async with (
        EtcdClient(
            config.etcd_endpoints,
            access=config.etcd_access,
            rng=env.rng,
            notices=env.server(ETCD),
            network=OwnServers(env.guard) if config.etcd_is_ours else None,
        ) as client,
        asyncio.TaskGroup() as group,
    ):
        compacting = group.create_task(keep_compacting(client, env.log), name="apiserver.compact")
        await serve(config, env, EtcdStore(client, env.clock.monotonic), listener, inside, local)
        compacting.cancel()


def listen(config: ApiServerConfig) -> socket.socket:
    """Take the address; UsageError if it is taken."""
    try:
        return listen_tcp(config.listen_host, config.listen_port, guard=FOR_ALL)
    except OSError as error:
        raise UsageError(
            f"API server: cannot listen on {config.listen_host}:{config.listen_port}: "
            f"{error.strerror or error}; is another program using it?"
        ) from None


async def serve(
    config: ApiServerConfig,
    env: RoleEnv,
    store: Store,
    listener: socket.socket | None = None,
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve objects of any store until cancelled."""
    with listener or listen(config) as listener:
        socket_with_tls = functools.partial(
            web.SockSite, sock=listener, ssl_context=tls_context(config), backlog=BACKLOG
        )
        await serve_at(config, env, store, socket_with_tls, inside, local)


async def serve_at(
    config: ApiServerConfig,
    env: RoleEnv,
    store: Store,
    make_site: Callable[[web.BaseRunner], web.BaseSite],
    inside: InsideAccess | None = None,
    local: socket.socket | None = None,
) -> None:
    """Serve objects of any store at any site until cancelled."""
    kinds = load_kinds(config.kinds)
    if config.behavior.beta_versions:
        from podwire.emulator.kube.apimachinery.kinds.releases import kinds_of

        kinds = kinds_of(config.behavior.beta_versions, kinds)
    if config.evict_after_s != EVICTION_TOLERATION_S:
        kinds = tuple(
            evicted_after(kind, config.evict_after_s) if kind.kind == "Pod" else kind
            for kind in kinds
        )
    addresses = ServiceAddresses(config.service_cidr, config.node_port_range, env.rng)
    kinds = tuple(
        with_families(kind, (*addresses.cidrs,)) if kind.kind == "Service" else kind
        for kind in kinds
    )
    measured = [kind for kind in kinds if kind.strategy.is_measured]
    on_request = [] if config.always_serves_metrics else measured
    registry = Registry(kind for kind in kinds if kind not in on_request)
    roots = tuple(sorted({root.root for root in config.storage_roots.values()}))
    cache = Cache(store, env.log, roots)
    workers = WorkerPool(enabled=config.has_threads)
    objects = Objects(cache, store, env.clock.time, env.rng, config.admissions, workers)
    service_hooks = ServiceHooks(objects, addresses)
    definition_hooks = DefinitionHooks(objects, config.storage_roots)
    objects.hooks.by_directory[SERVICE.directory] = service_hooks
    objects.hooks.by_directory[CUSTOM_RESOURCE_DEFINITION.directory] = definition_hooks
    objects.hooks.custom_resources = CustomResourceHooks(objects, definition_hooks)
    for name in map(name_of, METALLB_DEFINITIONS):
        objects.hooks.by_directory[name] = MetalLbHooks(objects, definition_hooks)
    rest = Rest(objects, config.not_emulated)
    definitions = Definitions(registry, config.storage_roots, METALLB_DEFINITIONS)
    definitions.sync(())

    def sync_definitions() -> None:
        stored = objects.bucket(CUSTOM_RESOURCE_DEFINITION)
        definitions.sync(stored.entries[key].obj for key in stored.order())
        aggregation.sync()

    cache.on_change[CUSTOM_RESOURCE_DEFINITION.directory] = sync_definitions
    address = f"{config.listen_host}:{config.listen_port}"
    nodes = NodeProxy(objects, registry, config.kubelet_token, config.kubelet_ca, env.log)
    aggregation = Aggregation(objects, registry, nodes, config.front_proxy, env.log, on_request)
    tokens = ServiceAccountTokens(_signing_key(config), nodes.peek, env.clock.time, env.rng)
    gate: Gate | None = None
    accounts: SignedTokens = tokens
    if config.rbac:
        from podwire.agents.apiserver.rbac import gate as rbac
        from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens

        gate, accounts = rbac.Gate(cache), ComponentTokens(config.component_key, tokens)
    calls = WebhookCalls(nodes)
    definitions.converter = Converter(calls, env.rng)
    authorize = None if gate is None else gate.may
    objects.admission = AdmissionControl(
        cache, registry, calls, env.rng, env.log, workers, authorize
    )
    authenticator = Authenticator(config.tokens, accounts)
    review = TOKEN_REVIEW.strategy._replace(review=authenticator.review)
    registry.add(TOKEN_REVIEW._replace(strategy=review))
    handler = ApiServer(
        rest,
        registry,
        definitions,
        Discovery(registry, aggregation, address),
        aggregation,
        nodes,
        authenticator,
        tokens,
        version_info(config.behavior.build),
        env.rng,
        env.log,
        has_old_proxy=config.behavior.has_proxy_prefix,
        gate=gate,
        topology_events=config.topology_events,
        map_frames=config.map_frames,
    )
    trust = _trust(config)
    async with asyncio.TaskGroup() as group:
        follower = group.create_task(cache.run(), name="apiserver.cache")
        await cache.loaded.wait()
        logged: dict[str, None] = {}
        served = {(each.group_version, each.kind): each for each in registry.all()}
        first = [
            (served[kind], each)
            for each in config.first_objects
            if (kind := (each["apiVersion"], each["kind"])) in served
        ]

        async def bootstrap_once() -> None:
            services = objects.bucket(SERVICE).entries.values()
            found = dict.fromkeys(addresses.adopt(entry.obj for entry in services))
            for problem in found:
                if problem not in logged:
                    env.log.warning("%s", problem)
            logged.clear()
            logged.update(found)
            await bootstrap.run(
                objects,
                registry.get("", "v1", "services"),
                service_ip=addresses.first_ip,
                advertise_ip=config.advertise_ip,
                advertise_port=config.advertise_port,
                definitions=config.definitions,
                trust=trust,
                others=first,
            )
            await definition_hooks.finalize()
            await service_hooks.ip_addresses.repair(addresses.cidrs.values())

        await bootstrap_once()
        await aggregation.register()
        if config.rbac:
            from podwire.agents.apiserver.rbac.bootstrap import create_defaults

            await create_defaults(objects, config.accounts)
        server = web.Server(
            dated(handler.handle_http, env.clock.time),
            access_log=None,
            keepalive_timeout=KEEP_ALIVE_S,
            logger=env.log,
            **PARSER_LIMITS,
        )
        runner = web.ServerRunner(server, shutdown_timeout=0.5)
        await runner.setup()
        try:
            await make_site(runner).start()
            if local is not None:
                await web.SockSite(runner, local, backlog=UNIX_BACKLOG).start()
            if inside is not None:
                inside.open(handler, cache, registry, aggregation)
            env.ready(f"https://{address}")
            group.create_task(bootstrap.keep(bootstrap_once, env.log), name="apiserver.bootstrap")
            group.create_task(aggregation.run(), name="apiserver.aggregation")
            await follower
        finally:
            await calls.close()
            await aggregation.close()
            await nodes.close()
            cache.close_watches()
            handler.close()
            await runner.cleanup()
            workers.close()


def _trust(config: ApiServerConfig) -> Object | None:
    """What extension servers have to know of this one; UsageError without the files."""
    if config.front_proxy is None:
        return None
    try:
        authorities = [Path(name).read_text() for name in (config.client_ca, config.front_proxy.ca)]
    except OSError as error:
        raise UsageError(f"API server: cannot read {error.filename}: {error.strerror}") from None
    return identity.trust(*authorities)


def _signing_key(config: ApiServerConfig) -> bytes:
    try:
        return Path(config.tls_key).read_bytes()
    except OSError as error:
        raise UsageError(f"API server: cannot read {config.tls_key}: {error.strerror}") from None


def tls_context(config: ApiServerConfig) -> ssl.SSLContext:
    """TLS for the listener; client certificates are optional.  Raises UsageError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_cert_chain(config.tls_cert, config.tls_key)
        context.load_verify_locations(config.client_ca)
    except (OSError, ssl.SSLError) as error:
        raise UsageError(
            f"API server: cannot use {config.tls_cert}, {config.tls_key} or {config.client_ca}: "
            f"{error}"
        ) from error
    context.verify_mode = ssl.CERT_OPTIONAL
    return context


def version_info(old: Build | None) -> Object:
    """Return the ``/version`` document of an old build, or of the current one."""
    version, commit, date, compiler = old or _BUILD
    major, minor, *_ = version.removeprefix("v").split(".")
    compatibility = {
        "emulationMajor": major,
        "emulationMinor": minor,
        "minCompatibilityMajor": major,
        "minCompatibilityMinor": str(int(minor) - 1),
    }
    return {
        "major": major,
        "minor": minor,
        **(compatibility if old is None else {}),
        "gitVersion": version,
        "gitCommit": commit,
        "gitTreeState": "clean",
        "buildDate": date,
        "goVersion": compiler,
        "compiler": "gc",
        "platform": "linux/amd64",
    }
