"""Seeds the API server with the objects that controllers create in every new cluster.

Writing all of them in one batch takes as long as writing one.  The controllers find nothing
missing, and manage the objects from then on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.apiserver.registry.bootstrap import NAMESPACES
from podwire.agents.controllers.gateway.core.classes import gateway_class
from podwire.agents.controllers.ingress.core import ingress_classes
from podwire.agents.controllers.persistentvolume.core import default_class
from podwire.agents.controllers.rootcacertpublisher.core import plan_root_ca
from podwire.agents.controllers.serviceaccount.core import plan_account
from podwire.agents.controllers.shared.core.actions import Create
from podwire.cluster.spec.addons import DEFAULT_ADDONS, Addons
from podwire.emulator.kube.gateway.kinds import CLASSES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.controllers.shared.core.actions import Action
    from podwire.emulator.base.eras import ControllerBehavior


def first_objects(
    ca_pem: str, behavior: ControllerBehavior, addons: Addons = DEFAULT_ADDONS
) -> tuple[dict[str, Any], ...]:
    """The objects, without what the API server adds; ``ca_pem`` is the cluster's CA."""
    actions: list[Action] = []
    for name in NAMESPACES:
        namespace = {"metadata": {"name": name}}
        actions += plan_account(namespace, None).actions
        actions += plan_root_ca(namespace, None, ca_pem).actions
    if behavior.has_ingress and addons.ingress:
        actions += [*ingress_classes(), Create(CLASSES, gateway_class())]
    return (*_made_by(actions), default_class(addons.storage_class))


def _made_by(actions: Iterable[Action]) -> list[dict[str, Any]]:
    return [action.obj for action in actions if isinstance(action, Create)]
