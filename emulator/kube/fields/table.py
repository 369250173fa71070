"""The table of fields, by API group and kind."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.fields import pods, policies, services, volumes, workloads

if TYPE_CHECKING:
    from podwire.emulator.kube.fields.entries import Fields

TABLE: Final[dict[tuple[str, str], Fields]] = {
    ("", "Pod"): pods.POD,
    ("", "ReplicationController"): workloads.REPLICATION_CONTROLLER,
    ("apps", "ReplicaSet"): workloads.REPLICA_SET,
    ("apps", "Deployment"): workloads.DEPLOYMENT,
    ("apps", "StatefulSet"): workloads.STATEFUL_SET,
    ("apps", "DaemonSet"): workloads.DAEMON_SET,
    ("batch", "Job"): workloads.JOB,
    ("batch", "CronJob"): workloads.CRON_JOB,
    ("", "PersistentVolumeClaim"): volumes.CLAIM,
    ("", "Service"): services.SERVICE,
    ("", "Endpoints"): services.ENDPOINTS,
    ("discovery.k8s.io", "EndpointSlice"): services.ENDPOINT_SLICE,
    ("networking.k8s.io", "Ingress"): services.INGRESS,
    ("networking.k8s.io", "IngressClass"): services.INGRESS_CLASS,
    ("networking.k8s.io", "NetworkPolicy"): policies.NETWORK_POLICY,
    ("policy", "PodDisruptionBudget"): policies.DISRUPTION_BUDGET,
    ("policy.networking.k8s.io", "ClusterNetworkPolicy"): policies.CLUSTER_POLICY,
    ("policy.networking.k8s.io", "AdminNetworkPolicy"): policies.ADMIN_POLICY,
    ("policy.networking.k8s.io", "BaselineAdminNetworkPolicy"): policies.BASELINE_POLICY,
}
