"""Decides who may use the kubelet's API; pure.

The built-in API server sends the kubelet's bearer token.  The real one presents a client
certificate of the cluster's CA, in the group ``system:masters``.  The group decides, and not the
user's name: users can get a certificate for any name through a CertificateSigningRequest, but the
API server rejects a request for that group.
"""

from __future__ import annotations

import hmac
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.http_head import to_bytes

if TYPE_CHECKING:
    from collections.abc import Mapping

MASTERS: Final = "system:masters"


class Rejection(NamedTuple):
    """The response to a client without access."""

    status: int
    text: str


def rejection(
    token: str, authorization: str, certificate: Mapping[str, Any] | None
) -> Rejection | None:
    """Return None if a client has access, or else the response for it.

    ``authorization`` is the request's header, and ``certificate`` the client's verified
    certificate, as ``ssl.SSLSocket.getpeercert`` returns it.
    """
    if hmac.compare_digest(to_bytes(authorization), f"Bearer {token}".encode()):
        return None
    if not certificate:
        return Rejection(401, "Unauthorized")
    subject = [attribute for part in certificate.get("subject", ()) for attribute in part]
    if ("organizationName", MASTERS) in subject:
        return None
    user = dict(subject).get("commonName", "")
    return Rejection(403, f"Forbidden (user={user}): only the group {MASTERS} may use the kubelet")
