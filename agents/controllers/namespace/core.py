"""The finalizer of terminating namespaces; pure.

Source: k8s.io/kubernetes/pkg/controller/namespace/deletion/namespaced_resources_deleter.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import is_deleting, parse_time

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Delays the deletion of a namespace until its contents are deleted.
FINALIZER = "kubernetes"
# Upstream's namespaceDeletionGracePeriod.  Manifests begin with their namespace, so "kubectl delete
# -f" deletes it first, and fails if its objects are gone before kubectl reaches them.
GRACE_PERIOD_S = 5.0
# The resources and names of the objects that every namespace has.
_DEFAULTS = (("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt"))


def waits_to_be_emptied(namespace: Object) -> bool:
    """Whether a namespace is terminating and still has this controller's finalizer."""
    return is_deleting(namespace) and FINALIZER in _finalizers(namespace)


def grace_left_s(namespace: Object, now: float) -> float:
    """Return how long a terminating namespace keeps its contents; 0 if the clock was set back."""
    age_s = now - parse_time(namespace["metadata"]["deletionTimestamp"])
    return GRACE_PERIOD_S - age_s if 0 <= age_s < GRACE_PERIOD_S else 0.0


def needs_grace(plural: str, obj: Object) -> bool:
    """Whether a client may be about to delete an object.

    Unlike upstream, a namespace without such objects does not wait for its grace period.
    """
    is_generated = plural == "events" or (plural, name_of(obj)) in _DEFAULTS
    return not (is_generated or is_deleting(obj) or obj["metadata"].get("ownerReferences"))


def released(namespace: Object) -> Object:
    """The namespace without the finalizer of this controller, for its ``finalize`` subresource."""
    left = [one for one in _finalizers(namespace) if one != FINALIZER]
    return {**namespace, "spec": {"finalizers": left}}


def _finalizers(namespace: Object) -> list[str]:
    return (namespace.get("spec") or {}).get("finalizers") or []
