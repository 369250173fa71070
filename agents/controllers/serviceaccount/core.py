"""The service account every namespace has; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/serviceaccount/serviceaccounts_controller.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Create, Plan
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.client.resource import SERVICEACCOUNTS

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

DEFAULT_ACCOUNT = "default"


def plan_account(namespace: Object | None, account: Object | None) -> Plan:
    """Make the service account ``default`` where it is missing."""
    if namespace is None or is_deleting(namespace) or account is not None:
        return Plan()
    meta = {"name": DEFAULT_ACCOUNT, "namespace": name_of(namespace)}
    obj = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta}
    return Plan((Create(SERVICEACCOUNTS, obj, unless_exists=True),))
