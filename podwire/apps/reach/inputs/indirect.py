"""Finds the objects from which a controller creates workloads or policies; pure.

A HelmRelease or an operator's database is only a request: its pods are not in the input.  There
are too many such kinds to list, so a custom resource counts if its spec says what to install or
how to run pods, unless its kind names something passive, such as a template or a class.
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.apps.reach.inputs.model import WORKLOAD_KINDS, Indirect, group_of, is_exported
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# The kinds whose specs need not have any of _FIELDS.
_KINDS: Final = frozenset({
    "HelmRelease.helm.toolkit.fluxcd.io", "Kustomization.kustomize.toolkit.fluxcd.io",
    "ResourceSet.fluxcd.controlplane.io", "FluxInstance.fluxcd.controlplane.io",
    "Application.argoproj.io", "ApplicationSet.argoproj.io", "Rollout.argoproj.io",
    "HelmChart.helm.cattle.io", "HelmChartConfig.helm.cattle.io", "GitRepo.fleet.cattle.io",
    "App.kappctrl.k14s.io", "PackageInstall.packaging.carvel.dev",
    "Subscription.operators.coreos.com", "IstioOperator.install.istio.io",
    "Service.serving.knative.dev", "Configuration.serving.knative.dev",
    "InferenceService.serving.kserve.io", "Prometheus.monitoring.coreos.com",
    "PrometheusAgent.monitoring.coreos.com", "Alertmanager.monitoring.coreos.com",
    "ThanosRuler.monitoring.coreos.com",
})  # fmt: skip
_FIELDS: Final = re.compile(
    "chart|chartRef|containers?|image|imageName|replicas|replicaCount|instances|numberOfInstances"
    "|members|nodeSets|podTemplate|podSpec|jobTargetRef|volumeClaimTemplates?"
)
# The levels of a spec that are searched for these fields, and for references to other objects.
MAX_DEPTH: Final = 4
# The endings of kinds that configure or describe something, but run nothing.
_PASSIVE: Final = re.compile(
    "(Template|Class|Runtime|Container|Definition|Config|Configuration|Parameters|Profile|Default"
    "|Policy|Rule|Monitor|Probe|Autoscaler|ScaledObject|Repository|Catalog|Topic|Stream|Consumer"
    "|KeyValue|Bucket|Volume|Secret|Issuer|Group|Team|User|Role|Route|Dashboard|Telemetry|Task"
    "|Pipeline|Instrumentation|Proxy|Backup|Report)s?$"
)
# These only fetch what other objects install, or report on it.
_PASSIVE_GROUPS: Final = re.compile(r"(^|\.)(k8s\.io|toolkit\.fluxcd\.io|gatekeeper\.sh)$")


class _Name(NamedTuple):
    """How one object refers to another."""

    kind: str
    namespace: str
    name: str


def creates_workloads(obj: Object) -> bool:
    """Return whether a controller creates workloads or policies from an object."""
    kind, group = obj["kind"], group_of(obj)
    if f"{kind}.{group}" in _KINDS:
        return True
    if "." not in group or _PASSIVE_GROUPS.search(group):
        return False
    if items(obj, "spec", "template", "spec", "containers") and not kind.endswith("Template"):
        return True
    if _PASSIVE.search(kind):
        return False
    # An operator's main kind is often named after its product, and may have an empty spec.
    if kind.endswith("Cluster") or kind.lower() in group.split(".")[:-1]:
        return True
    for mapping in _mappings(obj.get("spec"), MAX_DEPTH):
        if any(_FIELDS.fullmatch(key) for key in mapping):
            return True
    return False


def _mappings(value: Any, depth: int) -> Iterator[Object]:
    """Yield the mappings within a value, down to a depth."""
    for member in value if isinstance(value, list) else [value]:
        if isinstance(member, dict) and depth:
            yield member
            for child in member.values():
                yield from _mappings(child, depth - 1)


class Collector:
    """Sees each object of an input, and keeps what is needed to describe the indirect ones."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        # The objects that create workloads, each with the objects to which it refers.
        self._references: dict[_Name, list[_Name]] = {}
        self._digests: dict[_Name, str] = {}
        self._exported: set[_Name] = set()
        self._owners: set[_Name] = set()
        self._has_exported_workload = False

    def add(self, obj: Object, *, is_skipped: bool) -> None:
        """Note an object; only one that is otherwise skipped can be indirect."""
        namespace = str(obj["metadata"].get("namespace") or self._namespace)
        written_name = obj["metadata"].get("name") or obj["metadata"].get("generateName")
        name = _Name(obj["kind"], namespace, str(written_name or ""))
        if not is_skipped and obj["kind"] in WORKLOAD_KINDS:
            self._has_exported_workload |= is_exported(obj)
            for owner in items(obj, "metadata", "ownerReferences"):
                self._owners.add(_reference(owner, namespace))
            return
        if is_skipped and creates_workloads(obj):
            self._references[name] = []
            for mapping in _mappings(obj.get("spec"), MAX_DEPTH):
                if "kind" in mapping and "name" in mapping:
                    self._references[name].append(_reference(mapping, namespace))
            if is_exported(obj):
                self._exported.add(name)
        if is_skipped or obj["kind"] in ("ConfigMap", "Secret"):
            self._digests[name] = _digest(obj)

    def found(self) -> tuple[Indirect, ...]:
        """Return the objects whose workloads the input lacks; a dump has them."""
        found = []
        for name, references in sorted(self._references.items()):
            if name in self._owners or (name in self._exported and self._has_exported_workload):
                continue
            # A release also changes with the objects that have its values and its version.
            digests = [self._digests.get(each, "") for each in (name, *references)]
            title = printable(f"{name.kind} {name.namespace}/{name.name}")
            found.append(Indirect(title, "".join(digests)))
        return tuple(found)


def _reference(reference: Any, namespace: str) -> _Name:
    namespace = str(dig(reference, "namespace") or namespace)
    return _Name(str(dig(reference, "kind")), namespace, str(dig(reference, "name")))


def _digest(obj: Object) -> str:
    """Return a value that changes with an object's content, and does not reveal it."""
    content = {key: obj[key] for key in obj.keys() - {"apiVersion", "metadata", "status"}}
    text = json.dumps(content, sort_keys=True, default=str)
    return hashlib.sha256(text.encode()).hexdigest()
