"""The entries of a pod's volumes, and of claims and their templates."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.client.podclaims import UNEMULATED_STORAGE
from podwire.emulator.kube.fields.common import LABEL_SELECTOR, OBJECT, template_metadata
from podwire.emulator.kube.fields.containers import FIELD_REFERENCE, RESOURCE_REFERENCE
from podwire.emulator.kube.fields.entries import (
    Harmless,
    Implemented,
    NotEmulated,
    Unreported,
    each_of,
    used_by,
)

_VOLUMES: Final = "agents.kubelet.core.volumes"
_MATCHING: Final = "emulator.kube.client.volume_matching"
_CLAIMS: Final = "emulator.kube.client.podclaims"
_BINDER: Final = "agents.controllers.persistentvolume"
_EPHEMERAL: Final = "agents.controllers.ephemeralvolume"

_STORAGE: Final = {
    **used_by(_MATCHING, "requests"),
    "limits": Harmless("Kubernetes binds volumes by their requests, and local-path has no limits"),
}
CLAIM_SPEC: Final = {
    **used_by(_MATCHING, "accessModes storageClassName"),
    **used_by(_MATCHING, resources=_STORAGE, selector=LABEL_SELECTOR),
    **used_by(_BINDER, "volumeName"),
    "volumeMode": Implemented(_MATCHING, gap=NotEmulated("volumes are directories", ("Block",))),
    **each_of("dataSource dataSourceRef", NotEmulated("a new volume is empty")),
    "volumeAttributesClassName": NotEmulated("volumes have no attributes"),
}
_CLAIM_STATUS: Final = {
    **used_by(_BINDER, "accessModes capacity phase"),
    **each_of(
        "allocatedResources allocatedResourceStatuses conditions currentVolumeAttributesClassName "
        "modifyVolumeStatus",
        Unreported(),
    ),
}
CLAIM: Final = OBJECT | used_by(_BINDER, spec=CLAIM_SPEC, status=_CLAIM_STATUS)
_CLAIM_TEMPLATE: Final = used_by(
    _EPHEMERAL, metadata=template_metadata(_EPHEMERAL, "annotations labels"), spec=CLAIM_SPEC
)

_KEY: Final = used_by(_VOLUMES, "key mode path")
_KEYS: Final = used_by(_VOLUMES, "name optional", items=_KEY)
_DOWNWARD: Final = used_by(
    _VOLUMES,
    items=used_by(
        _VOLUMES, "mode path", fieldRef=FIELD_REFERENCE, resourceFieldRef=RESOURCE_REFERENCE
    ),
)
_TOKEN: Final = {
    **used_by("agents.kubelet.core.tokens", "audience expirationSeconds"),
    **used_by(_VOLUMES, "path"),
}
_PROJECTION: Final = {
    **used_by(_VOLUMES, configMap=_KEYS, secret=_KEYS),
    **used_by(_VOLUMES, downwardAPI=_DOWNWARD, serviceAccountToken=_TOKEN),
    **each_of("clusterTrustBundle podCertificate", NotEmulated("its files are missing")),
}
_MODE: Final = used_by(_VOLUMES, "defaultMode")
_EMPTY_DIR: Final = {
    **used_by(_VOLUMES, "medium"),
    "sizeLimit": Implemented(
        _VOLUMES, limit="It does not limit real containers, which get a `NotEmulated` Event."
    ),
}

VOLUME: Final = {
    **used_by(
        _VOLUMES,
        "name",
        configMap=_KEYS | _MODE,
        downwardAPI=_DOWNWARD | _MODE,
        emptyDir=_EMPTY_DIR,
        hostPath=used_by(_VOLUMES, "path type"),
        projected=used_by(_VOLUMES, sources=_PROJECTION) | _MODE,
        secret=used_by(_VOLUMES, "optional secretName", items=_KEY) | _MODE,
    ),
    **used_by(
        _CLAIMS,
        ephemeral=used_by(_EPHEMERAL, volumeClaimTemplate=_CLAIM_TEMPLATE),
        persistentVolumeClaim=used_by(_CLAIMS, "claimName") | used_by(_VOLUMES, "readOnly"),
    ),
    **dict.fromkeys(
        UNEMULATED_STORAGE, NotEmulated("a pod that mounts it gets FailedMount", closes=True)
    ),
}
