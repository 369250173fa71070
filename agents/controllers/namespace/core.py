"""The finalizer of terminating namespaces; pure.

Source: k8s.io/kubernetes/pkg/controller/namespace/deletion/namespaced_resources_deleter.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Delays the deletion of a namespace until its contents are deleted.
FINALIZER = "kubernetes"


def waits_to_be_emptied(namespace: Object) -> bool:
    """Whether a namespace is terminating and still has this controller's finalizer."""
    return is_deleting(namespace) and FINALIZER in _finalizers(namespace)


def released(namespace: Object) -> Object:
    """The namespace without the finalizer of this controller, for its ``finalize`` subresource."""
    left = [one for one in _finalizers(namespace) if one != FINALIZER]
    return {**namespace, "spec": {"finalizers": left}}


def _finalizers(namespace: Object) -> list[str]:
    return (namespace.get("spec") or {}).get("finalizers") or []
