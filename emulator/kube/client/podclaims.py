"""The PersistentVolumeClaims of a pod: those it names, and those made for it; pure.

Source: k8s.io/component-helpers/storage/ephemeral.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, uid_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

# The sources of volumes, in pods and in PersistentVolumes, for which nodes have no driver.
UNEMULATED_STORAGE: Final = (
    *("awsElasticBlockStore", "azureDisk", "azureFile", "cephfs", "cinder", "csi", "fc"),
    *("flexVolume", "flocker", "gcePersistentDisk", "gitRepo", "glusterfs", "image", "iscsi"),
    *("nfs", "photonPersistentDisk", "portworxVolume", "quobyte", "rbd", "scaleIO", "storageos"),
    "vsphereVolume",
)


def unemulated_storage(source: Mapping[str, Any]) -> str:
    """Return the kind of a pod's volume or a PersistentVolume's spec if it has no driver, or ""."""
    return next((kind for kind in source if kind in UNEMULATED_STORAGE), "")


class PodClaim(NamedTuple):
    """A volume's claim; an ephemeral one is made for the pod, and deleted with it."""

    volume: str
    name: str
    is_ephemeral: bool = False


def pod_claims(pod_name: str, spec: Mapping[str, Any]) -> Iterator[PodClaim]:
    """The claims of a pod's volumes."""
    for volume in spec.get("volumes") or ():
        if claim := volume.get("persistentVolumeClaim"):
            yield PodClaim(volume["name"], claim["claimName"])
        elif volume.get("ephemeral") is not None:
            yield PodClaim(volume["name"], f"{pod_name}-{volume['name']}", is_ephemeral=True)


def not_made_for(claim: Mapping[str, Any], pod_name: str, pod_uid: str) -> str:
    """Why an ephemeral volume of the pod cannot have this claim; "" if it can."""
    owner = controller_of(claim)
    if owner is not None and owner.get("uid") == pod_uid:
        return ""
    namespace = namespace_of(claim)
    return (
        f"PVC {namespace}/{name_of(claim)} was not created for pod {namespace}/{pod_name} "
        "(pod is not owner)"
    )


def uses_claim(pod: Mapping[str, Any], claim: Mapping[str, Any]) -> bool:
    """Whether a pod of the claim's namespace has it as a volume."""
    return any(
        each.name == name_of(claim)
        and not (each.is_ephemeral and not_made_for(claim, name_of(pod), uid_of(pod)))
        for each in pod_claims(name_of(pod), pod["spec"])
    )
