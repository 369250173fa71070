"""The release of Kubernetes that clusters report, and its fields that are disabled by default."""

from __future__ import annotations

from typing import Final

VERSION: Final = "v1.34.3"
# Type → field → its feature gate.  Upstream drops these fields silently; here there is a warning.
DISABLED_FIELDS: Final = {
    "autoscaling.v2.HPAScalingRules": {"tolerance": "HPAConfigurableTolerance"},
    "core.v1.Container": {"restartPolicyRules": "ContainerRestartRules"},
    "core.v1.EnvVarSource": {"fileKeyRef": "EnvFiles"},
    "core.v1.EphemeralContainer": {"restartPolicyRules": "ContainerRestartRules"},
    "core.v1.Lifecycle": {"stopSignal": "ContainerStopSignals"},
    "core.v1.PodSpec": {"hostnameOverride": "HostnameOverride"},
    "core.v1.VolumeProjection": {"podCertificate": "PodCertificateRequest"},
    "storage.v1.CSIDriverSpec": {
        "nodeAllocatableUpdatePeriodSeconds": "MutableCSINodeAllocatableCount"
    },
}
