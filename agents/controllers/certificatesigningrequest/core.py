"""Decides whether to approve, sign or delete a CertificateSigningRequest; pure.

Sources: k8s.io/kubernetes/pkg/controller/certificates/{approver,signer,cleaner}, and
pkg/apis/certificates/helpers.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import created_at, format_time, parse_time

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

CLIENT: Final = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT: Final = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING: Final = "kubernetes.io/kubelet-serving"
SIGNERS: Final = (CLIENT, KUBELET_CLIENT, KUBELET_SERVING)

CLIENT_AUTH, SERVER_AUTH = "client auth", "server auth"
HANDSHAKE: Final = ("digital signature", "key encipherment")
# How long requests are kept: with an answer, and without one.
DECIDED_S: Final = 3600.0
PENDING_S: Final = 24 * 3600.0
# --cluster-signing-duration, and the shortest that a request may ask for.
VALID_S: Final = 365 * 24 * 3600
SHORTEST_S: Final = 600


class Requested(NamedTuple):
    """What is in the signing request itself."""

    common_name: str
    organizations: tuple[str, ...] = ()
    dns_names: int = 0
    ip_addresses: int = 0
    emails: int = 0
    uris: int = 0


def is_to_sign(request: Object) -> bool:
    """Whether it is approved, and waits for one of the cluster's signers."""
    return (
        request["spec"].get("signerName") in SIGNERS
        and condition_of(request, "Approved") is not None
        and condition_of(request, "Denied") is None
        and condition_of(request, "Failed") is None
        and not (request.get("status") or {}).get("certificate")
    )


def is_self_request(request: Object, requested: Requested) -> bool:
    """Whether a kubelet requests its own client certificate, which is approved automatically."""
    spec = request["spec"]
    return (
        spec.get("signerName") == KUBELET_CLIENT
        and not any(condition_of(request, kind) for kind in ("Approved", "Denied", "Failed"))
        and spec.get("username") == requested.common_name
        and not complaint(request, requested)
    )


def complaint(request: Object, requested: Requested) -> str:
    """Why the signer rejects the request; "" if it does not."""
    spec = request["spec"]
    usages = set(spec.get("usages") or ())
    if spec["signerName"] == CLIENT:
        if "system:masters" in requested.organizations:
            return f"use of {CLIENT} signer with system:masters group is not allowed"
        if foreign := sorted(usages - {CLIENT_AUTH, *HANDSHAKE}):
            return f"invalid usage for client certificate: {foreign[0]}"
        if CLIENT_AUTH not in usages:
            return f"missing required usage for client certificate: {CLIENT_AUTH}"
        return ""
    if requested.organizations != ("system:nodes",):
        return "subject organization is not system:nodes"
    if not requested.common_name.startswith("system:node:"):
        return "subject common name does not begin with system:node:"
    serves = spec["signerName"] == KUBELET_SERVING
    if serves and not (requested.dns_names or requested.ip_addresses):
        return "DNS or IP subjectAltName is required"
    forbidden = {"Email": requested.emails, "URI": requested.uris}
    if not serves:
        forbidden = {"DNS": requested.dns_names, "IP": requested.ip_addresses, **forbidden}
    for kind, number in forbidden.items():
        if number:
            return f"{kind} subjectAltNames are not allowed"
    purpose = SERVER_AUTH if serves else CLIENT_AUTH
    if usages - {"key encipherment"} != {purpose, "digital signature"}:
        return f"usages did not match [{' '.join(sorted((purpose, *HANDSHAKE)))}]"
    return ""


def valid_s(request: Object) -> int:
    """For how long the certificate is valid."""
    requested_s = request["spec"].get("expirationSeconds") or VALID_S
    return min(max(int(requested_s), SHORTEST_S), VALID_S)


def with_condition(request: Object, kind: str, reason: str, message: str, now: float) -> Object:
    """The status with one more condition."""
    at = format_time(now)
    added = {
        "type": kind,
        "status": "True",
        "reason": reason,
        "message": message,
        "lastUpdateTime": at,
        "lastTransitionTime": at,
    }
    status = request.get("status") or {}
    return {**status, "conditions": [*(status.get("conditions") or ()), added]}


def deleted_at(request: Object) -> float:
    """When the request is old enough to go."""
    created = created_at(request)
    for kind in ("Approved", "Denied", "Failed"):
        if (found := condition_of(request, kind)) is not None:
            waits = kind == "Approved" and not (request.get("status") or {}).get("certificate")
            if waits:
                break
            return parse_time(found.get("lastUpdateTime") or None) + DECIDED_S
    return created + PENDING_S
