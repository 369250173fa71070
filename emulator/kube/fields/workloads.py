"""The entries of the kinds that create pods."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.fields.common import (
    LABEL_SELECTOR,
    OBJECT,
    reference,
    template_metadata,
)
from podwire.emulator.kube.fields.entries import (
    Harmless,
    NotEmulated,
    Unreported,
    each_of,
    used_by,
)
from podwire.emulator.kube.fields.pods import POD_TEMPLATE
from podwire.emulator.kube.fields.volumes import CLAIM_SPEC

if TYPE_CHECKING:
    from podwire.emulator.kube.fields.entries import Fields

_SHARED: Final = "agents.controllers.shared"
_DEPLOYMENT: Final = "agents.controllers.deployment"
_STATEFUL: Final = "agents.controllers.statefulset"
_DAEMON: Final = "agents.controllers.daemonset"
_JOB: Final = "agents.controllers.job"
_CRON: Final = "agents.controllers.cronjob"

_CONDITION: Final = "lastTransitionTime message reason status type"
_NO_CONDITIONS: Final = Harmless("the real controller sets no conditions either")
_UNREPORTED: Final = Unreported(by_control_plane=True)


def _kind(module: str, spec: Fields, status: Fields) -> Fields:
    return OBJECT | used_by(module, spec=spec, status=status)


_REPLICAS: Final = used_by(_SHARED, "minReadySeconds replicas", template=POD_TEMPLATE)
_REPLICAS_STATUS: Final = used_by(
    _SHARED,
    "availableReplicas fullyLabeledReplicas observedGeneration readyReplicas replicas",
    conditions=used_by(_SHARED, _CONDITION),
)
REPLICATION_CONTROLLER: Final = _kind(
    _SHARED, _REPLICAS | used_by(_SHARED, "selector"), _REPLICAS_STATUS
)
REPLICA_SET: Final = _kind(
    _SHARED,
    _REPLICAS | used_by(_SHARED, selector=LABEL_SELECTOR),
    {**_REPLICAS_STATUS, "terminatingReplicas": _UNREPORTED},
)

_DEPLOYMENT_SPEC: Final = used_by(
    _DEPLOYMENT,
    "minReadySeconds paused progressDeadlineSeconds replicas revisionHistoryLimit",
    selector=LABEL_SELECTOR,
    strategy=used_by(
        _DEPLOYMENT, "type", rollingUpdate=used_by(_DEPLOYMENT, "maxSurge maxUnavailable")
    ),
    template=POD_TEMPLATE,
)
_DEPLOYMENT_STATUS: Final = {
    **used_by(_DEPLOYMENT, "availableReplicas collisionCount observedGeneration readyReplicas"),
    **used_by(_DEPLOYMENT, "replicas unavailableReplicas updatedReplicas"),
    **used_by(_DEPLOYMENT, conditions=used_by(_DEPLOYMENT, f"{_CONDITION} lastUpdateTime")),
    "terminatingReplicas": _UNREPORTED,
}
DEPLOYMENT: Final = _kind(_DEPLOYMENT, _DEPLOYMENT_SPEC, _DEPLOYMENT_STATUS)

_CLAIM_TEMPLATE: Final = {
    **used_by(_STATEFUL, metadata=template_metadata(_STATEFUL, "annotations labels name")),
    **used_by(_STATEFUL, spec=CLAIM_SPEC),
    **each_of("apiVersion kind status", Harmless("a new claim does not take it from its template")),
}
_STATEFUL_UPDATE: Final = {
    **used_by(_STATEFUL, "partition"),
    "maxUnavailable": NotEmulated(
        "pods are updated one at a time, as in Kubernetes 1.34 without its feature gate",
        by_control_plane=True,
    ),
}
_STATEFUL_SPEC: Final = {
    **used_by(_SHARED, "revisionHistoryLimit", selector=LABEL_SELECTOR),
    **used_by(
        _STATEFUL,
        "minReadySeconds podManagementPolicy replicas serviceName",
        ordinals=used_by(_STATEFUL, "start"),
        persistentVolumeClaimRetentionPolicy=used_by(_STATEFUL, "whenDeleted whenScaled"),
        template=POD_TEMPLATE,
        updateStrategy=used_by(_STATEFUL, "type", rollingUpdate=_STATEFUL_UPDATE),
        volumeClaimTemplates=_CLAIM_TEMPLATE,
    ),
}
_STATEFUL_STATUS: Final = {
    **used_by(_STATEFUL, "availableReplicas collisionCount currentReplicas currentRevision"),
    **used_by(_STATEFUL, "observedGeneration readyReplicas replicas"),
    **used_by(_STATEFUL, "updateRevision updatedReplicas"),
    "conditions": _NO_CONDITIONS,
}
STATEFUL_SET: Final = _kind(_STATEFUL, _STATEFUL_SPEC, _STATEFUL_STATUS)

_DAEMON_UPDATE: Final = used_by(_DAEMON, "maxSurge maxUnavailable")
_DAEMON_SPEC: Final = {
    **used_by(_SHARED, "revisionHistoryLimit", selector=LABEL_SELECTOR),
    **used_by(_DAEMON, "minReadySeconds", template=POD_TEMPLATE),
    **used_by(_DAEMON, updateStrategy=used_by(_DAEMON, "type", rollingUpdate=_DAEMON_UPDATE)),
}
_DAEMON_STATUS: Final = {
    **used_by(_DAEMON, "collisionCount currentNumberScheduled desiredNumberScheduled"),
    **used_by(_DAEMON, "numberAvailable numberMisscheduled numberReady numberUnavailable"),
    **used_by(_DAEMON, "observedGeneration updatedNumberScheduled"),
    "conditions": _NO_CONDITIONS,
}
DAEMON_SET: Final = _kind(_DAEMON, _DAEMON_SPEC, _DAEMON_STATUS)

_FAILURE_RULE: Final = used_by(
    _JOB,
    "action",
    onExitCodes=used_by(_JOB, "containerName operator values"),
    onPodConditions=used_by(_JOB, "status type"),
)
_JOB_SPEC: Final = {
    **used_by(_JOB, "activeDeadlineSeconds backoffLimit backoffLimitPerIndex maxFailedIndexes"),
    **used_by(_JOB, "completionMode completions managedBy parallelism podReplacementPolicy"),
    **used_by(_JOB, "suspend ttlSecondsAfterFinished", template=POD_TEMPLATE),
    **used_by(_JOB, podFailurePolicy=used_by(_JOB, rules=_FAILURE_RULE)),
    **used_by(
        _JOB, successPolicy=used_by(_JOB, rules=used_by(_JOB, "succeededCount succeededIndexes"))
    ),
    **used_by(_SHARED, selector=LABEL_SELECTOR),
    **used_by("emulator.kube.apimachinery.kinds.batch.job", "manualSelector"),
}
_JOB_STATUS: Final = used_by(
    _JOB,
    "active completedIndexes completionTime failed failedIndexes ready startTime succeeded "
    "terminating",
    conditions=used_by(_JOB, f"{_CONDITION} lastProbeTime"),
    uncountedTerminatedPods=used_by(_JOB, "failed succeeded"),
)
JOB: Final = _kind(_JOB, _JOB_SPEC, _JOB_STATUS)

_CRON_SPEC: Final = used_by(
    _CRON,
    "concurrencyPolicy failedJobsHistoryLimit schedule startingDeadlineSeconds "
    "successfulJobsHistoryLimit suspend timeZone",
    jobTemplate=used_by(
        _CRON, metadata=template_metadata(_CRON, "annotations labels"), spec=_JOB_SPEC
    ),
)
_CRON_STATUS: Final = used_by(
    _CRON, "lastScheduleTime lastSuccessfulTime", active=reference(_CRON, "name uid")
)
CRON_JOB: Final = _kind(_CRON, _CRON_SPEC, _CRON_STATUS)
