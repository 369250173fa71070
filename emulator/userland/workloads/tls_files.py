"""Certificates and keys in a container's files."""

from __future__ import annotations

import ssl
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.emulator.base.tls.support import HAS_TLS

if TYPE_CHECKING:
    from collections.abc import Sequence


def tls_context(certificate: bytes, key: bytes) -> ssl.SSLContext:
    """Return the context of a server; raises ssl.SSLError if the two are wrong or do not match."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    # The ssl module reads certificates from files only.
    with tempfile.TemporaryDirectory(prefix="podwire-") as directory:
        copies = Path(directory, "certificate"), Path(directory, "key")
        for copy, data in zip(copies, (certificate, key), strict=True):
            copy.write_bytes(data)
        # OpenSSL would ask at the terminal for the password of an encrypted key.
        context.load_cert_chain(*copies, password="")
    return context


def self_signed(subject: str, names: Sequence[str], now: float) -> tuple[bytes, bytes]:
    """A certificate for ``names`` and its key, as PEM.

    ``subject`` is as in RFC 4514: ``CN=web,O=Acme Co``.  Without TLS, both are empty.
    """
    if not HAS_TLS:
        return b"", b""
    import datetime

    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    from podwire.emulator.base.tls.certificates import general_name, new_certificate

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string(subject)
    begins = datetime.datetime.fromtimestamp(now, datetime.UTC)
    certificate = (
        new_certificate(name, name, key.public_key(), begins)
        .add_extension(x509.SubjectAlternativeName(map(general_name, names)), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return certificate.public_bytes(pem), secret
