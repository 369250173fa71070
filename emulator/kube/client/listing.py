"""Lists the objects of all kinds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.discovery import deletable, discover
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import DEFINITIONS

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient


async def list_everything(client: RestClient, namespace: str = "") -> list[tuple[Resource, Object]]:
    """Return all objects that can be deleted, except events; with a ``namespace``, only its own."""
    discovered, definitions = await asyncio.gather(discover(client), _list(client, DEFINITIONS, ""))
    # The storage version needs no conversion webhook.
    stored = {
        name_of(definition): version["name"]
        for _, definition in definitions
        for version in definition["spec"]["versions"]
        if version.get("storage") and version.get("served")
    }
    lists = (
        _list(client, each._replace(version=stored.get(each.qualified, each.version)), namespace)
        for each in deletable(discovered.served)
        if each.plural != "events" and (each.namespaced or not namespace)
    )
    return [item for found in await asyncio.gather(*lists) for item in found]


async def _list(
    client: RestClient, resource: Resource, namespace: str
) -> list[tuple[Resource, Object]]:
    try:
        listed = (await client.list(resource, namespace)).items
    except ApiError as error:
        if error.is_not_found:  # its definition has just been deleted
            return []
        raise
    head = {"apiVersion": resource.api_version, "kind": resource.kind}
    return [(resource, obj | head) for obj in listed]
