"""Finds the ControllerRevisions of a DaemonSet or StatefulSet."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Plan
from podwire.agents.controllers.shared.core.claims import candidates, claim
from podwire.emulator.kube.client.resource import CONTROLLERREVISIONS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


async def claim_revisions(
    context: ControllerContext, owner: Object, resource: Resource, selector: Selector
) -> list[Object]:
    """Return the owner's revisions, after adopting those that a predecessor has orphaned.

    The informer of revisions must have the OWNER_INDEX.
    """
    found = candidates(owner, context.informer(CONTROLLERREVISIONS).lister)
    claims = claim(owner, resource, selector, found, CONTROLLERREVISIONS)
    await context.carry_out(Plan(claims.patches))
    return claims.mine
