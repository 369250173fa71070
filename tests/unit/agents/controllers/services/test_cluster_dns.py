"""The installation of cluster DNS."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.clusterdns.core import plan_dns
from podwire.agents.controllers.shared.core.actions import Create, Patch, Plan
from podwire.emulator.kube.apimachinery.patch import mergepatch

READY = {"metadata": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}


def planned(account: dict[str, Any] | None) -> Plan:
    return plan_dns(account, [READY], "10.3.0.10", 0.0)


def test_an_interrupted_installation_is_completed() -> None:
    plan = planned(None)
    first, *others, last = plan.actions
    assert isinstance(first, Create)
    assert isinstance(last, Patch)
    assert first.resource == last.resource
    assert [each.resource.kind for each in others if isinstance(each, Create)][-1] == "Deployment"
    assert planned(first.obj) == plan
    finished = mergepatch.apply(first.obj, last.body)
    assert planned(finished) == Plan()
    assert planned({"metadata": {"name": "coredns"}}) == Plan()
