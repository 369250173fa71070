"""Restores the built-in definitions, and MetalLB's namespace, after a user has deleted them.

Uninstalling an add-on deletes its CustomResourceDefinitions, but Podwire's controllers and speakers
continue to run, and wait for those kinds.  The built-in API server never stops serving them.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.cluster.components.upstream import bootstrap
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.informer import Informer, only_metadata
from podwire.emulator.kube.client.resource import DEFINITIONS, NAMESPACES
from podwire.emulator.kube.metallb.kinds import NAMESPACE as METALLB_NAMESPACE

if TYPE_CHECKING:
    import logging

    from podwire.agents.apiserver.config import ApiServerConfig
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

# Time in which a user can create another version, with a tool that replaces no existing object.
RESTORE_AFTER_S: Final = 10.0


async def keep_add_on_kinds(
    client: RestClient, config: ApiServerConfig, log: logging.Logger
) -> None:
    """Create the namespace, and restore it and the definitions until cancelled."""

    async def restore(kind: str) -> None:
        if kind == NAMESPACES.kind:
            await bootstrap.write_metallb_namespace(client)
        else:
            for definition in bootstrap.definitions_of(config):
                await bootstrap.write_definition(client, definition)

    def note(event: str, old: Object | None, new: Object | None) -> None:
        if new is None and old is not None:
            controller.queue.add_after(old["kind"], RESTORE_AFTER_S)

    controller = Controller("add-on kinds", restore, log=log)
    controller.queue.add(NAMESPACES.kind)
    selectors = {DEFINITIONS: "", NAMESPACES: f"metadata.name={METALLB_NAMESPACE}"}
    async with asyncio.TaskGroup() as group:
        for resource, selector in selectors.items():
            informer = Informer(
                client, resource, field_selector=selector, transform=only_metadata, log=log
            )
            informer.add_handler(note)
            group.create_task(informer.run(), name=f"restoration.{resource.plural}")
        await controller.run()
