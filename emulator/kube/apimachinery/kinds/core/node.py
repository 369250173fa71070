"""Node (pkg/registry/core/node)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, wide
from podwire.emulator.kube.apimachinery.kinds.podspec.placement import TAINT_EFFECTS
from podwire.emulator.kube.apimachinery.kinds.statuses import amounts
from podwire.emulator.kube.apimachinery.names import label_value, qualified_name
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy, proxy
from podwire.emulator.net.addr import prefix_or_none

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_ROLE_PREFIX: Final = "node-role.kubernetes.io/"
_NODE_INFO: Final = (
    "machineID", "systemUUID", "bootID", "kernelVersion", "osImage", "containerRuntimeVersion",
    "kubeletVersion", "kubeProxyVersion", "operatingSystem", "architecture",
)  # fmt: skip


def _set_defaults(obj: Object) -> None:
    if cidrs := _pod_cidrs(spec := sub(obj, "spec")):
        spec["podCIDR"], spec["podCIDRs"] = cidrs[0], cidrs
    _default_allocatable(obj)


def _pod_cidrs(spec: Object) -> list[str]:
    """Return a node's subnets; if its two fields disagree, ``podCIDR`` wins."""
    single, listed = spec.get("podCIDR"), items(spec, "podCIDRs")
    return [single] if single and listed[:1] != [single] else listed


def _default_allocatable(obj: Object, *_: Any) -> None:
    status = sub(obj, "status")
    if status.get("capacity") and "allocatable" not in status:
        status["allocatable"] = dict(status["capacity"])


def _validate_status(new: Object, old: Object) -> list[FieldError]:
    out: list[FieldError] = []
    status, had = new["status"], old.get("status", {})
    changed = (key for key in ("capacity", "allocatable") if status.get(key) != had.get(key))
    for error in amounts(*changed)(new, old):
        # Upstream spells this path with a dot.
        out.append(error._replace(field=error.field.replace("[", ".").removesuffix("]")))
    seen = set()
    for i, address in enumerate(items(status, "addresses")):
        if (pair := (address.get("type"), address.get("address"))) in seen:
            out.append(fe.duplicate(f"status.addresses[{i}]", fe.as_json(address)))
        seen.add(pair)
    return out


def _validate(obj: Object) -> list[FieldError]:
    out: list[FieldError] = []
    taints = items(obj, "spec", "taints")
    pairs = [(taint.get("key"), taint.get("effect")) for taint in taints]
    for i, taint in enumerate(taints):
        # Upstream reports these errors under metadata, although taints are in the spec.
        where, effect = f"metadata.taints[{i}]", taint.get("effect")
        out += fe.checked(f"{where}.key", taint.get("key") or "", qualified_name)
        out += fe.checked(f"{where}.value", taint.get("value") or "", label_value)
        out += fe.required_one_of(f"{where}.effect", effect, TAINT_EFFECTS)
        if pairs[i] in pairs[:i]:
            text = "taints must be unique by key and effect pair"
            twice = fe.duplicate(where, fe.Text("core.Taint{...}"))
            out.append(twice._replace(detail=text))
    return out + validate_cidrs("spec.podCIDRs", _pod_cidrs(obj.get("spec") or {}))


def validate_cidrs(where: str, cidrs: list[Any]) -> list[FieldError]:
    """Check the pod subnets of a Node, which are in the field ``where``."""
    out: list[FieldError] = []
    for i, cidr in enumerate(cidrs):
        if "/" not in str(cidr) or prefix_or_none(str(cidr)) is None:
            out.append(fe.invalid(f"{where}[{i}]", cidr, fe.NOT_A_CIDR))
    if len({":" in str(cidr) for cidr in cidrs}) < len(cidrs):
        text = "may specify no more than one CIDR for each IP family"
        out.append(fe.invalid(where, fe.as_json(cidrs), text))
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """Reject a change of ``podCIDRs`` or ``providerID`` once it is set."""
    out: list[FieldError] = []
    for key, word in (("podCIDRs", "podCIDR"), ("providerID", "providerID")):
        had = dig(old, "spec", key)
        if had and dig(new, "spec", key) != had:
            text = f'node updates may not change {word} except from "" to valid'
            out.append(fe.forbidden(f"spec.{key}", text))
    return out


def _row(obj: Object, now: float) -> list[Any]:
    status = "Unknown"
    for condition in items(obj, "status", "conditions"):
        if condition.get("type") == "Ready":
            status = "Ready" if condition.get("status") == "True" else "NotReady"
    if dig(obj, "spec", "unschedulable"):
        status += ",SchedulingDisabled"
    labels = dig(obj, "metadata", "labels") or {}
    roles = {k.removeprefix(_ROLE_PREFIX) for k in labels if k.startswith(_ROLE_PREFIX)}
    if labels.get("kubernetes.io/role"):
        roles.add(labels["kubernetes.io/role"])
    info = dig(obj, "status", "nodeInfo") or {}

    def address(kind: str) -> str:
        for entry in items(obj, "status", "addresses"):
            if entry.get("type") == kind:
                return str(entry.get("address"))
        return "<none>"

    return [
        name_of(obj),
        status,
        ",".join(sorted(r for r in roles if r)) or "<none>",
        age_of(obj, now),
        str(info.get("kubeletVersion", "")),
        address("InternalIP"),
        address("ExternalIP"),
        info.get("osImage") or "<unknown>",
        info.get("kernelVersion") or "<unknown>",
        info.get("containerRuntimeVersion") or "<unknown>",
    ]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Node",
    plural="nodes",
    namespaced=False,
    short_names=("no",),
    subresources=(proxy("Node"), STATUS),
    schema="core.v1.Node",
    storage="minions",
    printer=Printer(
        (
            NAME,
            Column("Status", "The status of the node"),
            Column("Roles", "The roles of the node"),
            AGE,
            Column("Version", "Kubelet Version reported by the node."),
            wide("Internal-IP", "List of addresses reachable to the node."),
            wide("External-IP", "List of addresses reachable to the node."),
            wide("OS-Image", "OS Image reported by the node."),
            wide("Kernel-Version", "Kernel Version reported by the node."),
            wide("Container-Runtime", "ContainerRuntime Version reported by the node."),
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        validate_update=_validate_update,
        has_first_status=True,
        selectable_fields=lambda obj: {
            "spec.unschedulable": bool(dig(obj, "spec", "unschedulable"))
        },
        prepare_status=_default_allocatable,
        validate_status=_validate_status,
        zero_values={
            "status": {
                "daemonEndpoints": {"kubeletEndpoint": {"Port": 0}},
                "nodeInfo": dict.fromkeys(_NODE_INFO, ""),
            }
        },
    ),
)
