"""Write hooks that replace MetalLB's installation: its namespace and its validating webhook."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.admission.core.review import denied
from podwire.agents.apiserver.registry.crd_hooks import CustomResourceHooks
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.kinds.apps.deployment import KIND as DEPLOYMENT
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.kinds.core.node import KIND as NODE
from podwire.emulator.kube.apimachinery.kinds.core.service import KIND as SERVICE
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.metallb import kinds

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.agents.apiserver.storage.lister import Lister
    from podwire.emulator.kube.apimachinery.objects import Object

# The Service that marks the namespace of an installation, by a manifest or the Helm chart.
WEBHOOK_SERVICE: Final = "metallb-webhook-service"
_CALICO_PEERS: Final = "bgppeers.crd.projectcalico.org"


class MetalLbHooks(CustomResourceHooks):
    """The hooks of the group metallb.io."""

    async def provide_namespace(self, namespace: str, *, dry_run: bool) -> bool:
        """Create metallb-system for its first object."""
        if namespace != kinds.NAMESPACE or self._objects.peek(NAMESPACE, "", namespace):
            return False
        try:
            if not dry_run:
                await self._objects.create(NAMESPACE, {"metadata": {"name": namespace}}, "")
        except StatusError as error:
            if error.reason != "AlreadyExists":
                raise
        return True

    def validate(self, new: Object, old: Object | None) -> None:
        """Reject what MetalLB's webhook rejects."""
        if problem := problem_of(self._objects, new, old):
            result = {"code": 403, "reason": "Forbidden", "message": problem}
            raise denied(kinds.webhook_name(new["kind"]), result)


def problem_of(lister: Lister, new: Object, old: Object | None) -> str:
    """Return why MetalLB's webhook rejects an object, or ""."""
    from podwire.emulator.kube.metallb.installation import uses_frr
    from podwire.emulator.kube.metallb.objects import ConfigError
    from podwire.emulator.kube.metallb.validation import validate, validate_for_frr

    if old is not None and (new.get("spec"), _labels(new)) == (old.get("spec"), _labels(old)):
        return ""
    cache, namespace = lister.cache, namespace_of(new)
    is_installed = lister.peek(SERVICE, namespace, WEBHOOK_SERVICE) is not None
    if old is None and namespace != kinds.NAMESPACE and not is_installed:
        return f"resource must be created in {kinds.NAMESPACE} namespace"
    stored = [entry.obj for kind in kinds.RESOURCES for entry in cache.snapshot(kind.qualified)]
    nodes = [entry.obj for entry in cache.snapshot(NODE.directory)]
    try:
        validate(new, stored, nodes)
        if any(uses_frr(entry.obj) for entry in cache.snapshot(DEPLOYMENT.directory)):
            validate_for_frr(new, stored, nodes)
    except ConfigError as error:
        return str(error)
    return ""


def ambiguity_warnings(objects: Objects, call: Call) -> tuple[str, ...]:
    """Return the warnings for an empty list.

    With the cached discovery of a cluster without Calico, kubectl takes "bgppeers" for MetalLB's.
    """
    if (
        (call.resource.group, call.resource.plural) != (kinds.GROUP, kinds.PEERS.plural)
        or not call.request.headers.get("User-Agent", "").startswith("kubectl")
        or objects.peek(CUSTOM_RESOURCE_DEFINITION, "", _CALICO_PEERS) is None
    ):
        return ()
    return (
        f"this lists MetalLB's BGPPeers; for Calico's, use {_CALICO_PEERS}, or refresh "
        "kubectl's cache with 'kubectl api-resources'",
    )


def _labels(obj: Object) -> object:
    return obj["metadata"].get("labels")
