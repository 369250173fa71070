"""Converts Calico's resources in users' manifests to what the API server stores."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.felix.core.entities import policy_selector
from podwire.agents.calico.kubecontrollers.core import cluster_policies, conversion
from podwire.agents.calico.resources import crds
from podwire.agents.calico.resources.errors import ValidationError
from podwire.agents.calico.resources.kinds import API_VERSION, KINDS, name_of, namespace_of, spec_of
from podwire.agents.calico.resources.known_fields import SPECS, unknown_paths
from podwire.agents.calico.resources.unenforced import unenforced, unsupported_match
from podwire.agents.calico.resources.validation.policy import storage_name
from podwire.agents.calico.resources.validation.resource import prepare
from podwire.agents.pod_network.manifests import ManifestKind, Reading, unknown_field
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.apimachinery.objects import dig, drop_nulls, items

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.calico.resources.errors import ErroredField
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.resources.known_fields import Path
    from podwire.emulator.kube.apimachinery.objects import Object

_SERVED_AS: Final = f"{crds.GROUP}/{crds.VERSION}"
_POLICIES: Final = ("NetworkPolicy", "GlobalNetworkPolicy")
_READ: Final = (*_POLICIES, "NetworkSet", "GlobalNetworkSet", "Tier", "IPPool", "HostEndpoint")
# Staged policies only report what they would do.
_STAGED: Final = [f"Staged{kind}" for kind in (*_POLICIES, "KubernetesNetworkPolicy")]


def manifest_kinds() -> Iterator[ManifestKind]:
    """Yield each kind in calicoctl's form and as a custom resource."""
    for version in (API_VERSION, _SERVED_AS):
        for name, kind in KINDS.items():
            yield ManifestKind(version, name, kind.namespaced, _read if name in _READ else None)
        yield from (ManifestKind(version, name, False, None) for name in _STAGED)


def _read(written: Object) -> Reading:
    problems = [_unknown(written["kind"], path) for path in unknown_paths(written)]
    if not isinstance(written.get("spec") or {}, dict):
        problems.append("spec: must be a mapping")
    try:
        resource = prepare({**drop_nulls(written), "apiVersion": API_VERSION})
    except ValidationError as error:
        problems += [f"{_field_of(written, each)}: {each}" for each in error.fields]
    if problems:
        return Reading(problems=problems)
    resource["apiVersion"] = _SERVED_AS
    if resource["kind"] == "HostEndpoint":
        return Reading(None, (), unenforced(resource), _is_on_host)
    return _read_policy(resource) if resource["kind"] in _POLICIES else Reading(resource)


def _read_policy(policy: Resource) -> Reading:
    spec, name, reasons = spec_of(policy), name_of(policy), unenforced(policy)
    if name.startswith(conversion.POLICY_PREFIX):
        return Reading(original=("NetworkPolicy", name.removeprefix(conversion.POLICY_PREFIX)))
    if original := cluster_policies.origin_of(name):
        return Reading(original=original)
    if spec["tier"] in ("", "default"):
        policy["metadata"]["name"] = storage_name(name)
    for direction in spec.keys() & {"ingress", "egress"}:
        spec[direction] = [rule for rule in items(spec, direction) if not unsupported_match(rule)]
    # The labels of service accounts are not known here, so any account may match.
    selector = policy_selector({**spec, "serviceAccountSelector": ""}, namespace_of(policy))

    def selects(pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        namespace = {"metadata": {"name": namespace_of(pod), "labels": namespace_labels}}
        inherited = spec_of(conversion.namespace_profile(namespace))["labelsToApply"]
        return selector.matches(inherited | conversion.endpoint_labels(pod))

    # A policy for forwarded packets selects hosts, through which the packets of all pods pass.
    return Reading(policy, (), reasons, None if spec.get("applyOnForward") else selects)


def _is_on_host(pod: Object, _: Mapping[str, str]) -> bool:
    return bool(dig(pod, "spec", "hostNetwork"))


def _unknown(kind: str, path: Path) -> str:
    parents = [step for step in path[:-1] if isinstance(step, str)]
    known = dig({"spec": SPECS[kind]}, *parents) or ()
    return unknown_field(dotted(path), str(path[-1]), known)


def _field_of(resource: Resource, error: ErroredField) -> str:
    """Find the path of an invalid field, which Calico's errors call by its name in Go."""
    name = error.name.rpartition(".")[2].lower()

    def rank(entry: tuple[Path, object]) -> tuple[bool, bool]:
        return entry[1] == error.value, name in str(entry[0][-2:]).lower()

    return dotted(max(_values(spec_of(resource), ("spec",)), key=rank)[0])


def _values(value: Any, path: Path) -> Iterator[tuple[Path, object]]:
    yield path, value
    if isinstance(value, dict | list):
        for step, child in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _values(child, (*path, step))
