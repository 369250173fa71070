"""The pods, workload and Service of one ``serve`` block (pure)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.program_pods import program_pod, service_for
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.program_annotations import OUTSIDE_PROGRAM
from podwire.emulator.kube.client.resource import DEPLOYMENTS, PODS, STATEFULSETS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

RESOURCES: Final = {each.kind: each for each in (PODS, DEPLOYMENTS, STATEFULSETS)}
# Distinguishes a workload's pods from others behind the same Service.
WORKLOAD_LABEL: Final = "podwire.dev/served"


@dataclass(frozen=True)
class Manifests:
    """The arguments of ``serve`` that describe objects; invalid ones raise UsageError."""

    kind: str
    name: str
    namespace: str
    port: int | None
    replicas: int | None
    grace_period: int
    pre_stop: int
    service_account: str

    def __post_init__(self) -> None:
        if self.kind not in RESOURCES:
            raise UsageError(f"kind must be one of {', '.join(RESOURCES)}, got {self.kind!r}")
        for name, least in {"port": 1, "replicas": 1, "grace_period": 0, "pre_stop": 0}.items():
            value = getattr(self, name)
            if not (value is None and least) and (type(value) is not int or value < least):
                raise UsageError(f"{name} must be an integer of at least {least}, got {value!r}")
        if self.pre_stop > self.grace_period:
            raise UsageError(f"pre_stop must not exceed grace_period, which is {self.grace_period}")

    def service(self) -> Object | None:
        """Return the Service; that of a StatefulSet names its pods before they are ready."""
        service = service_for(self.name, self.namespace, self.port or 0)
        if self.port is None:
            del service["spec"]["ports"]
        if self.kind == STATEFULSETS.kind:
            service["spec"] |= {"clusterIP": "None", "publishNotReadyAddresses": True}
        return service if self.port or self.kind == STATEFULSETS.kind else None

    def objects(self, labels: Mapping[str, str], node: str) -> list[Object]:
        """Return the pods, or else their workload."""
        if self.kind == PODS.kind:
            names = [f"{self.name}-{number}" for number in range(self.replicas or 0)]
            return [self._pod(name, labels, node) for name in names or [self.name]]
        labels = {**labels, WORKLOAD_LABEL: self.name}
        pod = self._pod(self.name, labels, node)
        metadata = {key: pod["metadata"].pop(key) for key in ("name", "namespace")}
        spec = {
            "replicas": self.replicas or 1,
            "selector": {"matchLabels": labels},
            "template": {"metadata": pod["metadata"], "spec": pod["spec"]},
        }
        if self.kind == STATEFULSETS.kind:
            spec |= {"serviceName": self.name, "podManagementPolicy": "Parallel"}
        return [{"apiVersion": "apps/v1", "kind": self.kind, "metadata": metadata, "spec": spec}]

    def _pod(self, name: str, labels: Mapping[str, str], node: str) -> Object:
        """Return a pod that is Ready when its program has started; replicas avoid each other."""
        pod = program_pod(name, self.namespace, labels, node)
        pod["metadata"]["annotations"] = {OUTSIDE_PROGRAM: "true"}
        spec = pod["spec"]
        spec["terminationGracePeriodSeconds"] = self.grace_period
        if self.pre_stop:
            spec["containers"][0]["lifecycle"] = {"preStop": {"sleep": {"seconds": self.pre_stop}}}
        if self.service_account:
            spec["serviceAccountName"] = self.service_account
        if (self.replicas or 1) > 1:
            spec["affinity"] = spreading(labels)
        return pod


def spreading(labels: Mapping[str, str]) -> Object:
    """Return the affinity with which the pods that have these labels prefer different nodes."""
    term = {"labelSelector": {"matchLabels": dict(labels)}, "topologyKey": "kubernetes.io/hostname"}
    preferred = [{"weight": 100, "podAffinityTerm": term}]
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}
