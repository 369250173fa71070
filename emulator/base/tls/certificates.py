"""Keys and certificates in PEM files.

Keys are P-256, which takes about a millisecond to create or use.  Import this module only to create
certificates: the library behind it takes 4 MiB of memory.
"""

from __future__ import annotations

import datetime
import ipaddress
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    import random
    from pathlib import Path

# As kubeadm's CA.  The other certificates are valid as long, since they are renewed only when a
# server starts, and it may run, or a copied kubeconfig be used, for years.
VALID_FOR: Final = datetime.timedelta(days=3650)
# Certificates are valid from a little before now, since clocks of hosts differ.
BACKDATE: Final = datetime.timedelta(minutes=5)


def new_certificate(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: ec.EllipticCurvePublicKey,
    now: datetime.datetime,
    rng: random.Random | None = None,
    since: datetime.datetime | None = None,
) -> x509.CertificateBuilder:
    """Begin a certificate that is valid from ``since`` or now, for its issuer to sign."""
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number() if rng is None else rng.getrandbits(158) + 1)
        .not_valid_before(since or now - BACKDATE)
        .not_valid_after(now + VALID_FOR)
    )


def is_valid_for(
    certificate: x509.Certificate, now: datetime.datetime, least: datetime.timedelta
) -> bool:
    """Whether a certificate is valid now and will be for ``least``."""
    return (
        certificate.not_valid_before_utc <= now and certificate.not_valid_after_utc >= now + least
    )


def read_key(path: Path) -> ec.EllipticCurvePrivateKey | None:
    """The EC key in a file, or None."""
    try:
        key = serialization.load_pem_private_key(path.read_bytes(), None)
    except FileNotFoundError, ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return key if isinstance(key, ec.EllipticCurvePrivateKey) else None


def make_key(path: Path, rng: random.Random | None = None) -> ec.EllipticCurvePrivateKey:
    """Write a new key.  A key from ``rng`` is predictable: use one only in virtual time."""
    if rng is None:
        key = ec.generate_private_key(ec.SECP256R1())
    else:
        key = ec.derive_private_key(rng.getrandbits(255) + 1, ec.SECP256R1())
    replace_file(
        path,
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        ),
    )
    return key


def read_certificate(path: Path) -> x509.Certificate | None:
    """The certificate in a file, or None."""
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except FileNotFoundError, ValueError:
        return None


def write_certificate(path: Path, certificate: x509.Certificate) -> None:
    """Replace a certificate; other processes may be reading the old one concurrently."""
    replace_file(path, certificate.public_bytes(serialization.Encoding.PEM))


def general_name(name: str) -> x509.GeneralName:
    """An IP address or a DNS name, as an alternative name of a subject."""
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def has_names(certificate: x509.Certificate, names: list[str]) -> bool:
    """Whether a certificate is valid for all of these addresses and DNS names."""
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return not names
    except ValueError:
        return False
    return all(general_name(name) in found for name in names)


def dns_names(der: bytes) -> list[str]:
    """Return the DNS names in a certificate; none if it cannot be parsed."""
    try:
        extensions = x509.load_der_x509_certificate(der).extensions
        found = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return []
    return found.get_values_for_type(x509.DNSName)
