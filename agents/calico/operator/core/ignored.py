"""Names the parts of the operator's resources that have no effect."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.operator.core.installation import METHODS
from podwire.agents.calico.operator.core.kinds import (
    API_SERVERS,
    DEFAULT,
    INSTALLATIONS,
    STATUSES,
)
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.counterfactuals import compact_json

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# Of a value in a warning; longer ones are left out.
MAX_VALUE: Final = 40
_POOL_FIELDS: Final = (
    *("name", "cidr", "blockSize", "encapsulation", "natOutgoing", "nodeSelector", "allowedUses"),
    *("disableBGPExport", "disableNewAllocations", "assignmentMode"),
)
# Paths below an Installation's ``spec``, without list indexes.
_SILENT: Final = frozenset(
    (
        *("calicoNetwork.bgp", "calicoNetwork.mtu"),
        *(f"calicoNetwork.ipPools.{each}" for each in _POOL_FIELDS),
        *(f"calicoNetwork.nodeAddressAutodetectionV4.{each}" for each in METHODS),
        *(f"calicoNetwork.nodeAddressAutodetectionV6.{each}" for each in METHODS),
        # Images and resources do not change what the network does.
        *("registry", "imagePath", "imagePrefix", "imagePullSecrets", "componentResources"),
    )
)
# Upstream's defaults, and the other values that describe what the cluster does anyway.
_AS_EMULATED: Final[dict[str, tuple[object, ...]]] = {
    "variant": ("Calico",),
    "cni.type": ("Calico",),
    "cni.ipam.type": ("Calico",),
    "cni.binDir": ("/opt/cni/bin",),
    "cni.confDir": ("/etc/cni/net.d",),
    "calicoNetwork.linuxDataplane": ("Iptables",),
    "calicoNetwork.windowsDataplane": ("Disabled",),
    "calicoNetwork.hostPorts": ("Enabled",),
    "calicoNetwork.multiInterfaceMode": ("None",),
    "calicoNetwork.containerIPForwarding": ("Disabled",),
    "calicoNetwork.bpfNetworkBootstrap": ("Disabled",),
    "calicoNetwork.kubeProxyManagement": ("Disabled",),
    "calicoNetwork.clusterRoutingMode": ("BIRD",),
    "calicoNetwork.linuxPolicySetupTimeoutSeconds": (0,),
    "controlPlaneReplicas": (1, 2),
    "fipsMode": ("Disabled",),
    "flexVolumePath": ("None", "/usr/libexec/kubernetes/kubelet-plugins/volume/exec/"),
    "kubeletVolumePluginPath": ("None", "/var/lib/kubelet"),
    "kubernetesProvider": ("Kind",),
    "logging.cni.logSeverity": ("Info",),
    "logging.cni.logFileMaxAgeDays": (30,),
    "logging.cni.logFileMaxCount": (10,),
    "logging.cni.logFileMaxSize": ("100Mi",),
    "nodeUpdateStrategy.type": ("RollingUpdate",),
    "nodeUpdateStrategy.rollingUpdate.maxUnavailable": (1,),
    "nonPrivileged": ("Disabled",),
}
_KNOWN: Final = (*_SILENT, *_AS_EMULATED)
# What happens instead, by the start of a path.
_INSTEAD: Final = {
    "variant": "the cluster runs open-source Calico",
    "cni": "pods use Calico's CNI plugin and its IPAM",
    "calicoNetwork.linuxDataplane": "felix writes iptables rules",
}


def warnings(obj: Object) -> Iterator[str]:
    """Yield the warnings about an object of the operator's API group."""
    kind = obj.get("kind")
    if kind in (INSTALLATIONS.kind, API_SERVERS.kind):
        yield from ignored_settings(obj)
    elif kind != STATUSES.kind:
        yield f"{kind} is not emulated: it gets no pods and no TigeraStatus"


def ignored_settings(obj: Object) -> Iterator[str]:
    """Yield the settings of an Installation or APIServer that differ from what the cluster does."""
    if name_of(obj) != DEFAULT:
        yield f"the operator reads only the {obj['kind']} that is named {DEFAULT}"
        return
    for path, value in dict(_ignored(obj.get("spec"), "")).items():
        text = compact_json(value)
        setting = f"spec.{path}: {text}" if len(text) <= MAX_VALUE else f"spec.{path}"
        instead = (text for start, text in _INSTEAD.items() if path.startswith(start))
        yield f"{setting} is not emulated: {next(instead, 'Calico runs as without it')}"


def _ignored(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    if value in (None, "", [], {}) or path in _SILENT or value in _AS_EMULATED.get(path, ()):
        return
    has_known = not path or any(each.startswith(f"{path}.") for each in _KNOWN)
    if has_known and isinstance(value, dict):
        for field, inner in value.items():
            yield from _ignored(inner, f"{path}.{field}".removeprefix("."))
    elif has_known and isinstance(value, list):
        for inner in value:
            yield from _ignored(inner, path) if isinstance(inner, dict) else ()
    else:
        yield path, value
