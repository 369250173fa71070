"""The keys of objects and findings on the map."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.diagnosis.core.finding import Finding


_OF_LINKS: Final = (FindingKind.LINK_CUT, FindingKind.LINK_IMPAIRED, FindingKind.LINK_LOSS)


def object_key(kind: str, obj: Object) -> str:
    """Return the key of a pod, Service or Gateway."""
    return key(kind, obj["metadata"]["name"], obj["metadata"].get("namespace", ""))


def link_key(one: str, other: str) -> str:
    """Return the key of the link between two machines."""
    return key("link", max(one, other), min(one, other))


def finding_key(finding: Finding) -> str:
    """Return the key of what a finding is about, or "" if that is not on the map."""
    kind, name, namespace = finding.subject
    if kind in ("Pod", "Service", f"Gateway.{GATEWAY_GROUP}"):
        return key(kind.partition(".")[0].lower(), name, namespace)
    machine = name if kind == "Machine" else finding.node
    if machine and finding.peer and finding.kind in _OF_LINKS:
        return link_key(machine, finding.peer)
    return key("machine", machine) if machine else ""
