"""Adapts the built-in CustomResourceDefinitions to the real API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.upstream.extensions.core.ownership import labelled
from podwire.emulator.kube.apimachinery.objects import copy_json, sub
from podwire.emulator.kube.metallb.kinds import PEERS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# The real API server requires this annotation in the groups of the Kubernetes project.
APPROVAL: Final = "api-approved.kubernetes.io"
_PROTECTED_DOMAINS: Final = (".k8s.io", ".kubernetes.io")
# The fields that disable the conversion webhook in MetalLB's own definition.  The newer version of
# BGPPeer only adds fields, so the API server can convert it without one.
UNCONVERTED_PEERS: Final[Object] = {
    "metadata": {"name": PEERS.qualified},
    "spec": {"conversion": {"strategy": "None", "webhook": None}},
}


def storable(definition: Mapping[str, Any]) -> Object:
    """Return the definition as the real API server accepts it."""
    obj: Object = copy_json({key: value for key, value in definition.items() if key != "status"})
    if f".{obj['spec']['group']}".endswith(_PROTECTED_DOMAINS):
        annotations = sub(obj["metadata"], "annotations")
        annotations.setdefault(APPROVAL, "unapproved, built into Podwire")
    return labelled(obj)
