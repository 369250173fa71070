"""The keys of objects and findings on the map."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.map.core.snapshot import key

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Object
    from podwire.diagnosis.core.model.finding import Finding, Subject


# The name of what a key ``ingress/NAMESPACE`` stands for.
INGRESS_CONTROLLER: Final = "Ingress controller"
_LINK_FINDINGS: Final = (FindingKind.LINK_CUT, FindingKind.LINK_IMPAIRED, FindingKind.LINK_LOSS)


def object_key(kind: str, obj: Object) -> str:
    """Return the key of an object whose ``kind`` is "pod", "service" or "gateway"."""
    return key(kind, obj["metadata"]["name"], obj["metadata"].get("namespace", ""))


def title_of(name: str) -> str:
    """Return the short name for a key in a list of flows, such as "web" or "Gateway edge"."""
    kind, last = name.partition("/")[0], name.rpartition("/")[2]
    if kind == "ingress":
        return INGRESS_CONTROLLER
    return f"Gateway {last}" if kind == "gateway" else last


def link_key(one: str, other: str) -> str:
    """Return the key of the link between two machines, whose order does not matter."""
    first, second = sorted((one, other))
    return key("link", name=second, namespace=first)


def finding_key(finding: Finding) -> str:
    """Return the key of what a finding is about, or "" if that is not on the map."""
    kind, name, namespace = finding.subject
    if kind in ("Pod", "Service", f"Gateway.{GATEWAY_GROUP}"):
        without_group = kind.partition(".")[0]
        return key(without_group.lower(), name, namespace)
    machine = name if kind == "Machine" else finding.node
    if not machine:
        return ""
    if finding.peer and finding.kind in _LINK_FINDINGS:
        return link_key(machine, finding.peer)
    return key("machine", machine)


def finding_identity(finding: Finding) -> tuple[str, Subject]:
    """Return what identifies a finding from one poll to the next, while its text may change."""
    return finding.kind, finding.subject
