"""Compares the objects of a failing cluster DNS with those that the cluster installed."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.clusterdns.core import NAMESPACE, installed
from podwire.emulator.base.commands import Command
from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.objects import kubectl, label, quoted
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding

_POD: Final = "Deployment/spec/template/spec"
_MAIN: Final = f"{_POD}/containers/0"
_START: Final = (f"{_MAIN}/command", f"{_MAIN}/args", f"{_MAIN}/volumeMounts", f"{_POD}/volumes")
_PROBES: Final = (f"{_MAIN}/readinessProbe/httpGet", f"{_MAIN}/livenessProbe/httpGet")
_PORTS: Final = ("Service/spec/ports",)
# The fields that can cause each kind of failure; a difference in any other one is a customization.
_SUSPECTS: Final = {
    FindingKind.SELECTOR_MISMATCH: ("Service/spec/selector", "Deployment/spec"),
    FindingKind.NO_SELECTOR: ("Service/spec/selector",),
    FindingKind.SERVICE_PORT: _PORTS,
    FindingKind.TARGET_PORT: _PORTS,
    FindingKind.TARGET_PORT_NAME: _PORTS,
    FindingKind.PODS_NOT_CREATED: (f"{_POD}/serviceAccountName", f"{_POD}/priorityClassName"),
    FindingKind.POD_UNSCHEDULABLE: (f"{_POD}/nodeSelector", f"{_POD}/affinity"),
    FindingKind.POD_IMAGE: (f"{_MAIN}/image",),
    FindingKind.POD_VOLUME: (f"{_POD}/volumes", "ConfigMap/kind"),
    FindingKind.POD_CRASH: (*_START, *_PROBES, f"{_MAIN}/image"),
    FindingKind.POD_PROBE: (*_PROBES, *_START),
    FindingKind.DNS_COREFILE: _START,
    FindingKind.DNS_ANSWER: _START,
    FindingKind.DNS_FORBIDDEN: (f"{_POD}/serviceAccountName",),
}


def recreate(verb: str, *kinds: str, address: str = "") -> str:
    """Return the command that passes installed objects to ``kubectl VERB``."""
    objects = [each.obj for each in installed(address) if each.obj["kind"] in kinds]
    text = compact({"apiVersion": "v1", "kind": "List", "items": objects})
    return f"{Command('echo', (text,))} | kubectl {verb} -f -"


def restored(found: Finding, evidence: Evidence) -> Finding:
    """Add to a failure the changed field that can cause it, and the command that restores it."""
    originals = {each.obj["kind"]: each.obj for each in installed("")}
    service = evidence.get("Service", "kube-dns", NAMESPACE)
    is_installed = dig(service, "metadata", "labels", "kubernetes.io/name") == "CoreDNS"
    for kind, *path in (e.split("/") for e in _SUSPECTS.get(found.kind, ()) if is_installed):
        original = originals[kind]
        present = evidence.get(kind, name_of(original), namespace_of(original))
        wanted, value = _at(original, path), _at(present, path)
        if present is None:
            problem, command = "does not exist", recreate("create", kind)
        elif path[1:] and not _includes(value, wanted):
            problem = f"has {'.'.join(path)}: {quoted(compact(value))}"
            op = {"op": "add", "value": wanted} if wanted else {"op": "remove"}
            patch = compact([{**op, "path": f"/{'/'.join(path)}"}])
            command = str(kubectl("patch", present, kind.lower(), "--type=json", "-p", patch))
        else:
            continue
        cause = f"{found.cause}; {kind} {label(original)} {problem}"
        return replace(found, cause=cause, problem="", remedy=f"Restore it: {command}")
    return found


def compact(value: Any) -> str:
    """Return JSON without spaces."""
    return json.dumps(value, separators=(",", ":"))


def _at(value: Any, path: list[str]) -> Any:
    for key in path:
        value = value[int(key)] if isinstance(value, list) else (value or {}).get(key)
    return value


def _includes(value: Any, wanted: Any, *, is_item: bool = False) -> bool:
    """Whether a value is the wanted one; the API server adds defaults to the items of lists."""
    if isinstance(wanted, list) and isinstance(wanted[0], dict):
        return all(any(_includes(e, item, is_item=True) for e in value or ()) for item in wanted)
    if is_item and isinstance(wanted, dict):
        return all(_includes(dig(value, key), each, is_item=True) for key, each in wanted.items())
    return bool(value == wanted)
