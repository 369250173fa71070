"""Explains why an Ingress controller does not present a certificate for a request's host.

Diagnosis never reads a Secret.  It sees the certificate in the handshake, and the journal shows a
Secret that was deleted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import continued
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.ingress_backends import about_ingress
from podwire.diagnosis.core.services.ingresses import served_routes
from podwire.diagnosis.core.views.objects import label, listed, subject
from podwire.emulator.kube.apimachinery.objects import items, namespace_of
from podwire.emulator.kube.changes.records import ObjectKey, key_of, object_of
from podwire.emulator.userland.ingress.core.routes import routes_at

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding


# The only name in the certificate that ingress-nginx creates for hosts without one.
_FAKE_NAME: Final = "ingress.local"


def why_wrong_certificate(host: str, names: Sequence[str], evidence: Evidence) -> Finding | None:
    """Explain a certificate with these names if an Ingress has configured one for the host."""
    if not names or host in names or f"*.{host.partition('.')[2]}" in names:
        return None
    for route in routes_at(evidence.derived(served_routes), host):
        for entry in items(route.ingress, "spec", "tls"):
            if entry.get("secretName") and route.host in (entry.get("hosts") or [route.host]):
                return _about_secret(route.ingress, entry["secretName"], host, names, evidence)
    return None


def _about_secret(
    ingress: Object, secret: str, host: str, names: Sequence[str], evidence: Evidence
) -> Finding:
    if list(names) != [_FAKE_NAME]:
        problem = f"whose certificate is valid only for {listed(names)}"
    elif _was_deleted(secret, namespace_of(ingress), evidence):
        problem = "which was deleted, so the controller presents its fake certificate"
    else:
        problem = "which is missing or invalid, so the controller presents its fake certificate"
    cause = (
        f"Ingress {label(ingress)} takes the certificate of {host} from Secret {secret}, {problem}"
    )
    advice = f"Put a certificate for {host} into a TLS Secret of that name"
    finding = about_ingress(FindingKind.INGRESS_CERTIFICATE, ingress, cause, advice)
    edits = search(evidence).about(subject("Ingress", ingress))
    if undo := edits.first(lambda each: each.result and secret not in _secrets_of(each.result)):
        # No Secret is read, so nothing shows that the previous one has a better certificate.
        return continued(finding, f"a change may be the reason: {undo.clause}")
    return finding


def _secrets_of(ingress: Object) -> list[str]:
    return [entry.get("secretName", "") for entry in items(ingress, "spec", "tls")]


def _was_deleted(secret: str, namespace: str, evidence: Evidence) -> bool:
    for change in reversed(evidence.object_changes):
        if key_of(object_of(change)) == ObjectKey("", "Secret", namespace, secret):
            return change["after"] is None
    return False


def check_certificates(evidence: Evidence) -> Iterator[Finding]:
    """Yield the Ingresses whose Secret was deleted."""
    for ingress in evidence.all("Ingress"):
        for entry in items(ingress, "spec", "tls"):
            secret = entry.get("secretName", "")
            if _was_deleted(secret, namespace_of(ingress), evidence):
                hosts = listed(items(entry, "hosts")) or "its hosts"
                yield _about_secret(ingress, secret, hosts, [_FAKE_NAME], evidence)
