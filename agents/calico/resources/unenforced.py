"""Warnings and errors for parts of Calico's resources that are not enforced here (pure)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.errors import ErroredField, ValidationError
from podwire.agents.calico.resources.kinds import name_of, namespace_of, spec_of
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.calico.resources.kinds import Resource

_POLICIES: Final = ("NetworkPolicy", "GlobalNetworkPolicy")

# The restrictions that are not emulated, and that no write may therefore switch on: by kind, the
# path of each field below ``spec``, and what would happen.
REJECTED: Final[Mapping[str, Mapping[str, str]]] = {
    "FelixConfiguration": dict.fromkeys(
        ("wireguardEnabled", "wireguardEnabledV6"),
        "WireGuard is not emulated, so traffic between nodes would stay unencrypted",
    ),
    "HostEndpoint": {
        "node": "host endpoints are not emulated, so no policy would protect the node; "
        "write iptables rules on it instead"
    },
    "KubeControllersConfiguration": {
        "controllers.node.hostEndpoint.autoCreate": (
            "host endpoints are not emulated, so no policy would protect the nodes"
        )
    },
}


def unenforced(resource: Resource) -> tuple[str, ...]:
    """One line for each part of the resource that has no effect."""
    return tuple(_findings(resource))


def _findings(resource: Resource) -> Iterator[str]:
    kind, spec = str(resource.get("kind")), spec_of(resource)
    if kind == "HostEndpoint":
        yield (
            f"HostEndpoint {name_of(resource)}: policy is enforced only on workload endpoints, "
            "not on host endpoints"
        )
    elif kind in _POLICIES:
        namespace = namespace_of(resource)
        name = f"{namespace}/{name_of(resource)}" if namespace else name_of(resource)
        yield from _of_policy(f"{kind} {name}", spec)
    for direction, number, what in _unsupported_rules(resource):
        label = f"{kind} {name_of(resource)}"
        yield f"{label}: {direction} rule {number} is ignored: {what}"


def _of_policy(label: str, spec: Mapping[str, Any]) -> Iterator[str]:
    for field in ("preDNAT", "doNotTrack"):
        if spec.get(field):
            yield f"{label}: {field} policies act on host endpoints, which are not enforced"
            return
    if spec.get("applyOnForward"):
        yield (
            f"{label}: applyOnForward acts on host endpoints, which are not enforced; "
            "its rules apply to workloads"
        )


def applies_to_workloads(spec: Mapping[str, Any]) -> bool:
    """Whether a policy applies to workloads' packets."""
    return not (spec.get("preDNAT") or spec.get("doNotTrack"))


def reject_restrictions(resource: Resource, old: Resource | None = None) -> None:
    """Raise ValidationError for a restriction that would have no effect, unless ``old`` has it."""
    for path, reason in REJECTED.get(str(resource.get("kind")), {}).items():
        value, before = (dig(each, "spec", *path.split(".")) for each in (resource, old))
        if value not in (None, False, "Disabled", before):
            raise ValidationError(ErroredField(f"spec.{path}", reason, value))


def reject_unsupported_rules(resource: Resource) -> None:
    """ValidationError if a rule matches on something that packets do not show."""
    broken = [
        ErroredField(f"{direction.capitalize()}Rule", what, number)
        for direction, number, what in _unsupported_rules(resource)
    ]
    if broken:
        raise ValidationError(*broken)


def _unsupported_rules(resource: Resource) -> Iterator[tuple[str, int, str]]:
    if resource.get("kind") not in (*_POLICIES, "Profile"):
        return
    spec = spec_of(resource)
    for direction in ("ingress", "egress"):
        rules = spec.get(direction)
        for number, rule in enumerate(rules if isinstance(rules, list) else (), 1):
            if what := unsupported_match(rule):
                yield direction, number, what


def unsupported_match(rule: object) -> str:
    """Why a rule cannot be enforced on packets alone; "" if it can.

    Without that condition the rule would match too much, so the whole rule must be left out.
    """
    if not isinstance(rule, dict):
        return ""
    if rule.get("http"):
        return "http needs Calico's application layer policy, which is not emulated"
    for side in ("source", "destination"):
        entity = rule.get(side)
        if isinstance(entity, dict) and entity.get("services"):
            return f"{side}.services is not emulated; select the service's pods by their labels"
    return ""
