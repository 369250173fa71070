"""Publishes the cluster's CA certificate in every namespace."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.rootcacertpublisher.core import ROOT_CA, plan_root_ca
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.record import ControllerRecord, Selected
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.resource import CONFIGMAPS, NAMESPACES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext


class RootCaLoop:
    """One key is one namespace."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._ca_pem = context.config.root_ca_pem or context.config.kubeconfig.ca_pem
        self._namespaces = context.informer(NAMESPACES)
        self._config_maps = context.informer(CONFIGMAPS)
        queue = context.queue(self._reconcile)
        self._namespaces.add_handler(adds_to(queue, name_of))
        self._config_maps.add_handler(adds_to(queue, namespace_of))

    async def _reconcile(self, name: str) -> float | None:
        namespace = self._namespaces.lister.get("", name)
        config_map = self._config_maps.lister.get(name, ROOT_CA)
        return await self._context.carry_out(plan_root_ca(namespace, config_map, self._ca_pem))


CONTROLLER = ControllerRecord(
    "root-ca-certificate-publisher",
    RootCaLoop,
    informers=(NAMESPACES, Selected(CONFIGMAPS, field_selector=f"metadata.name={ROOT_CA}")),
)
