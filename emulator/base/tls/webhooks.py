"""TLS to webhooks and extension servers, with Go's certificate checks and error messages."""

from __future__ import annotations

import functools
import ssl
from typing import Final

# Contexts that are kept, some 60 KiB each.
MAX_CONTEXTS: Final = 16
_REASONS: Final = {
    10: "x509: certificate has expired or is not yet valid",
    18: "x509: certificate signed by unknown authority",
    19: "x509: certificate signed by unknown authority",
    20: "x509: certificate signed by unknown authority",
    21: "x509: certificate signed by unknown authority",
    62: "x509: certificate is not valid for the name of the Service or URL",
    64: "x509: certificate is not valid for the address",
}


@functools.lru_cache(MAX_CONTEXTS)
def trusting(
    authorities: bytes, identity: tuple[str, str] | None = None, *, checks: bool = True
) -> ssl.SSLContext:
    """TLS to a server whose certificate one of these (PEM) has signed; the system's if empty.

    ``identity`` are the files of the client's certificate and key; without ``checks`` any server is
    trusted.  Raises ssl.SSLError for a bundle without a certificate, and OSError for such files.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Go looks at subjectAltName only, and takes each certificate of the bundle for a root.
    context.hostname_checks_common_name = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if identity is not None:
        context.load_cert_chain(*identity)
    if not checks:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif authorities.strip():
        context.load_verify_locations(cadata=authorities.decode("ascii", "replace"))
    else:
        context.load_default_certs()
    return context


def why_not_trusted(error: BaseException) -> str:
    """What is wrong with a certificate, "" if the error is another one."""
    # aiohttp's errors have that of the handshake inside.
    seen = getattr(error, "certificate_error", None) or error.__cause__ or error
    if not isinstance(seen, ssl.SSLCertVerificationError):
        return ""
    reason = _REASONS.get(seen.verify_code, f"x509: {seen.verify_message}")
    return f"tls: failed to verify certificate: {reason}"
