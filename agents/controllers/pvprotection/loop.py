"""Keeps PersistentVolumes as long as they are bound.

Source: k8s.io/kubernetes/pkg/controller/volume/pvprotection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.protection import plan_protection
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.kinds.core.persistentvolume import PROTECTION
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMES

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext


class VolumeProtectionLoop:
    """One key is one volume."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._volumes = context.informer(PERSISTENTVOLUMES)
        self._volumes.add_handler(adds_to(context.queue(self._reconcile), name_of))

    async def _reconcile(self, name: str) -> float | None:
        volume = self._volumes.lister.get("", name)
        is_used = volume is not None and (volume.get("status") or {}).get("phase") == "Bound"
        plan = plan_protection(volume, PERSISTENTVOLUMES, PROTECTION, is_used=is_used)
        return await self._context.carry_out(plan)


CONTROLLER = ControllerRecord(
    "persistentvolume-protection", VolumeProtectionLoop, informers=(PERSISTENTVOLUMES,)
)
