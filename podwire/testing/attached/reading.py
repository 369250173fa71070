"""Reads objects of any kind by their URL paths."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.client.responses import json_object, status_error

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient


async def read(
    client: RestClient, collection: str, name: str = "", selectors: Mapping[str, str] | None = None
) -> list[Object]:
    """Return the object with a name if it exists, or without a name, all that are selected."""
    path = f"{collection}/{name}" if name else collection
    response = await client.raw("GET", path, params=selectors)
    # An extension API server may accept objects that it cannot return.
    if response.status in (404, 405):
        return []
    if response.status >= 400:
        raise status_error(response.status, response.body, response.headers)
    document = json_object(response.body, "GET", path)
    if name:
        return [document]
    # The items of a built-in kind's list do not repeat that kind.
    kind = document.get("kind", "").removesuffix("List")
    return [{"kind": kind} | item for item in document.get("items") or ()]
