"""Aggregated ClusterRoles have the rules of those with their labels."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.clusterroleaggregation.core import plan_rules
from podwire.agents.controllers.shared.core.actions import Patch, Plan
from podwire.emulator.kube.client.resource import CLUSTERROLES

Object = dict[str, Any]


def role(name: str, *rules: str, **labels: str) -> Object:
    return {"metadata": {"name": name, "labels": labels}, "rules": [{"verbs": [r]} for r in rules]}


def test_the_union_has_each_rule_once_in_the_order_of_names() -> None:
    exists = {"key": "x", "operator": "Exists"}
    selectors = [{"matchLabels": {"to": "all"}}, {"matchExpressions": [exists]}]
    gathering = role("all", "stale", to="all") | {
        "aggregationRule": {"clusterRoleSelectors": selectors}
    }
    others = [
        role("c", "get", "watch", to="all"),
        role("b", "list", "get", to="all"),
        role("d", "no"),
    ]
    roles = [gathering, *others, role("a", "create", x="")]
    rules = [{"verbs": [verb]} for verb in ("list", "get", "watch", "create")]
    patch = Patch(CLUSTERROLES, "", "all", {"rules": rules})
    assert plan_rules(gathering, roles) == Plan((patch,))
    assert plan_rules({**gathering, "rules": rules}, roles) == Plan()
    assert plan_rules(others[0], roles) == plan_rules(None, roles) == Plan()
