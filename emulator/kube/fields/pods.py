"""The entries of a Pod and of its template."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.fields.common import LABEL_SELECTOR, OBJECT, template_metadata
from podwire.emulator.kube.fields.containers import (
    CONTAINER,
    EPHEMERAL_CONTAINER,
    INIT_CONTAINER,
    NO_DEVICES,
    RESOURCES,
    SECURITY,
)
from podwire.emulator.kube.fields.entries import (
    Harmless,
    Implemented,
    NotEmulated,
    Unreported,
    each_of,
    used_by,
)
from podwire.emulator.kube.fields.volumes import VOLUME

if TYPE_CHECKING:
    from podwire.emulator.kube.fields.entries import Fields

_SPEC: Final = "agents.kubelet.core.spec"
_STATUS: Final = "agents.kubelet.core.status"
_RESOLVER: Final = "agents.kubelet.core.resolv_conf"
_ADMISSION: Final = "emulator.kube.apimachinery.kinds.core.podadmission"
_PLACEMENT: Final = "emulator.kube.client.placement"
_SCHEDULER: Final = "agents.scheduler"
_TEMPLATE: Final = "agents.controllers.shared.core.template"

# Placement

_NODE_REQUIREMENT: Final = used_by("emulator.kube.apimachinery.labels", "key operator values")
_NODE_TERM: Final = used_by(
    _PLACEMENT, matchExpressions=_NODE_REQUIREMENT, matchFields=_NODE_REQUIREMENT
)
_NODE_AFFINITY: Final = {
    "requiredDuringSchedulingIgnoredDuringExecution": Implemented(
        _PLACEMENT, used_by(_PLACEMENT, nodeSelectorTerms=_NODE_TERM)
    ),
    "preferredDuringSchedulingIgnoredDuringExecution": Implemented(
        _SCHEDULER, used_by(_SCHEDULER, "weight", preference=_NODE_TERM)
    ),
}
_POD_TERM: Final = {
    **used_by(_SCHEDULER, "matchLabelKeys mismatchLabelKeys namespaces topologyKey"),
    **used_by(_SCHEDULER, labelSelector=LABEL_SELECTOR, namespaceSelector=LABEL_SELECTOR),
}
_POD_AFFINITY: Final = used_by(
    _SCHEDULER,
    requiredDuringSchedulingIgnoredDuringExecution=_POD_TERM,
    preferredDuringSchedulingIgnoredDuringExecution=used_by(
        _SCHEDULER, "weight", podAffinityTerm=_POD_TERM
    ),
)
_AFFINITY: Final = {
    **used_by(_PLACEMENT, nodeAffinity=_NODE_AFFINITY),
    **used_by(_SCHEDULER, podAffinity=_POD_AFFINITY, podAntiAffinity=_POD_AFFINITY),
}
_SPREAD: Final = {
    **used_by(_SCHEDULER, "matchLabelKeys maxSkew minDomains topologyKey whenUnsatisfiable"),
    **used_by(_SCHEDULER, "nodeAffinityPolicy nodeTaintsPolicy", labelSelector=LABEL_SELECTOR),
}
_TOLERATION: Final = {
    **used_by(_PLACEMENT, "effect key operator value"),
    **used_by("agents.controllers.tainteviction", "tolerationSeconds"),
}
_GATE: Final = {"name": Harmless("it only identifies the gate for the client that removes it")}
_SCHEDULING: Final = {
    **used_by(_PLACEMENT, "nodeSelector", affinity=_AFFINITY),
    **used_by(_SCHEDULER, "nodeName preemptionPolicy priority schedulerName"),
    **used_by(_SCHEDULER, schedulingGates=_GATE, topologySpreadConstraints=_SPREAD),
    **used_by(_SCHEDULER, "overhead", tolerations=_TOLERATION),
    **used_by(_ADMISSION, "priorityClassName"),
    "os": Implemented(
        "agents.kubelet.core.admission", used_by("agents.kubelet.core.admission", "name")
    ),
    "resources": Implemented(_SPEC, RESOURCES),
    "resourceClaims": NO_DEVICES,
    "runtimeClassName": Implemented(
        _ADMISSION, gap=NotEmulated("the class affects scheduling, but nodes ignore its handler")
    ),
}

# The sandbox

_DNS: Final = used_by(_RESOLVER, "nameservers searches", options=used_by(_RESOLVER, "name value"))
_NAMES: Final = {
    **used_by(_SPEC, "dnsPolicy hostname subdomain"),
    **used_by(_SPEC, hostAliases=used_by("agents.kubelet.sandbox", "hostnames ip")),
    **used_by(_RESOLVER, dnsConfig=_DNS),
    **used_by("agents.kubelet.core.hostnames", "hostnameOverride setHostnameAsFQDN"),
}
_NAMESPACES: Final = {
    **used_by(_SPEC, "hostNetwork"),
    "hostIPC": NotEmulated("the pod shares no memory with its node", values=(True,)),
    "hostPID": NotEmulated("the pod does not see its node's processes", values=(True,)),
    "hostUsers": NotEmulated("the pod gets no separate range of user IDs", values=(False,)),
    "shareProcessNamespace": Implemented(
        "agents.kubelet.real_containers",
        gap=NotEmulated(
            "a container with a built-in image sees only its own processes", values=(True,)
        ),
    ),
}
_SECURITY: Final = {
    **SECURITY,
    **used_by(
        "agents.kubelet.core.real_pods", "fsGroup supplementalGroups supplementalGroupsPolicy"
    ),
    "sysctls": Implemented(
        "agents.kubelet.core.sysctls",
        used_by("agents.kubelet.core.sysctls", "name value"),
        limit="The kubelet reports those without an effect with a `NotEmulated` Event.",
    ),
    "fsGroupChangePolicy": Implemented("agents.kubelet.file_permissions"),
    "seLinuxChangePolicy": Harmless("real nodes without SELinux ignore it too"),
}

_POD_SPEC: Final = {
    **_SCHEDULING,
    **_NAMES,
    **_NAMESPACES,
    **used_by(_SPEC, containers=CONTAINER, initContainers=INIT_CONTAINER),
    **used_by(_SPEC, ephemeralContainers=EPHEMERAL_CONTAINER),
    **used_by(_SPEC, securityContext=_SECURITY, volumes=VOLUME),
    **used_by(_SPEC, imagePullSecrets=used_by(_SPEC, "name")),
    **used_by(_SPEC, "enableServiceLinks restartPolicy terminationGracePeriodSeconds"),
    **used_by("agents.kubelet.core.actions", "activeDeadlineSeconds"),
    **used_by(_STATUS, readinessGates=used_by(_STATUS, "conditionType")),
    **used_by(_ADMISSION, "automountServiceAccountToken serviceAccountName"),
    **used_by("emulator.kube.apimachinery.kinds.podspec.defaults", "serviceAccount"),
}

# The status

_TERMINATED: Final = {
    **used_by(_STATUS, "containerID exitCode finishedAt message reason startedAt"),
    "signal": Harmless("real kubelets leave it empty too"),
}
_STATE: Final = used_by(
    _STATUS,
    running=used_by(_STATUS, "startedAt"),
    terminated=_TERMINATED,
    waiting=used_by(_STATUS, "message reason"),
)
_CONTAINER_STATUS: Final = {
    **used_by(_STATUS, "containerID image imageID name ready restartCount started"),
    **used_by(_STATUS, lastState=_STATE, state=_STATE),
    **each_of("allocatedResources allocatedResourcesStatus resources", Unreported()),
    **each_of("stopSignal user volumeMounts", Unreported()),
}
_CONDITION: Final = {
    **used_by(_STATUS, "lastProbeTime lastTransitionTime message reason status type"),
    "observedGeneration": Unreported(),
}
_POD_STATUS: Final = {
    **used_by(_STATUS, "hostIP message phase podIP qosClass reason startTime"),
    **used_by(_STATUS, hostIPs=used_by(_STATUS, "ip"), podIPs=used_by(_STATUS, "ip")),
    **used_by(_STATUS, conditions=_CONDITION, containerStatuses=_CONTAINER_STATUS),
    **used_by(_STATUS, ephemeralContainerStatuses=_CONTAINER_STATUS),
    **used_by(_STATUS, initContainerStatuses=_CONTAINER_STATUS),
    **used_by(_SCHEDULER, "nominatedNodeName"),
    **each_of("observedGeneration resize", Unreported()),
    **each_of(
        "extendedResourceClaimStatus resourceClaimStatuses", Unreported(by_control_plane=True)
    ),
}

POD: Final[Fields] = OBJECT | used_by(_SPEC, spec=_POD_SPEC) | used_by(_STATUS, status=_POD_STATUS)
POD_TEMPLATE: Final[Fields] = used_by(
    _TEMPLATE,
    metadata=template_metadata(_TEMPLATE, "annotations finalizers labels"),
    spec=_POD_SPEC,
)
