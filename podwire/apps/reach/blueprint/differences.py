"""Lists how the planned cluster differs from its input, since each difference may hide a fault.

``compare`` checks each object of a dump against its copy, so it also finds a kind or field that no
other module knows.  The modules that replace something with a guess ``add`` that to the same list.
All differences of one type share a line, whatever the size of the dump.  This module is pure.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.apps.reach.blueprint.address_plan import API_SERVICE
from podwire.apps.reach.blueprint.objects import identity
from podwire.apps.reach.inputs.model import WORKLOAD_KINDS
from podwire.emulator.base.text.phrases import abridged, listed
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.objects import condition_of, dig, is_true, items, name_of
from podwire.emulator.kube.client.meta import annotations_of, key_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# The entries of one line; the others are counted.
MAX_ENTRIES: Final = 4
# The same for a line of kinds or fields, and for the objects that it names for each of these.
MAX_GROUPS: Final = 16
MAX_NAMES_IN_GROUP: Final = 2

NO_CALLS: Final = "Stand-ins call no other Service, so check each tier's connections separately"
NODES_ARE_NEW: Final = (
    "A dump shows no kernel, link or daemon, so the nodes are new and healthy, and run Podwire's "
    "own pod network, kube-proxy and load balancer"
)
LEFT_OUT: Final = "Objects that are left out or replaced"

# Every cluster has these, so a dump without one of them was limited to some kinds.
_UNIVERSAL_KINDS: Final = ("ConfigMap", "EndpointSlice", "Namespace", "Node", "Pod", "Service")
# The cluster file or a controller creates the equivalent of these.
_REBUILT_KINDS: Final = frozenset(
    {*WORKLOAD_KINDS, "Node", "ServiceCIDR", "Endpoints", "EndpointSlice"} - {"Pod"}
)
# These have no effect on a running pod's connections, or a note already covers them.
_UNLISTED_FIELDS: Final = frozenset(
    (
        *("affinity", "nodeName", "nodeSelector", "preemptionPolicy", "priority", "resources"),
        *("priorityClassName", "schedulerName", "topologySpreadConstraints", "resizePolicy"),
        *("imagePullPolicy", "imagePullSecrets", "restartPolicy", "terminationGracePeriodSeconds"),
        *("terminationMessagePath", "terminationMessagePolicy", "stdin", "tty", "volumeMounts"),
        *("automountServiceAccountToken", "enableServiceLinks", "serviceAccount", "finalizers"),
        *("clusterIPs", "ipFamilies", "ipFamilyPolicy"),
    )
)
# The annotations that only record what a tool has done.
_RECORDS: Final = ("kubectl.kubernetes.io/", "meta.helm.sh/", "podwire.dev/", "prometheus.io/")
# The kinds whose annotations configure a proxy or a load balancer, and are therefore named.
_CONFIGURED_BY_ANNOTATIONS: Final = ("Service", "Ingress")


class Differences:
    """Collects the entries, such as names of objects, for each type of difference."""

    def __init__(self) -> None:
        self._entries: dict[str, dict[str, None]] = {}

    def add(self, heading: str, *entries: str) -> None:
        """Add entries to the line that begins with a heading."""
        self._entries.setdefault(heading, {}).update(dict.fromkeys(entries))

    def add_groups(self, heading: str, groups: Mapping[str, Sequence[str]]) -> None:
        """Add a line of kinds or fields, each with the names or the number of its objects."""
        parts = []
        # What few objects have is the most likely to matter.
        for group, names in sorted(groups.items(), key=lambda item: (len(item[1]), item[0])):
            owners = ", ".join(names) if len(names) <= MAX_NAMES_IN_GROUP else len(names)
            parts.append(f"{group} ({owners})" if names else group)
        if parts:
            self.add(heading, abridged(parts, MAX_GROUPS))

    def lines(self) -> tuple[str, ...]:
        """Return a printable sentence for each heading."""
        lines = []
        for heading, entries in self._entries.items():
            line = f"{heading}: {abridged(list(entries), MAX_ENTRIES)}" if entries else heading
            lines.append(printable(f"{line}."))
        return tuple(lines)


def compare(
    inputs: Inputs,
    workloads: Iterable[Workload],
    objects: Iterable[Object],
    differences: Differences,
) -> None:
    """Add what a dump lacks, and what it has but the planned objects lack."""
    originals = {identity(each.object): each.object for each in inputs.documents}
    originals |= {identity(each.object): each.object for each in inputs.references}
    _add_missing_kinds({obj["kind"] for obj in originals.values()}, differences)
    _add_revived(inputs, workloads, differences)

    copies = {identity(obj): obj for obj in objects}
    absent: dict[str, list[str]] = defaultdict(list)
    fields_by_kind: dict[str, dict[str, list[str]]] = defaultdict(dict)
    for key, original in originals.items():
        kind = original["kind"]
        if kind == "Node" and annotations_of(original):
            fields_by_kind[kind]["annotations"] = []  # Pod networks keep their settings there.
        if _needs_no_copy(original):
            continue
        if key not in copies:
            absent[kind].append(key_of(original))
            continue
        for field in set(_changed_fields(original, copies[key])):
            names = fields_by_kind[kind].setdefault(field, [])
            # Stand-ins replace the containers of all pods alike.
            if kind != "Pod":
                names.append(key_of(original))
    differences.add_groups(LEFT_OUT, absent)
    for kind, fields in fields_by_kind.items():
        differences.add_groups(f"{kind} fields that are left out or replaced", fields)
    differences.add(NO_CALLS)
    differences.add(NODES_ARE_NEW)


def _add_missing_kinds(kinds: set[str], differences: Differences) -> None:
    if kinds.issuperset(_UNIVERSAL_KINDS):
        return
    wanted = ("NetworkPolicy", "Ingress", *_UNIVERSAL_KINDS)
    missing = listed(kind for kind in wanted if kind not in kinds)
    differences.add(
        f"The dump lacks {missing} objects, so their faults cannot show. 'kubectl cluster-info "
        "dump' and 'kubectl get all' omit policies and other kinds; export those with "
        "'kubectl get KIND -A -o yaml', and pass them too"
    )


def _add_revived(inputs: Inputs, workloads: Iterable[Workload], differences: Differences) -> None:
    """Add the nodes and workloads that run here, but not in the dump."""
    for node in inputs.of_kind("Node", ""):
        is_down = condition_of(node, "Ready") and not is_true(node, "Ready")
        if is_down or is_true(node, "NetworkUnavailable"):
            differences.add("Nodes that work here, but are not ready in the dump", name_of(node))
    for workload in workloads:
        is_lasting = workload.kind not in ("Job", "CronJob")
        if workload.is_dumped and is_lasting and not workload.pods:
            reason = " (0 replicas)" if workload.is_idle else ""
            heading = "Workloads that get ready pods here, but have none in the dump"
            differences.add(heading, f"{workload.full_name}{reason}")


def _needs_no_copy(obj: Object) -> bool:
    """Return whether the cluster creates the equivalent of an object, or it has no effect."""
    match obj["kind"]:
        case "Pod":
            return is_finished(obj)
        case "Service":
            return key_of(obj) == API_SERVICE
        case "ConfigMap":
            return name_of(obj) == "kube-root-ca.crt" or not obj.get("data")
    return obj["kind"] in _REBUILT_KINDS


def _changed_fields(original: Object, copy: Object) -> Iterator[str]:
    """Yield the fields of a spec, and the annotations, that a copy lacks or has changed."""
    yield from _changed_in(original.get("spec"), copy.get("spec"))
    annotations = dig(original, "metadata", "annotations")
    for key in annotations if isinstance(annotations, dict) else ():
        if key not in annotations_of(copy) and not key.startswith(_RECORDS):
            if original["kind"] in _CONFIGURED_BY_ANNOTATIONS:
                yield key
            elif original["kind"] == "Pod":
                yield "annotations"


def _changed_in(original: Any, copy: Any) -> Iterator[str]:
    for key, value in original.items() if isinstance(original, dict) else ():
        if key == "containers":
            for container, stand_in in zip(value, items(copy, key), strict=False):
                yield from _changed_in(container, stand_in)
        elif value and key not in _UNLISTED_FIELDS and value != dig(copy, key):
            yield key
