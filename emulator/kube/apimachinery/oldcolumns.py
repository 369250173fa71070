"""The tables of kubectl 1.5 (2017) and 1.11 (2018), which built them client-side.

Sources: pkg/printers/internalversion/printers.go and pkg/kubectl/resource_printer.go of these
releases.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import Column, Printer, integer_at, text_at
from podwire.emulator.kube.apimachinery.objects import condition_of, dig, items
from podwire.emulator.kube.apimachinery.times import parse_rfc3339

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.columns import Cell
    from podwire.emulator.kube.apimachinery.objects import Object

# Kind → its columns, then those that ``-o wide`` adds.  A cell is that of today's column with the
# same name, unless _CELLS has another.
_TEMPLATES_2017: Final = "Container(s)|Image(s)|Selector"
_TEMPLATES_2018: Final = "Containers|Images|Selector"
_COLUMNS: Final[Mapping[str, Mapping[str, tuple[str, str]]]] = {
    "1.5": {
        "Pod": ("Name|Ready|Status|Restarts|Age", "IP|Node"),
        "Service": ("Name|Cluster-IP|External-IP|Port(s)|Age", "Selector"),
        "Deployment": ("Name|Desired|Current|Up-to-date|Available|Age", ""),
        "ReplicaSet": ("Name|Desired|Current|Ready|Age", _TEMPLATES_2017),
        "ReplicationController": ("Name|Desired|Current|Ready|Age", _TEMPLATES_2017),
        "DaemonSet": ("Name|Desired|Current|Ready|Node-Selector|Age", _TEMPLATES_2017),
        "StatefulSet": ("Name|Desired|Current|Age", _TEMPLATES_2017),
        "Job": ("Name|Desired|Successful|Age", _TEMPLATES_2017),
        "Node": ("Name|Status|Age", "External-IP"),
        "Event": (
            "LastSeen|FirstSeen|Count|Name|Kind|Subobject|Type|Reason|Source|Message",
            "",
        ),
    },
    "1.11": {
        "Pod": ("Name|Ready|Status|Restarts|Age", "IP|Node"),
        "Service": ("Name|Type|Cluster-IP|External-IP|Port(s)|Age", "Selector"),
        "Deployment": ("Name|Desired|Current|Up-to-date|Available|Age", _TEMPLATES_2018),
        "ReplicaSet": ("Name|Desired|Current|Ready|Age", _TEMPLATES_2018),
        "ReplicationController": ("Name|Desired|Current|Ready|Age", _TEMPLATES_2018),
        "DaemonSet": (
            "Name|Desired|Current|Ready|Up-to-date|Available|Node Selector|Age",
            _TEMPLATES_2018,
        ),
        "StatefulSet": ("Name|Desired|Current|Age", "Containers|Images"),
        "Job": ("Name|Desired|Successful|Age", _TEMPLATES_2018),
        "Node": (
            "Name|Status|Roles|Age|Version",
            "Internal-IP|External-IP|OS-Image|Kernel-Version|Container-Runtime",
        ),
        "Event": (
            "Last Seen|First Seen|Count|Name|Kind|Subobject|Type|Reason|Source|Message",
            "",
        ),
    },
}
# Where today's columns of a kind are: its module below ``kinds``.
_MODULES: Final = {
    "Pod": "core.pod",
    "Service": "core.service",
    "Deployment": "apps.deployment",
    "ReplicaSet": "apps.replicaset",
    "ReplicationController": "core.replicationcontroller",
    "DaemonSet": "apps.daemonset",
    "StatefulSet": "apps.statefulset",
    "Job": "batch.job",
    "Node": "core.node",
    "Event": "core.event",
}
_OTHER_NAMES: Final = {
    "Container(s)": "Containers",
    "Image(s)": "Images",
    "Node-Selector": "Node Selector",
    "LastSeen": "Last Seen",
    "FirstSeen": "First Seen",
}


def short_duration(seconds: float) -> str:
    """Ages of that time have one unit: 59s, 59m, 23h, 363d, then y."""
    whole = int(seconds)
    if whole < -1:
        return "<invalid>"
    for unit, size, limit in (("s", 1, 60), ("m", 60, 3600), ("h", 3600, 86400)):
        if whole < limit:
            return f"{max(whole, 0) // size}{unit}"
    days = whole // 86400
    return f"{days}d" if days < 365 else f"{days // 365}y"


def short_age(timestamp: Any, now: float) -> str:
    """The time since a timestamp; ``<unknown>`` without one."""
    at = parse_rfc3339(timestamp)
    return "<unknown>" if at is None else short_duration(now - at)


def _age(obj: Object, now: float) -> str:
    return short_age(dig(obj, "metadata", "creationTimestamp"), now)


def _of_nodeport(obj: Object, now: float) -> str:
    """The address of a Service from outside, as 1.5 names it."""
    external = ",".join(map(str, items(obj, "spec", "externalIPs")))
    kind = dig(obj, "spec", "type")
    if external or kind not in ("NodePort", "LoadBalancer"):
        return external or "<none>"
    if kind == "NodePort":
        return "<nodes>"
    found = items(obj, "status", "loadBalancer", "ingress")
    return ",".join(str(each.get("ip") or each.get("hostname")) for each in found) or "<pending>"


def _node_status(obj: Object, now: float) -> str:
    ready = condition_of(obj, "Ready")
    words = ["Unknown"]
    if ready is not None:
        words = ["Ready" if ready.get("status") == "True" else "NotReady"]
    if dig(obj, "spec", "unschedulable"):
        words.append("SchedulingDisabled")
    if role := (dig(obj, "metadata", "labels") or {}).get("kubernetes.io/role"):
        words.append(role)
    return ",".join(words)


def _event_source(obj: Object, now: float) -> str:
    source = obj.get("source") or {}
    parts = (source.get("component") or obj.get("reportingComponent"), source.get("host"))
    return ", ".join(str(part) for part in parts if part)


_CELLS: Final[Mapping[tuple[str, str], Cell]] = {
    ("Deployment", "Desired"): integer_at("spec", "replicas"),
    ("Deployment", "Current"): integer_at("status", "replicas"),
    ("StatefulSet", "Desired"): integer_at("spec", "replicas"),
    ("StatefulSet", "Current"): integer_at("status", "replicas"),
    ("Job", "Desired"): lambda obj, now: dig(obj, "spec", "completions") or "<none>",
    ("Job", "Successful"): integer_at("status", "succeeded"),
    ("Event", "Last Seen"): lambda obj, now: short_age(
        obj.get("lastTimestamp") or obj.get("eventTime"), now
    ),
    ("Event", "First Seen"): lambda obj, now: short_age(
        obj.get("firstTimestamp") or obj.get("eventTime"), now
    ),
    ("Event", "Count"): lambda obj, now: obj.get("count") or 1,
    ("Event", "Name"): text_at("metadata", "name"),
    ("Event", "Kind"): text_at("involvedObject", "kind"),
    ("Event", "Subobject"): text_at("involvedObject", "fieldPath"),
    ("Event", "Source"): _event_source,
    ("Event", "Message"): lambda obj, now: str(obj.get("message") or "").strip(),
}
_CELLS_2017: Final[Mapping[tuple[str, str], Cell]] = {
    ("Service", "External-IP"): _of_nodeport,
    ("Node", "Status"): _node_status,
}


def old_printer(kind: str, release: str) -> Printer | None:
    """The columns of a kind in a kubectl release; None if they are today's, but for short ages."""
    if kind not in _COLUMNS.get(release, {}):
        return None
    today: Printer = import_module(f"{__package__}.kinds.{_MODULES[kind]}").KIND.printer
    names = [column.name for column in today.columns]
    normal, wide = (text.split("|") if text else [] for text in _COLUMNS[release][kind])
    own = {name: cell for (owner, name), cell in _CELLS.items() if owner == kind}
    if release == "1.5":
        own |= {name: cell for (owner, name), cell in _CELLS_2017.items() if owner == kind}
    own["Age"] = _age

    def row(obj: Any, now: float) -> list[Any]:
        cells = dict(zip(names, today.row(obj, now), strict=False))
        if kind == "Pod":
            cells["Restarts"] = str(cells["Restarts"]).partition(" ")[0]
        found = []
        for name in (*normal, *wide):
            source = _OTHER_NAMES.get(name, name)
            found.append(own[source](obj, now) if source in own else cells[source])
        return found

    columns = [Column(name, "") for name in normal]
    columns += [Column(name, "", priority=1) for name in wide]
    return Printer(tuple(columns), row)
