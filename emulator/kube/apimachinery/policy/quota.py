"""What objects use of a ResourceQuota, and whether more fits into it (pure).

Sources: k8s.io/kubernetes pkg/quota/v1/evaluator/core, k8s.io/apiserver pkg/admission/plugin/
resourcequota.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.qos import pod_qos_class
from podwire.emulator.kube.apimachinery.quantity import parse, plus
from podwire.emulator.kube.apimachinery.times import parse_rfc3339

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

Amounts = dict[str, str]

# Requests that a quota may also name without ``requests.``.
_BARE: Final = ("cpu", "memory", "ephemeral-storage")
# If a quota names one of these, every container has to specify its amount.
_TO_BE_SPECIFIED: Final = frozenset(
    ("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory")
)
# Kinds with a dedicated name for their count.
_COUNTED: Final = frozenset(
    ("configmaps", "persistentvolumeclaims", "replicationcontrollers", "resourcequotas", "secrets",
     "services")
)  # fmt: skip
_CLASS: Final = ".storageclass.storage.k8s.io/"


def add(total: Amounts, more: Amounts) -> None:
    """Add amounts in place."""
    for name, amount in more.items():
        total[name] = plus(total.get(name, "0"), str(amount))


def amounts_of_pod(spec: Object, kind: str) -> Amounts:
    """Return a pod's ``requests`` or ``limits``; ``spec.resources`` overrides the containers'."""
    pod_level = dig(spec, "resources", kind) or {}
    return amounts_of_containers(spec, kind) | {key: str(pod_level[key]) for key in pod_level}


def charged_amounts(spec: Object, kind: str) -> Amounts:
    """Return ``amounts_of_pod`` plus the runtime's overhead, which adds no limit to a pod."""
    total = amounts_of_pod(spec, kind)
    for name, amount in (spec.get("overhead") or {}).items():
        if kind == "requests" or name in total:
            add(total, {name: amount})
    return total


def amounts_of_containers(spec: Object, kind: str) -> Amounts:
    """The ``requests`` or ``limits`` of all containers.

    Init containers run one after the other, alongside the sidecars that started before them.
    """
    total: Amounts = {}
    for container in items(spec, "containers"):
        add(total, dig(container, "resources", kind) or {})
    highest: Amounts = {}
    sidecars: Amounts = {}
    for container in items(spec, "initContainers"):
        own = dict(sidecars)
        add(own, dig(container, "resources", kind) or {})
        if container.get("restartPolicy") == "Always":
            sidecars = own
        for name, amount in own.items():
            if parse(amount) > parse(highest.get(name, "0")):
                highest[name] = amount
    add(total, sidecars)
    for name, amount in highest.items():
        if parse(amount) > parse(total.get(name, "0")):
            total[name] = amount
    return total


def usage(group_resource: str, obj: Object, now: float) -> Amounts:
    """What one object counts for, by the names that a quota may have."""
    out = {f"count/{group_resource}": "1"}
    if group_resource in _COUNTED:
        out[group_resource] = "1"
    if group_resource == "pods" and _counts(obj, now):
        out["pods"] = "1"
        out |= _compute(obj.get("spec") or {})
    elif group_resource == "services":
        out |= _of_service(obj.get("spec") or {})
    elif group_resource == "persistentvolumeclaims":
        out |= _of_claim(obj)
    return out


def _counts(pod: Object, now: float) -> bool:
    """Not a pod that has terminated, or should have by now."""
    if dig(pod, "status", "phase") in ("Succeeded", "Failed"):
        return False
    # The grace period is part of this time.
    deadline = parse_rfc3339(str(dig(pod, "metadata", "deletionTimestamp") or ""))
    return deadline is None or now <= deadline


def _compute(spec: Object) -> Amounts:
    out: Amounts = {}
    for name, amount in charged_amounts(spec, "requests").items():
        out[f"requests.{name}"] = amount
        if name in _BARE or name.startswith("hugepages-"):
            out[name] = amount
    for name, amount in charged_amounts(spec, "limits").items():
        out[f"limits.{name}"] = amount
    return out


def _of_service(spec: Object) -> Amounts:
    kind, ports = spec.get("type"), len(items(spec, "ports"))
    if kind == "NodePort":
        return {"services.nodeports": str(ports)}
    if kind != "LoadBalancer":
        return {}
    if spec.get("allocateLoadBalancerNodePorts") is False:
        ports = sum(bool(port.get("nodePort")) for port in items(spec, "ports"))
    return {"services.nodeports": str(ports), "services.loadbalancers": "1"}


def _is_quantity(text: Any) -> bool:
    """Sizes of claims are not validated."""
    try:
        parse(text)
    except UsageError:
        return False
    return True


def _of_claim(claim: Object) -> Amounts:
    size = dig(claim, "spec", "resources", "requests", "storage")
    storage_class = dig(claim, "spec", "storageClassName")
    out: Amounts = {"requests.storage": str(size)} if _is_quantity(size) else {}
    if storage_class:
        out |= {f"{storage_class}{_CLASS}{name}": amount for name, amount in out.items()}
        out[f"{storage_class}{_CLASS}persistentvolumeclaims"] = "1"
    return out


# -- quotas ---------------------------------------------------------------------------------------


def covers(quota: Object, group_resource: str, obj: Object) -> bool:
    """Whether a quota's scopes select the object; scopes are about pods only."""
    spec = quota.get("spec") or {}
    wanted = [{"scopeName": scope, "operator": "Exists"} for scope in items(spec, "scopes")]
    wanted += items(spec, "scopeSelector", "matchExpressions")
    if not wanted:
        return True
    return group_resource == "pods" and all(_in_scope(obj, each) for each in wanted)


def _in_scope(pod: Object, wanted: Object) -> bool:
    spec = pod.get("spec") or {}
    scope, operator = wanted.get("scopeName"), wanted.get("operator")
    if scope == "PriorityClass":
        name, values = spec.get("priorityClassName") or "", items(wanted, "values")
        found = {
            "In": name in values,
            "NotIn": name not in values,
            "Exists": bool(name),
            "DoesNotExist": not name,
        }
        return found.get(str(operator), False)
    best_effort = pod_qos_class(spec) == "BestEffort"
    ends = spec.get("activeDeadlineSeconds") is not None
    return {
        "Terminating": ends,
        "NotTerminating": not ends,
        "BestEffort": best_effort,
        "NotBestEffort": not best_effort,
        "CrossNamespacePodAffinity": _selects_other_namespaces(spec),
    }.get(str(scope), False)


def _selects_other_namespaces(spec: Object) -> bool:
    for kind in ("podAffinity", "podAntiAffinity"):
        rules = dig(spec, "affinity", kind) or {}
        terms = items(rules, "requiredDuringSchedulingIgnoredDuringExecution")
        preferred = items(rules, "preferredDuringSchedulingIgnoredDuringExecution")
        terms = terms + [each.get("podAffinityTerm") or {} for each in preferred]
        if any(t.get("namespaces") or t.get("namespaceSelector") is not None for t in terms):
            return True
    return False


def hard_of(quota: Object) -> Amounts:
    """The limits of a quota."""
    return {name: str(amount) for name, amount in (dig(quota, "spec", "hard") or {}).items()}


def used_of(quota: Object, objects: Iterable[tuple[str, Object]], now: float) -> Amounts:
    """``status.used``: what (group resource, object) pairs use of what a quota limits."""
    used = dict.fromkeys(hard_of(quota), "0")
    for group_resource, obj in objects:
        if covers(quota, group_resource, obj):
            found = usage(group_resource, obj, now)
            add(used, {name: amount for name, amount in found.items() if name in used})
    return used


def counted_kinds(quota: Object, group_resources: Iterable[str]) -> list[str]:
    """Those of the kinds whose objects a quota counts."""
    hard = hard_of(quota)
    return [name for name in group_resources if any(_is_about(key, name) for key in hard)]


def _is_about(key: str, group_resource: str) -> bool:
    if key in (f"count/{group_resource}", group_resource):
        return True
    storage = key == "requests.storage" or _CLASS in key
    if group_resource == "persistentvolumeclaims":
        return storage
    if group_resource == "services":
        return key.startswith("services.")
    if group_resource != "pods" or storage:
        return False
    return key in _BARE or key.startswith(("requests.", "limits.", "hugepages-"))


def violation(
    quota: Object, used: Amounts, group_resource: str, new: Object, old: Object | None, now: float
) -> str:
    """Why a write does not fit into a quota, "" if it does; ``used`` has ``old`` in it."""
    name = dig(quota, "metadata", "name")
    hard = hard_of(quota)
    if not covers(quota, group_resource, new):
        return ""
    if group_resource == "pods" and old is None:
        missing = _missing(new.get("spec") or {}, _TO_BE_SPECIFIED & hard.keys())
        if missing:
            return f"failed quota: {name}: must specify {missing}"
    before = {}
    if old is not None and covers(quota, group_resource, old):
        before = usage(group_resource, old, now)
    requested: Amounts = {}
    for key, amount in usage(group_resource, new, now).items():
        if key not in hard:
            continue
        more = plus(amount, before.get(key, "0"), sign=-1)
        if parse(more) > 0 and parse(used[key]) + parse(more) > parse(hard[key]):
            requested[key] = more
    if not requested:
        return ""
    shown = [
        ",".join(f"{key}={amounts[key]}" for key in sorted(requested))
        for amounts in (requested, used, hard)
    ]
    return f"exceeded quota: {name}, requested: {shown[0]}, used: {shown[1]}, limited: {shown[2]}"


def _missing(spec: Object, wanted: Iterable[str]) -> str:
    if dig(spec, "resources", "requests") or dig(spec, "resources", "limits"):
        return ""
    lacking: dict[str, list[str]] = {}
    for container in items(spec, "containers") + items(spec, "initContainers"):
        resources: Any = container.get("resources") or {}
        for key in wanted:
            kind, _, name = key.rpartition(".")
            if name not in (resources.get(kind or "requests") or {}):
                lacking.setdefault(key, []).append(str(container.get("name")))
    return "; ".join(f"{key} for: {','.join(sorted(lacking[key]))}" for key in sorted(lacking))
