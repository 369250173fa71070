"""The calls of ``kubernetes``, the official client, with its dynamic client."""

from __future__ import annotations

import contextlib
import functools
import itertools
from typing import TYPE_CHECKING, Any, Final

from kubernetes import client, config, dynamic, watch

from tests.support.apiserver.clients.comparison import config_map
from tests.support.apiserver.clients.generated import SHARED

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.clients.comparison import Calls


class Connection:
    """Returns JSON values, and the code of an error."""

    def __init__(self, api: client.ApiClient, cache: str) -> None:
        self.api, self._cache = api, cache
        self.core = client.CoreV1Api(api)

    def call(self, api: str, method: str, *args: Any, **options: Any) -> Any:
        try:
            result = getattr(getattr(client, api)(self.api), method)(*args, **options)
        except client.ApiException as error:
            return error.status
        return self.api.sanitize_for_serialization(result)

    @functools.cached_property
    def maps(self) -> Any:
        resources = dynamic.DynamicClient(self.api, cache_file=self._cache).resources
        return resources.get(api_version="v1", kind="ConfigMap")


@contextlib.asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[Connection]:
    with config.new_client_from_config(kubeconfig) as api:
        yield Connection(api, f"{kubeconfig}.discovery")


def _pages(c: Connection, namespace: str) -> Any:
    page = functools.partial(c.call, "CoreV1Api", "list_namespaced_config_map", namespace, limit=2)
    first = page()
    return first, page(_continue=first["metadata"]["continue"])


def _watch(c: Connection, namespace: str) -> Any:
    listing = c.core.list_namespaced_config_map
    version = listing(namespace).metadata.resource_version
    c.core.replace_namespaced_config_map("a", namespace, config_map("a", "2"))
    c.core.delete_namespaced_config_map("b", namespace)
    stream = watch.Watch().stream(listing, namespace, resource_version=version, timeout_seconds=60)
    with contextlib.closing(stream):
        return [(each["type"], each["raw_object"]) for each in itertools.islice(stream, 2)]


def _apply_over_create(c: Connection, namespace: str, **options: Any) -> Any:
    c.maps.create(config_map("d"), namespace)
    try:
        body = config_map("d", "2")
        return c.maps.server_side_apply(
            body, "d", namespace, field_manager="m", **options
        ).to_dict()
    except dynamic.exceptions.DynamicApiError as error:
        return error.status


def _dynamic_watch(c: Connection, namespace: str) -> Any:
    stream = c.maps.watch(namespace, "a", timeout=60)
    with contextlib.closing(stream):
        event = next(stream)
    return event["type"], event["raw_object"]


CALLS: Final[Calls] = {
    **SHARED,
    "configmaps": {
        **SHARED["configmaps"],
        "pages": _pages,
        "watch": _watch,
        "dynamic get": lambda c, namespace: c.maps.get("a", namespace).to_dict(),
        "dynamic apply over create": _apply_over_create,
        "dynamic apply forced": functools.partial(_apply_over_create, force_conflicts=True),
        "dynamic watch": _dynamic_watch,
        "dynamic delete orphan_dependents": lambda c, namespace: c.maps.delete(
            "a", namespace, orphan_dependents=True
        ).to_dict(),
    },
}
