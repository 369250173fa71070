"""What each controller may do, by the name of its service account."""

from __future__ import annotations

from typing import Final

from podwire.agents.apiserver.rbac.core.rules import ALL, Rule
from podwire.agents.apiserver.rbac.core.shorthand import READ, on

EVENTS: Final = Rule(("create", "patch", "update"), ("", "events.k8s.io"), ("events",))
_APPS: Final = "apps extensions"
_DISCOVERY: Final = "discovery.k8s.io"

CONTROLLERS: Final = {
    "clusterrole-aggregation-controller": (
        on("escalate get list patch update watch", "clusterroles", "rbac.authorization.k8s.io"),
    ),
    "cronjob-controller": (
        on("get list update watch", "cronjobs", "batch"),
        on("create delete get list patch update watch", "jobs", "batch"),
        on("update", "cronjobs/status", "batch"),
        on("update", "cronjobs/finalizers", "batch"),
        on("delete list watch", "pods"),
        EVENTS,
    ),
    "daemon-set-controller": (
        on(READ, "daemonsets", _APPS),
        on("update", "daemonsets/status", _APPS),
        on("update", "daemonsets/finalizers", _APPS),
        on("list watch", "nodes"),
        on("create delete list patch watch", "pods"),
        on("create", "pods/binding"),
        on("create delete get list patch update watch", "controllerrevisions", "apps"),
        EVENTS,
    ),
    "deployment-controller": (
        on("get list update watch", "deployments", _APPS),
        on("update", "deployments/status", _APPS),
        on("update", "deployments/finalizers", _APPS),
        on("create delete get list patch update watch", "replicasets", _APPS),
        on("get list update watch", "pods"),
        EVENTS,
    ),
    "disruption-controller": (
        on(READ, "deployments", _APPS),
        on(READ, "replicasets", _APPS),
        on(READ, "replicationcontrollers"),
        on(READ, "poddisruptionbudgets", "policy"),
        on(READ, "statefulsets", "apps"),
        on("update", "poddisruptionbudgets/status", "policy"),
        on("patch update", "pods/status"),
        on("get", "*/scale", ALL),
        EVENTS,
    ),
    "endpoint-controller": (
        on(READ, "pods services"),
        on("create delete get list update watch", "endpoints"),
        on("create", "endpoints/restricted"),
        EVENTS,
    ),
    "endpointslice-controller": (
        on(READ, "nodes pods services"),
        on("update", "services/finalizers"),
        on("create delete get list update watch", "endpointslices", _DISCOVERY),
        EVENTS,
    ),
    "endpointslicemirroring-controller": (
        on(READ, "endpoints services"),
        on("update", "services/finalizers"),
        on("update", "endpoints/finalizers"),
        on("create delete get list update watch", "endpointslices", _DISCOVERY),
        EVENTS,
    ),
    "generic-garbage-collector": (on("delete get list patch update watch", ALL, ALL), EVENTS),
    "horizontal-pod-autoscaler": (
        on(READ, "horizontalpodautoscalers", "autoscaling"),
        on("update", "horizontalpodautoscalers/status", "autoscaling"),
        on("get update", "*/scale", ALL),
        on("list watch", "pods"),
        on("list watch", "pods", "metrics.k8s.io"),
        on(READ, ALL, "custom.metrics.k8s.io"),
        on(READ, ALL, "external.metrics.k8s.io"),
        EVENTS,
    ),
    "job-controller": (
        on("get list patch update watch", "jobs", "batch"),
        on("update", "jobs/status", "batch"),
        on("update", "jobs/finalizers", "batch"),
        on("create delete list patch watch", "pods"),
        EVENTS,
    ),
    "namespace-controller": (
        on("delete get list watch", "namespaces"),
        on("update", "namespaces/finalize namespaces/status"),
        on("delete deletecollection get list watch", ALL, ALL),
    ),
    "node-controller": (
        on("delete get list patch update watch", "nodes"),
        on("patch update", "nodes/status"),
        on("patch update", "pods/status"),
        on("delete get list watch", "pods"),
        EVENTS,
    ),
    "ephemeral-volume-controller": (
        on(READ, "pods"),
        on("update", "pods/finalizers"),
        on("create get list watch", "persistentvolumeclaims"),
        EVENTS,
    ),
    "persistent-volume-binder": (
        on("create delete get list update watch", "persistentvolumes"),
        on("update", "persistentvolumes/status"),
        on("get list update watch", "persistentvolumeclaims"),
        on("update", "persistentvolumeclaims/status"),
        on("create delete get list watch", "pods"),
        on(READ, "storageclasses", "storage.k8s.io"),
        on("list watch", "nodes"),
        EVENTS,
    ),
    "pv-protection-controller": (
        on("get list update watch", "persistentvolumes"),
        EVENTS,
    ),
    "pvc-protection-controller": (
        on("get list update watch", "persistentvolumeclaims"),
        on(READ, "pods"),
        EVENTS,
    ),
    "pod-garbage-collector": (
        on("delete list watch", "pods"),
        on(READ, "nodes"),
        on("patch", "pods/status"),
    ),
    "replicaset-controller": (
        on("get list update watch", "replicasets", _APPS),
        on("update", "replicasets/status", _APPS),
        on("update", "replicasets/finalizers", _APPS),
        on("create delete list patch watch", "pods"),
        EVENTS,
    ),
    "replication-controller": (
        on("get list update watch", "replicationcontrollers"),
        on("update", "replicationcontrollers/status"),
        on("update", "replicationcontrollers/finalizers"),
        on("create delete list patch watch", "pods"),
        EVENTS,
    ),
    "resourcequota-controller": (
        on("list watch", ALL, ALL),
        on("update", "resourcequotas/status"),
        EVENTS,
    ),
    "root-ca-cert-publisher": (on("create update", "configmaps"), EVENTS),
    "service-account-controller": (on("create", "serviceaccounts"), EVENTS),
    "statefulset-controller": (
        on("list watch", "pods"),
        on(READ, "statefulsets", "apps"),
        on("update", "statefulsets/status", "apps"),
        on("update", "statefulsets/finalizers", "apps"),
        on("create delete get patch update", "pods"),
        on("create delete get list patch update watch", "controllerrevisions", "apps"),
        on("create delete get list update watch", "persistentvolumeclaims"),
        EVENTS,
    ),
}
