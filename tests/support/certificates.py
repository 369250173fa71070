"""What clients see of certificates."""

from __future__ import annotations

import ssl

from cryptography import x509


def names_in(certificate: bytes) -> list[str]:
    """The DNS names of a certificate as TLS sends it."""
    found = x509.load_der_x509_certificate(certificate)
    names = found.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return names.get_values_for_type(x509.DNSName)


def trusting() -> ssl.SSLContext:
    """A client's context that takes any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
