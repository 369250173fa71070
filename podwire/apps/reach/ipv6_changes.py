"""Warns of changed rules for IPv6 addresses, which no probe can show; pure."""

from __future__ import annotations

from ipaddress import IPv6Network
from typing import TYPE_CHECKING, Any

from podwire.apps.reach.inputs.gaps import MAX_NAMED
from podwire.apps.reach.policy_changes import content_of
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig, name_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object


def ipv6_warnings(inputs: Inputs, base: Inputs | None) -> list[str]:
    """Return a warning that names the policies and sets whose IPv6 rules differ from the base."""
    if base is None:
        return []
    old, new = _titles_by_rule(base), _titles_by_rule(inputs)
    changed = {title for rule, title in (old | new).items() if (rule in old) != (rule in new)}
    if not changed:
        return []
    titles = listed(sorted(changed), MAX_NAMED)
    return [f"The diff cannot show the IPv6 changes of {titles}, because only IPv4 is probed."]


def _titles_by_rule(inputs: Inputs) -> dict[tuple[str, str], str]:
    """Return the title of the object of each IPv6 rule, by the rule's namespace and content."""
    titles = {}
    for document in inputs.documents:
        obj = document.object
        if not obj["kind"].endswith(("NetworkPolicy", "NetworkSet")):
            continue
        namespace = dig(obj, "metadata", "namespace") or ""
        name = f"{namespace}/{name_of(obj)}" if namespace else name_of(obj)
        for spec in _ipv6_specs(obj.get("spec") or {}):
            titles[namespace, content_of({**obj, "spec": spec})] = f"{obj['kind']} {name}"
    return titles


def _ipv6_specs(spec: Object) -> Iterator[Object]:
    """Yield a spec for each rule that has IPv6 addresses, with only that rule and those peers."""
    common = {key: value for key, value in spec.items() if key not in ("ingress", "egress")}
    # A set has addresses without any rule.
    if _has_ipv6(common):
        yield _only_ipv6_peers(common)
    for direction in ("ingress", "egress"):
        for rule in filter(_has_ipv6, spec.get(direction) or ()):
            yield {**common, direction: _only_ipv6_peers(rule)}


def _only_ipv6_peers(value: Any) -> Any:
    """Remove the other entries from each list that has IPv6 addresses."""
    if isinstance(value, dict):
        return {key: _only_ipv6_peers(child) for key, child in value.items()}
    if isinstance(value, list) and _has_ipv6(value):
        return [_only_ipv6_peers(child) for child in value if _has_ipv6(child)]
    return value


def _has_ipv6(value: object) -> bool:
    if isinstance(value, dict):
        return any(map(_has_ipv6, value.values()))
    if isinstance(value, list):
        return any(map(_has_ipv6, value))
    if not isinstance(value, str) or ":" not in value:
        return False
    try:
        IPv6Network(value, strict=False)
    except ValueError:
        return False
    return True
