"""Creates the parts of the API server and connects them to each other."""

from __future__ import annotations

from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.admission.calls import WebhookCalls
from podwire.agents.apiserver.admission.control import AdmissionControl
from podwire.agents.apiserver.aggregation.core import identity
from podwire.agents.apiserver.aggregation.services import Aggregation
from podwire.agents.apiserver.authentication.authenticator import Authenticator
from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
from podwire.agents.apiserver.handlers.discovery import Discovery
from podwire.agents.apiserver.handlers.rest import Rest
from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens
from podwire.agents.apiserver.rbac.core.defaults import account_objects
from podwire.agents.apiserver.rbac.denials import Denials
from podwire.agents.apiserver.rbac.gate import Gate
from podwire.agents.apiserver.registry import bootstrap
from podwire.agents.apiserver.registry.conversion import Converter
from podwire.agents.apiserver.registry.crd_hooks import CustomResourceHooks, DefinitionHooks
from podwire.agents.apiserver.registry.crds import Definitions
from podwire.agents.apiserver.registry.metallb_hooks import MetalLbHooks
from podwire.agents.apiserver.registry.node_hooks import NodeHooks
from podwire.agents.apiserver.registry.objects import Objects
from podwire.agents.apiserver.registry.service_hooks import ServiceHooks
from podwire.agents.apiserver.registry.services import ServiceAddresses
from podwire.agents.apiserver.registry.supplied import SuppliedObjects
from podwire.agents.apiserver.server import ApiServer
from podwire.agents.apiserver.storage.cache import Cache
from podwire.agents.apiserver.storage.worker_pool import WorkerPool
from podwire.emulator.base.eras import Build
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.kinds.authentication.tokenreview import KIND as TOKEN_REVIEW
from podwire.emulator.kube.apimachinery.kinds.core.node import KIND as NODE
from podwire.emulator.kube.apimachinery.kinds.core.pod import EVICTION_TOLERATION_S, evicted_after
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.kinds.core.service import with_families
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.release import VERSION
from podwire.emulator.kube.apimachinery.resources import Registry
from podwire.emulator.kube.metallb.definitions import DEFINITIONS as METALLB_DEFINITIONS
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web

    from podwire.agents.apiserver.config import ApiServerConfig, UserInfo
    from podwire.agents.apiserver.handlers.journal_objects import CachedObjects
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
from podwire.emulator.kube.apimachinery.resources import ResourceType

_BUILD: Final = Build(
    VERSION, "df11db1c0f08fab3c0baee1e5ce6efbf816af7f1", "2025-12-11T01:26:27Z", "go1.25.5"
)


class Assembly:
    """The parts of one API server; ``handler`` serves its requests."""

    def __init__(self, config: ApiServerConfig, env: RoleEnv, store: Store) -> None:
        self._config, self._env = config, env
        self.address = f"{config.listen_host}:{config.listen_port}"
        self._addresses = ServiceAddresses(config.service_cidr, config.node_port_range, env.rng)
        kinds = _kinds(config, self._addresses)
        measured = [kind for kind in kinds if kind.strategy.is_measured]
        on_request = [] if config.always_serves_metrics else measured
        registry = self.registry = Registry(kind for kind in kinds if kind not in on_request)
        roots = tuple(sorted({root.root for root in config.storage_roots.values()}))
        views = [view for root in config.storage_roots.values() for view in root.views]
        cache = self.cache = Cache(store, env.log, roots, views)
        workers = self.workers = WorkerPool(enabled=config.has_threads)
        objects = Objects(cache, store, env.clock.time, env.rng, config.admissions, workers)
        self.objects = objects
        objects.supplied = _supplied(config)
        self.recorder = objects.recorder
        self.recorder.open_journal = config.open_journal
        if roots:
            from podwire.agents.apiserver.registry.direct_writes import DirectWrites

            cache.on_root_event = DirectWrites(self.recorder, registry, env.clock.time).observe
        self._install_hooks()
        self._definitions = Definitions(
            registry, config.storage_roots, METALLB_DEFINITIONS, config.default_definitions
        )
        if roots:
            from podwire.agents.apiserver.registry.aliases import alias_for

            self._definitions.alias_for = partial(alias_for, config.storage_roots, objects)
        self._definitions.sync(())
        cache.on_change[CUSTOM_RESOURCE_DEFINITION.directory] = self._sync_definitions
        self._nodes = NodeProxy(objects, registry, config.kubelet_token, config.kubelet_ca)
        self.aggregation = Aggregation(
            objects, registry, self._nodes, config.front_proxy, env.log, on_request
        )
        self._calls = WebhookCalls(self._nodes)
        self._definitions.converter = Converter(self._calls, env.rng)
        self.handler = self._create_handler()
        self._trust = _trust(config)
        # The problems with Services' addresses that were logged at the last repair.
        self._logged: dict[str, None] = {}

    def _install_hooks(self) -> None:
        objects, hooks = self.objects, self.objects.hooks
        self._service_hooks = ServiceHooks(objects, self._addresses)
        self._definition_hooks = DefinitionHooks(objects, self._config.storage_roots)
        hooks.by_directory[NODE.directory] = NodeHooks()
        hooks.by_directory[SERVICE.directory] = self._service_hooks
        hooks.by_directory[CUSTOM_RESOURCE_DEFINITION.directory] = self._definition_hooks
        hooks.custom_resources = CustomResourceHooks(objects, self._definition_hooks)
        for name in map(name_of, METALLB_DEFINITIONS):
            hooks.by_directory[name] = MetalLbHooks(objects, self._definition_hooks)

    def _sync_definitions(self) -> None:
        stored = self.objects.bucket(CUSTOM_RESOURCE_DEFINITION)
        self._definitions.sync(stored.entries[key].obj for key in stored.order())
        self.aggregation.sync()

    def _create_handler(self) -> ApiServer:
        """Set up authentication, authorization and admission, and return the request handler."""
        config, env, registry, nodes = self._config, self._env, self.registry, self._nodes
        tokens = ServiceAccountTokens(_signing_key(config), nodes, env.clock.time, env.rng)
        gate = self.gate = Gate(self.cache, registry, Denials(env.log, env.clock.time))
        self.objects.admission = AdmissionControl(
            self.cache, registry, self._calls, env.rng, env.log, self.workers, gate.may
        )
        authenticator = Authenticator(config.tokens, ComponentTokens(config.component_key), tokens)
        review = TOKEN_REVIEW.strategy._replace(review=authenticator.review)
        registry.add(TOKEN_REVIEW._replace(strategy=review))
        advertised = join_host_port(config.advertise_ip, config.advertise_port)
        return ApiServer(
            Rest(self.objects, gate, nodes, tokens, config.not_emulated),
            registry,
            self._definitions,
            Discovery(registry, self.aggregation, self.address),
            self.aggregation,
            authenticator,
            version_info(config.behavior.build),
            env.rng,
            env.log,
            gate,
            openid_document=partial(tokens.openid_document, advertised),
            has_old_proxy=config.behavior.has_proxy_prefix,
            topology_events=config.topology_events,
            map_frames=config.map_frames,
            serve_journal=self._serve_journal,
        )

    @cached_property
    def cached_objects(self) -> CachedObjects:
        """The current versions of the objects in the journal."""
        from podwire.agents.apiserver.handlers.journal_objects import CachedObjects

        roots = self._config.storage_roots
        return CachedObjects(self.objects, self.registry, roots, self.gate.may)

    async def _serve_journal(self, request: Request, user: UserInfo) -> web.Response:
        from podwire.agents.apiserver.handlers.journal import serve_journal

        now = self._env.clock.time()
        return await serve_journal(request, user, self.recorder.journal, self.cached_objects, now)

    def first_objects(self) -> list[tuple[ResourceType, Mapping[str, Any]]]:
        """Return the configured objects whose kinds are served; call it with a loaded cache."""
        served = {(each.group_version, each.kind): each for each in self.registry.all()}
        return [
            (served[kind], each)
            for each in self._config.first_objects
            if (kind := (each["apiVersion"], each["kind"])) in served
        ]

    async def repair(self, first_objects: list[tuple[ResourceType, Mapping[str, Any]]]) -> None:
        """Create the objects that every cluster has, and repair the allocated addresses."""
        config, addresses = self._config, self._addresses
        services = self.objects.bucket(SERVICE).entries.values()
        found = dict.fromkeys(addresses.adopt(entry.obj for entry in services))
        for problem in found:
            if problem not in self._logged:
                self._env.log.warning("%s", problem)
        self._logged = found
        await bootstrap.run(
            self.objects,
            self.registry.get("", "v1", "services"),
            service_ip=addresses.first_ip,
            advertise_ip=config.advertise_ip,
            advertise_port=config.advertise_port,
            definitions=config.definitions,
            trust=self._trust,
            others=first_objects,
        )
        await self._definition_hooks.finalize()
        await self._service_hooks.ip_addresses.repair(addresses.cidrs.values())

    async def close_connections(self) -> None:
        """Close the connections to other servers, and end the long-running requests."""
        await self._calls.close()
        await self.aggregation.close()
        await self._nodes.close()
        self.cache.close_watches()
        self.handler.close()


def _kinds(config: ApiServerConfig, addresses: ServiceAddresses) -> tuple[ResourceType, ...]:
    """Return the built-in kinds, adapted to the cluster's era, timings and IP families."""
    kinds = load_kinds(config.kinds)
    if config.behavior.beta_versions:
        from podwire.emulator.kube.apimachinery.kinds.releases import kinds_of

        kinds = kinds_of(config.behavior.beta_versions, kinds)
    if config.evict_after_s != EVICTION_TOLERATION_S:
        kinds = tuple(
            evicted_after(kind, config.evict_after_s) if kind.kind == "Pod" else kind
            for kind in kinds
        )
    return tuple(
        with_families(kind, (*addresses.cidrs,)) if kind.kind == "Service" else kind
        for kind in kinds
    )


def _supplied(config: ApiServerConfig) -> SuppliedObjects:
    # The definitions of another package's network need not state their kind.
    kind = {"kind": CUSTOM_RESOURCE_DEFINITION.kind}
    definitions = ({**each, **kind} for each in config.definitions)
    return SuppliedObjects([*definitions, *config.supplied, *account_objects(config.accounts)])


def _trust(config: ApiServerConfig) -> Object | None:
    """Return the object with the CAs that extension API servers must trust; raises UsageError."""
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
