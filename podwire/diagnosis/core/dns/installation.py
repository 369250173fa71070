"""Compares the objects of cluster DNS with the installed ones, and writes commands to restore them.

Users may customize these objects, so a difference alone is no fault.  It is reported only after a
failure that it can cause.  For example, if CoreDNS cannot pull its image, a changed ``image`` is
named as the cause, but changed ``replicas`` are not.  Unlike the journal, this comparison also
finds edits that are old.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.clusterdns.core import NAMESPACE, installed
from podwire.diagnosis.core.model.finding import FindingKind, reworded
from podwire.diagnosis.core.views.objects import kubectl, label
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.counterfactuals import compact_json

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding

# A field is written as the kind of its object, followed by its path.  A path of only one key, as in
# "Deployment/spec", stands for the existence of the object.
_POD: Final = "Deployment/spec/template/spec"
_CONTAINER: Final = f"{_POD}/containers/0"
_START_FIELDS: Final = (
    f"{_CONTAINER}/command",
    f"{_CONTAINER}/args",
    f"{_CONTAINER}/volumeMounts",
    f"{_POD}/volumes",
)
_PROBE_FIELDS: Final = (
    f"{_CONTAINER}/readinessProbe/httpGet",
    f"{_CONTAINER}/livenessProbe/httpGet",
)
_PORT_FIELDS: Final = ("Service/spec/ports",)
# The fields that can cause each kind of failure, the most likely one first.
_SUSPECTS: Final = {
    FindingKind.SELECTOR_MISMATCH: ("Service/spec/selector", "Deployment/spec"),
    FindingKind.NO_SELECTOR: ("Service/spec/selector",),
    FindingKind.SERVICE_PORT: _PORT_FIELDS,
    FindingKind.TARGET_PORT: _PORT_FIELDS,
    FindingKind.TARGET_PORT_NAME: _PORT_FIELDS,
    FindingKind.PODS_NOT_CREATED: (f"{_POD}/serviceAccountName", f"{_POD}/priorityClassName"),
    FindingKind.POD_UNSCHEDULABLE: (f"{_POD}/nodeSelector", f"{_POD}/affinity"),
    FindingKind.POD_IMAGE: (f"{_CONTAINER}/image",),
    FindingKind.POD_VOLUME: (f"{_POD}/volumes", "ConfigMap/kind"),
    FindingKind.POD_CRASH: (*_START_FIELDS, *_PROBE_FIELDS, f"{_CONTAINER}/image"),
    FindingKind.POD_PROBE: (*_PROBE_FIELDS, *_START_FIELDS),
    FindingKind.DNS_COREFILE: _START_FIELDS,
    FindingKind.DNS_ANSWER: _START_FIELDS,
    FindingKind.DNS_FORBIDDEN: (f"{_POD}/serviceAccountName",),
}


class _Difference(NamedTuple):
    """How an object differs from the installed one, and the command that undoes that."""

    # Continues the object's name, as in "does not exist".
    predicate: str
    command: str


def recreate(verb: str, *kinds: str, address: str = "") -> str:
    """Return the command that passes the installed objects of some kinds to ``kubectl VERB``.

    ``address`` is the ClusterIP of the Service.
    """
    objects = [action.obj for action in installed(address) if action.obj["kind"] in kinds]
    manifest = compact_json({"apiVersion": "v1", "kind": "List", "items": objects})
    return f"{Command('echo', (manifest,))} | kubectl {verb} -f -"


def with_changed_field(failure: Finding, evidence: Evidence) -> Finding | None:
    """Add to a failure the changed field that can cause it, and the command that restores it.

    Return None if no such field has changed.
    """
    service = evidence.get("Service", "kube-dns", NAMESPACE)
    if dig(service, "metadata", "labels", "kubernetes.io/name") != "CoreDNS":
        # The user has installed another DNS server.
        return None
    originals = {action.obj["kind"]: action.obj for action in installed(address="")}
    for field in _SUSPECTS.get(failure.kind, ()):
        kind, *path = field.split("/")
        original = originals[kind]
        if difference := _difference(original, path, evidence):
            cause = f"{failure.cause}; {kind} {label(original)} {difference.predicate}"
            return reworded(failure, cause, remedy=Remedy("Restore it", difference.command))
    return None


def _difference(original: Object, path: list[str], evidence: Evidence) -> _Difference | None:
    """Compare one field of an installed object with its present value."""
    kind = original["kind"]
    present = evidence.get(kind, name_of(original), namespace_of(original))
    if present is None:
        return _Difference("does not exist", recreate("create", kind))
    if len(path) == 1:
        return None
    wanted, actual = _value_at(original, path), _value_at(present, path)
    if _is_unchanged(actual, wanted):
        return None

    pointer = "/" + "/".join(path)
    if wanted:
        operation = {"op": "add", "value": wanted, "path": pointer}
    else:
        operation = {"op": "remove", "path": pointer}
    patch = compact_json([operation])
    command = kubectl("patch", present, kind.lower(), "--type=json", "-p", patch)
    return _Difference(f"has {'.'.join(path)}: {quoted(compact_json(actual))}", str(command))


def _value_at(value: Any, path: list[str]) -> Any:
    """Return the value at a path of keys and list indexes, or None if a key is missing."""
    for key in path:
        if isinstance(value, list):
            value = value[int(key)]
        else:
            value = (value or {}).get(key)
    return value


def _is_unchanged(actual: Any, wanted: Any) -> bool:
    """Return whether a field has the wanted value; a list of objects may have further ones."""
    if isinstance(wanted, list) and isinstance(wanted[0], dict):
        return all(any(_includes(each, item) for each in actual or ()) for item in wanted)
    return bool(actual == wanted)


def _includes(actual: Any, wanted: Any) -> bool:
    """Compare a list's item, or a part of one; the API server adds default fields to these."""
    if isinstance(wanted, dict):
        return all(_includes(dig(actual, key), value) for key, value in wanted.items())
    return _is_unchanged(actual, wanted)
