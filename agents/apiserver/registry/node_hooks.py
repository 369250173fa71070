"""Sets a Node's ``spec.podCIDRs`` to the subnets that its pod network has given it.

Upstream allocates them first, as the controller ``nodeipam`` does if the user installs the network.
A supplied network decides itself, and may move a node to other subnets, so the node reports them in
an annotation.  That needs no additional write, and the fields stay immutable for clients.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.registry.hooks import Hooks
from podwire.emulator.kube.apimachinery.kinds.core.node import KIND, validate_cidrs
from podwire.emulator.kube.apimachinery.lifecycle import InvalidObjectError
from podwire.emulator.kube.apimachinery.node_annotations import POD_CIDRS
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


class NodeHooks(Hooks):
    """The hooks of Nodes."""

    def reserve(self, new: Object, old: Object | None, dry_run: list[str] | None) -> None:
        """Copy the annotation into the spec, also in a write of the status."""
        text = dig(new, "metadata", "annotations", POD_CIDRS)
        if text and (cidrs := text.split(",")) != dig(new, "spec", "podCIDRs"):
            if errors := validate_cidrs(f"metadata.annotations[{POD_CIDRS}]", cidrs):
                raise InvalidObjectError(KIND, new, old, errors)
            new["spec"] = {**new.get("spec", {}), "podCIDR": cidrs[0], "podCIDRs": cidrs}
