"""Explains the requests that the restrictions of an Ingress keep from its backend."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, continued
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.ingress_backends import about_ingress
from podwire.diagnosis.core.views.objects import label, listed
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.addr import address_or_none, prefix_or_none
from podwire.emulator.userland.ingress.core.access import (
    CLOSED,
    STATUS_ERROR,
    annotation_closures,
    ranges_of,
)
from podwire.emulator.userland.ingress.core.rules import options_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding

_ADVICE: Final = "Correct that setting, or remove it to serve the rules without its restriction"
_UNDO_ADVICE: Final = "Correct that setting, or undo that change to serve the rules without it"


def closure(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain an Ingress whose controller reports in its status that it serves no request."""
    for address in items(ingress, "status", "loadBalancer", "ingress"):
        for port in items(address, "ports"):
            if (error := port.get("error") or "").startswith(STATUS_ERROR):
                setting = error.removeprefix(STATUS_ERROR)
                # The cause may also be in a Secret, the ConfigMap, or another Ingress of the host.
                other = f"its controller cannot enforce {setting}, and logs why"
                return _closed(ingress, _own_reasons(ingress).get(setting, other), evidence)
    return None


def why_rejected(
    ingress: Object, status: int, body: str, source: str, evidence: Evidence
) -> Finding | None:
    """Explain a response that a restriction has caused; the controller saw the ``source``."""
    if status == HTTPStatus.SERVICE_UNAVAILABLE and body.startswith(CLOSED):
        return _closed(ingress, body.removeprefix(CLOSED).strip(), evidence)
    if status != HTTPStatus.FORBIDDEN or address_or_none(source) is None:
        return None
    allowed, denied = ranges_of(options_of(ingress), {})
    if _contains(denied, source):
        rule = f"denies {listed(denied)}"
    elif allowed and not _contains(allowed, source):
        rule = f"allows only {listed(allowed)}"
    else:
        return None
    cause = f"Ingress {label(ingress)} {rule}, and its controller sees the client as {source}"
    advice = (
        "Change the list; if that is a node's address, set externalTrafficPolicy: Local in the "
        "controller's Service to keep the client's"
    )
    return about_ingress(FindingKind.INGRESS_ACCESS, ingress, cause, advice)


def _contains(ranges: Iterable[str], ip: str) -> bool:
    prefixes = (prefix_or_none(each, strict=False) for each in ranges)
    return any(prefix is not None and address_or_none(ip) in prefix for prefix in prefixes)


def _own_reasons(ingress: Object) -> dict[str, str]:
    """Return the annotations that close an Ingress, each with its reason."""
    return dict(annotation_closures(options_of(ingress)))


def _closed(ingress: Object, reason: str, evidence: Evidence) -> Finding:
    """Return the finding about a closed Ingress, with the undo of an edit that has closed it."""
    cause = f"Ingress {label(ingress)} responds with 503, because {reason}"
    finding = about_ingress(FindingKind.INGRESS_ACCESS, ingress, cause, _ADVICE)
    if reason not in _own_reasons(ingress).values():
        return finding
    own = finding.subject
    edits = search(evidence).about(own).since_creation(own).without_creations()
    if undo := edits.repair(lambda trial: not _own_reasons(trial.get(*own) or ingress)):
        remedy = by_undoing(undo, _UNDO_ADVICE)
        return continued(finding, f"this follows a change: {undo.clause}", remedy)
    return finding
