"""Creates the objects that Podwire's nodes and add-ons need in the real API server."""

from __future__ import annotations

import asyncio
import functools
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.rbac.core import permissive
from podwire.agents.apiserver.rbac.core.defaults import account_objects
from podwire.agents.apiserver.registry.bootstrap import PERIOD_S, api_endpoints
from podwire.agents.apiserver.upstream.extensions.core.definitions import storable
from podwire.agents.apiserver.upstream.extensions.registration import release_fields
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import level_of
from podwire.emulator.kube.apimachinery.objects import is_true, items, name_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import (
    CLUSTERROLEBINDINGS,
    CLUSTERROLES,
    DEFINITIONS,
    ENDPOINTS,
    ENDPOINTSLICES,
    INGRESSCLASSES,
    NAMESPACES,
    SERVICEACCOUNTS,
    STORAGECLASSES,
)
from podwire.emulator.kube.gateway.kinds import CLASSES as GATEWAYCLASSES
from podwire.emulator.kube.metallb.definitions import DEFINITIONS as METALLB_DEFINITIONS
from podwire.emulator.kube.metallb.kinds import NAMESPACE as METALLB_NAMESPACE

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

POLL_S: Final = 0.1
RETRY_S: Final = 0.5
# Until it succeeds, /readyz lists its checks.
_PASSED_CHECK: Final = re.compile(rb"\[\+\](\S+) ok")
# With these, the API server accepts definitions, while it still creates its default roles.
CHECKS_FOR_DEFINITIONS: Final = frozenset(
    (b"etcd", b"informer-sync", b"poststarthook/crd-informer-synced")
)
# Each definition takes the API server four writes, between which it waits for etcd and watches.
MAX_CONCURRENT_DEFINITIONS: Final = 4


async def until_serving(
    client: RestClient, on_step: Callable[[str], None], checks: frozenset[bytes] | None = None
) -> None:
    """Return when the API server is ready or passes ``checks``; each further check is a step."""
    most_passed = 0
    while True:
        try:
            response = await client.raw("GET", "/readyz")
        except ApiUnreachableError:
            pass
        else:
            if response.status == 200:
                on_step("kube-apiserver is ready")
                return
            passed = _PASSED_CHECK.findall(response.body)
            if len(passed) > most_passed:
                most_passed = len(passed)
                on_step(f"kube-apiserver passes {most_passed} of its readiness checks")
            if checks is not None and checks.issubset(passed):
                return
        await asyncio.sleep(POLL_S)


async def until_pods_are_accepted(client: RestClient) -> None:
    """Return when the controller manager has created the account that admission gives to pods."""
    while True:
        try:
            await client.get(SERVICEACCOUNTS, "default", "default")
        except ApiError, ApiUnreachableError:
            await asyncio.sleep(POLL_S)
        else:
            return


async def until_done(step: Callable[[], Awaitable[None]], what: str, log: logging.Logger) -> None:
    """Repeat a step until the API server has accepted all of it.

    Raises UsageError if the server finds an object invalid, as an untested version may.
    """
    logged = ""
    while True:
        try:
            await step()
        except (ApiError, ApiUnreachableError) as error:
            if isinstance(error, ApiError) and _violates_schema(error):
                raise UsageError(f"kube-apiserver rejects {what}: {error}") from None
            if str(error) != logged:
                log.log(level_of(error), "cannot create %s yet: %s", what, error)
            logged = str(error)
            await asyncio.sleep(RETRY_S)
        else:
            return


def _violates_schema(error: ApiError) -> bool:
    """Whether a write is invalid in itself; a user's admission policy has the same status code."""
    return error.reason == "Invalid" and " is invalid: " in error.message


async def write_roles(client: RestClient, config: ApiServerConfig) -> None:
    """Give the nodes' programs their roles."""
    # Upstream creates the default roles itself.
    for obj in account_objects(config.accounts):
        if obj["kind"] == CLUSTERROLES.kind:
            await _ensure(client, CLUSTERROLES, obj, ("rules",))
        else:
            await _ensure(client, CLUSTERROLEBINDINGS, obj, ())


async def write_permissive_binding(client: RestClient, config: ApiServerConfig) -> None:
    """Give everyone all permissions unless RBAC is on."""
    selector = f"metadata.name={permissive.NAME}"
    found = await client.list(CLUSTERROLEBINDINGS, field_selector=selector)
    stored = next(iter(found.items), None)
    wanted = permissive.wanted_binding(config.rbac, stored)
    if wanted is None and stored is not None:
        await client.delete(CLUSTERROLEBINDINGS, "", permissive.NAME)
    elif wanted is not None and stored is None:
        await create_unless_exists(client, CLUSTERROLEBINDINGS, wanted)


def definitions_of(config: ApiServerConfig) -> list[Mapping[str, Any]]:
    """Return the CustomResourceDefinitions that the real API server stores."""
    # The groups with a storage root are aggregated APIs, which serve their defaults themselves.
    defaults = [
        each
        for each in config.default_definitions
        if each["spec"]["group"] not in config.storage_roots
    ]
    return [*config.definitions, *defaults, *METALLB_DEFINITIONS]


async def until_defined(
    client: RestClient,
    definitions: Iterable[Mapping[str, Any]],
    on_step: Callable[[str], None],
    log: logging.Logger,
) -> None:
    """Write the definitions concurrently, until all are served."""
    waiting = iter(definitions)

    async def write_some() -> None:
        for definition in waiting:
            step = functools.partial(write_definition, client, definition)
            await until_done(step, "the definitions", log)
            on_step(f"{name_of(definition)} is established")

    async with asyncio.TaskGroup() as group:
        for _ in range(MAX_CONCURRENT_DEFINITIONS):
            group.create_task(write_some(), name="upstream.definitions")


async def write_definition(client: RestClient, definition: Mapping[str, Any]) -> None:
    """Create a CustomResourceDefinition if it is missing; return when it is served."""
    await _ensure(client, DEFINITIONS, storable(definition), ())
    await release_fields(client, DEFINITIONS, await _until_established(client, name_of(definition)))


async def _until_established(client: RestClient, name: str) -> Object:
    while True:
        definition = await client.get(DEFINITIONS, "", name)
        # One whose names a user's definition has taken must not keep the cluster from starting.
        is_rejected = any(
            each["type"] == "NamesAccepted" and each["status"] == "False"
            for each in items(definition, "status", "conditions")
        )
        if is_true(definition, "Established") or is_rejected:
            return definition
        await asyncio.sleep(POLL_S)


async def write_classes(client: RestClient, config: ApiServerConfig, log: logging.Logger) -> None:
    """Create the default classes of each kind that has none, which users' first objects need.

    Their controllers would do so only after the start, and still do after an error here.
    """
    for resource in (STORAGECLASSES, INGRESSCLASSES, GATEWAYCLASSES):
        wanted = [obj for obj in config.first_objects if obj["kind"] == resource.kind]
        try:
            if wanted and not (await client.list(resource)).items:
                for obj in wanted:
                    await create_unless_exists(client, resource, dict(obj))
        except (ApiError, ApiUnreachableError) as error:
            log.debug("cannot create the default %s: %s", resource.kind, error)


async def write_metallb_namespace(client: RestClient) -> None:
    """Create MetalLB's namespace early: an object in a missing one never reaches a webhook."""
    await _ensure(client, NAMESPACES, {"metadata": {"name": METALLB_NAMESPACE}}, ())


async def write_endpoints(client: RestClient, config: ApiServerConfig) -> None:
    """Point the Service ``kubernetes`` at the API server's emulated address."""
    endpoints, endpoint_slice = api_endpoints(config.advertise_ip, config.advertise_port)
    for resource, wanted in ((ENDPOINTS, endpoints), (ENDPOINTSLICES, endpoint_slice)):
        obj = {**wanted.obj, "apiVersion": resource.api_version, "kind": resource.kind}
        obj["metadata"] = {**obj["metadata"], "namespace": wanted.namespace}
        await _ensure(client, resource, obj, wanted.own)


async def keep_endpoints(client: RestClient, config: ApiServerConfig, log: logging.Logger) -> None:
    """Repeat ``write_endpoints`` periodically, as upstream's reconciler does, until cancelled."""
    while True:
        await asyncio.sleep(PERIOD_S)
        try:
            await write_endpoints(client, config)
        except (ApiError, ApiUnreachableError) as error:
            log.debug("cannot reconcile the kubernetes Service: %s", error)


async def create_unless_exists(client: RestClient, resource: Resource, obj: Object) -> None:
    """Create an object, and leave an existing one as it is."""
    try:
        await client.create(resource, obj)
    except ApiError as error:
        if not error.is_already_exists:
            raise


async def _ensure(
    client: RestClient, resource: Resource, obj: Object, own: tuple[str, ...]
) -> None:
    """Create an object, or restore its fields ``own``.

    It reads first: even a redundant write would wait for the user's webhooks, whose pods do not
    run yet when a cluster resumes.
    """
    namespace, name = obj["metadata"].get("namespace", ""), name_of(obj)
    try:
        found = await client.get(resource, namespace, name)
    except ApiError as error:
        if not error.is_not_found:
            raise
        await create_unless_exists(client, resource, obj)
        return
    if any(found.get(key) != obj[key] for key in own):
        await client.patch(resource, namespace, name, {key: obj[key] for key in own})
