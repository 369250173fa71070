"""The claims of generic ephemeral volumes; pure.

Source: k8s.io/kubernetes/pkg/controller/volume/ephemeral/controller.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Action, Create, Emit, Plan
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, object_reference, owner_reference, uid_of
from podwire.emulator.kube.client.podclaims import not_made_for, pod_claims
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS, PODS

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object


def plan_claims(pod: Object | None, claim_of: Callable[[str], Object | None]) -> Plan:
    """Make what a pod's ephemeral volumes lack; ``claim_of`` finds claims of its namespace."""
    if pod is None or is_deleting(pod):
        return Plan()
    templates = {volume["name"]: volume.get("ephemeral") for volume in pod["spec"]["volumes"] or ()}
    actions: list[Action] = []
    for volume, name, is_ephemeral in pod_claims(name_of(pod), pod["spec"]):
        if not is_ephemeral:
            continue
        claim = claim_of(name)
        if claim is None:
            template = (templates[volume] or {}).get("volumeClaimTemplate") or {}
            new = _new_claim(pod, name, template)
            actions.append(Create(PERSISTENTVOLUMECLAIMS, new, unless_exists=True))
        elif why := not_made_for(claim, name_of(pod), uid_of(pod)):
            text = f"ephemeral volume {volume}: {why}"
            actions.append(Emit(object_reference(pod, PODS), "Warning", "FailedBinding", text))
    return Plan(tuple(actions))


def _new_claim(pod: Object, name: str, template: Object) -> Object:
    given = template.get("metadata") or {}
    return {
        "apiVersion": PERSISTENTVOLUMECLAIMS.api_version,
        "kind": PERSISTENTVOLUMECLAIMS.kind,
        "metadata": {
            "name": name,
            "namespace": namespace_of(pod),
            **{key: given[key] for key in ("labels", "annotations") if given.get(key)},
            "ownerReferences": [owner_reference(pod, PODS)],
        },
        "spec": template.get("spec") or {},
    }
