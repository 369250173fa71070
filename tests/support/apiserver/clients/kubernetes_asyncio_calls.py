"""The calls of ``kubernetes_asyncio``, which spells booleans as Python does."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final

from kubernetes_asyncio import client, config, watch

from tests.support.apiserver.clients.comparison import config_map
from tests.support.apiserver.clients.generated import SHARED

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.clients.comparison import Calls


class Connection:
    """Returns JSON values, and the code of an error."""

    def __init__(self, api: client.ApiClient) -> None:
        self.api = api
        self.core = client.CoreV1Api(api)

    async def call(self, api: str, method: str, *args: Any, **options: Any) -> Any:
        try:
            result = await getattr(getattr(client, api)(self.api), method)(*args, **options)
        except client.ApiException as error:
            return error.status
        return self.api.sanitize_for_serialization(result)


@contextlib.asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[Connection]:
    async with await config.new_client_from_config(kubeconfig) as api:
        yield Connection(api)


async def _pages(c: Connection, namespace: str) -> Any:
    page = functools.partial(c.call, "CoreV1Api", "list_namespaced_config_map", namespace, limit=2)
    first = await page()
    return first, await page(_continue=first["metadata"]["continue"])


async def _watch(c: Connection, namespace: str) -> Any:
    listing = c.core.list_namespaced_config_map
    version = (await listing(namespace)).metadata.resource_version
    await c.core.replace_namespaced_config_map("a", namespace, config_map("a", "2"))
    await c.core.delete_namespaced_config_map("b", namespace)
    options = {"resource_version": version, "timeout_seconds": 60, "allow_watch_bookmarks": False}
    async with watch.Watch().stream(listing, namespace, **options) as stream:
        events = [await anext(stream), await anext(stream)]
    return [(each["type"], each["raw_object"]) for each in events]


CALLS: Final[Calls] = {
    **SHARED,
    "configmaps": {**SHARED["configmaps"], "pages": _pages, "watch=True": _watch},
}
