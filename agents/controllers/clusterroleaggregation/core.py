"""The rules of a ClusterRole with an ``aggregationRule``: those of all that its selectors match.

Source: k8s.io/kubernetes pkg/controller/clusterroleaggregation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.actions import Patch, Plan
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import items, name_of
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.resource import CLUSTERROLES

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

# The field manager of the rules that this controller has written.
_MANAGER: Final = "kube-controller-manager"


def plan_rules(role: Object | None, roles: Iterable[Object]) -> Plan:
    """Write the union of the rules, each once, in the order of the roles' names.

    If the union is empty, the rules that a user has written stay; ``managedFields`` shows those.
    """
    if role is None or not role.get("aggregationRule"):
        return Plan()
    others = sorted((each for each in roles if name_of(each) != name_of(role)), key=name_of)
    rules: list[Object] = []
    for wanted in items(role, "aggregationRule", "clusterRoleSelectors"):
        selector = from_label_selector(wanted)
        for other in others:
            if selector is not None and selector.matches(labels_of(other)):
                for rule in items(other, "rules"):
                    if rule not in rules:
                        rules.append(rule)
    is_users = any(
        "f:rules" in (entry.get("fieldsV1") or {}) and entry.get("manager") != _MANAGER
        for entry in items(role, "metadata", "managedFields")
    )
    if rules == items(role, "rules") or (is_users and not rules):
        return Plan()
    return Plan((Patch.of(CLUSTERROLES, role, {"rules": rules}),))
