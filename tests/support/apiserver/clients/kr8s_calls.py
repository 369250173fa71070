"""The calls of ``kr8s``."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

import kr8s.asyncio
from kr8s.asyncio.objects import ConfigMap, Deployment, Pod, new_class

from tests.support.apiserver.clients.comparison import GROUP, config_map

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.clients.comparison import Call, Calls

Widget: Final = new_class("Widget", f"{GROUP}/v1", scalable=True, scalable_spec="shards")


@contextlib.asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[kr8s.asyncio.Api]:
    api = await kr8s.asyncio.api(kubeconfig=kubeconfig)
    await api.version()  # opens the session, which has no public way to close it
    async with contextlib.aclosing(api._session):
        yield api


def _call(kind: Any, method: str, *args: Any, **options: Any) -> Call:
    async def call(api: kr8s.asyncio.Api, namespace: str) -> Any:
        obj = await kind.get("a", namespace=namespace, api=api)
        await getattr(obj, method)(*args, **options)
        return obj.to_dict()

    return call


async def _create_and_adopt(api: kr8s.asyncio.Api, namespace: str) -> Any:
    obj = await ConfigMap(config_map("d"), namespace=namespace, api=api)
    await obj.create()
    await obj.adopt(await ConfigMap.get("a", namespace=namespace, api=api))
    return obj.to_dict()


async def _list(api: kr8s.asyncio.Api, namespace: str) -> Any:
    found = api.get("cm", namespace=namespace, label_selector="app!=a")
    return [each.to_dict() async for each in found]


async def _watch(api: kr8s.asyncio.Api, namespace: str) -> Any:
    obj = await ConfigMap.get("a", namespace=namespace, api=api)
    await (await ConfigMap.get("a", namespace=namespace, api=api)).delete()
    async with contextlib.aclosing(obj.async_watch()) as stream:
        kind, seen = await anext(stream)
    return kind, seen.to_dict()


CALLS: Final[Calls] = {
    "configmaps": {
        "create and adopt": _create_and_adopt,
        "list by short name": _list,
        "watch": _watch,
        "label": _call(ConfigMap, "label", new="1"),
        "remove label": _call(ConfigMap, "remove_label", "app"),
    },
    "deployments": {
        "scale": _call(Deployment, "scale", 4),
        "delete orphan": _call(Deployment, "delete", propagation_policy="Orphan"),
    },
    "pods": {
        "tolerate": _call(Pod, "tolerate", "key", operator="Exists", effect="NoSchedule"),
        "delete forced": _call(Pod, "delete", force=True),
    },
    "widgets": {
        "scale": _call(Widget, "scale", 1),
        "patch status": _call(Widget, "patch", {"status": {"shards": 1}}, subresource="status"),
    },
}
