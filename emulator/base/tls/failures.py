"""Explains why TLS to the API server fails."""

from __future__ import annotations

import ssl
from typing import Final, NamedTuple

from podwire.emulator.base.commands import suggest

# OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED.
_DATE_ERRORS: Final = {9: "is not valid yet", 10: "has expired"}
_CHECK_KUBECONFIG: Final = "Check that the kubeconfig belongs to this cluster"


class TlsFailure(NamedTuple):
    """Why TLS to a running API server fails: a clause about the server, and what to do."""

    problem: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.problem}. {self.remedy}"


def tls_failure_of(error: BaseException) -> TlsFailure | None:
    """Return the failure of TLS behind an error of a connection; None for any other error."""
    # aiohttp's errors have that of the handshake as their cause.
    cause = error.__cause__ or error
    if not isinstance(cause, ssl.SSLError):
        return None
    if not isinstance(cause, ssl.SSLCertVerificationError):
        return TlsFailure(f"its TLS connection failed ({cause.reason or cause})", _CHECK_KUBECONFIG)
    if dates := _DATE_ERRORS.get(cause.verify_code):
        remedy = (
            "Check the host's clock; if it is right, renew the certificates with "
            f"'{suggest('stop')}' and '{suggest('start')}'"
        )
        return TlsFailure(f"its certificate {dates}", remedy)
    problem = f"its certificate is not trusted ({cause.verify_message.removesuffix('.')})"
    return TlsFailure(problem, _CHECK_KUBECONFIG)
