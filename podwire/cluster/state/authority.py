"""The cluster's certificate authority.

One CA signs the API server's serving certificate, the admin's client certificate and each node's
kubelet certificate, another one the certificate that the API server shows to extension servers.
Import this module only to create certificates (see base/tls/certificates.py).

Certificates that expire within a year are renewed when the directory is opened.  Keys and the CA's
name stay the same.  So clients that trust the CA's old certificate accept new server certificates
until the old one expires, a server with the new one accepts old client certificates, and service
account tokens, which are signed with the API server's key, stay valid.
"""

from __future__ import annotations

import copy
import datetime
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from podwire.cluster.state.pki import CertificateFiles
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.certificates import (
    general_name,
    has_names,
    is_valid_for,
    make_key,
    new_certificate,
    read_certificate,
    read_key,
    write_certificate,
)

if TYPE_CHECKING:
    import random
    from collections.abc import Iterable
    from pathlib import Path

    from cryptography.hazmat.primitives.asymmetric import ec

# A certificate that expires sooner than this is renewed at the cluster's start.
RENEW_BEFORE: Final = datetime.timedelta(days=365)
# The cluster's certificates are valid so long before their creation: the host's clock may be set
# back, for example after it had the wrong time zone.
VALID_BEFORE: Final = datetime.timedelta(days=30)


class Authority:
    """A certificate authority, kept in one directory of mode 0700.

    ``expired_at`` is set if the CA's certificate had expired and was renewed: clients that trust
    only the old one need the new one.
    """

    def __init__(
        self,
        directory: Path,
        now: datetime.datetime,
        file_name: str = "ca",
        common_name: str = "kubernetes",
        *,
        rng: random.Random | None = None,
    ) -> None:
        """Load ``ca.crt`` and ``ca.key``, or create or renew them.  ``now`` has a time zone.

        With ``rng``, keys and certificates are reproducible, which only virtual time may use.
        Raises UsageError for a key that is missing or cannot be used: a CA is never replaced.
        """
        self.directory = directory
        self._now = now
        self._rng = rng
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.ca = CertificateFiles(directory / f"{file_name}.crt", directory / f"{file_name}.key")
        # In this order, since another process that creates them writes the key first.
        found = read_certificate(self.ca.cert)
        key = read_key(self.ca.key)
        if key is None and self.ca.key.exists():
            raise UsageError(
                f"{self.ca.key}: not an EC key; remove {directory} to generate new credentials"
            )
        if found is not None and (key is None or found.public_key() != key.public_key()):
            problem = "is missing" if key is None else f"does not belong to {self.ca.cert.name}"
            raise UsageError(
                f"{self.ca.key} {problem}; restore it, or remove {directory} to generate new "
                "credentials"
            )
        self._key = key or make_key(self.ca.key, rng)
        self.expired_at: datetime.datetime | None = None
        if found is not None and found.not_valid_after_utc < now:
            self.expired_at = found.not_valid_after_utc
        if found is None or not is_valid_for(found, now, RENEW_BEFORE):
            own_name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
            found = self._make_ca(own_name if found is None else found.subject)
            write_certificate(self.ca.cert, found)
        self._cert = found

    def in_directory(self, directory: Path, now: datetime.datetime) -> Authority:
        """The same authority for another directory, which has its files."""
        same = copy.copy(self)
        same.directory, same._now = directory, now
        same.ca = CertificateFiles(directory / self.ca.cert.name, directory / self.ca.key.name)
        return same

    def _make_ca(self, name: x509.Name) -> x509.Certificate:
        since = self._now - VALID_BEFORE
        builder = new_certificate(name, name, self._key.public_key(), self._now, self._rng, since)
        return self._sign(
            builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_usage(sign_certs=True), critical=True)
            .add_extension(
                x509.SubjectKeyIdentifier.from_public_key(self._key.public_key()), critical=False
            )
        )

    def _sign(self, builder: x509.CertificateBuilder) -> x509.Certificate:
        return builder.sign(self._key, hashes.SHA256(), ecdsa_deterministic=self._rng is not None)

    def issue(
        self,
        file_name: str,
        common_name: str,
        *,
        groups: Iterable[str] = (),
        names: Iterable[str] = (),
        is_peer: bool = False,
    ) -> CertificateFiles:
        """Return a certificate for a user (``groups`` are its O fields) or a server (``names``).

        ``names`` are DNS names and IP addresses.  An existing certificate of that file name is
        kept, unless it lacks one of the names, expires within a year or was signed by another CA.
        An existing key is always kept.  A peer is both a client and a server.
        """
        names = list(names)
        pair = CertificateFiles(
            self.directory / f"{file_name}.crt", self.directory / f"{file_name}.key"
        )
        key = read_key(pair.key) or make_key(pair.key, self._rng)
        found = read_certificate(pair.cert)
        if (
            found is not None
            and is_valid_for(found, self._now, RENEW_BEFORE)
            and _fits(found, key, names, self._cert)
        ):
            return pair
        made = self.certify(
            key.public_key(), common_name, groups=groups, names=names, is_peer=is_peer
        )
        write_certificate(pair.cert, made)
        return pair

    def certify(
        self,
        key: ec.EllipticCurvePublicKey,
        common_name: str,
        *,
        groups: Iterable[str] = (),
        names: Iterable[str] = (),
        is_peer: bool = False,
    ) -> x509.Certificate:
        """Return a new certificate for a public key, as ``issue`` does, but write nothing."""
        attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
        attributes.append(x509.NameAttribute(NameOID.COMMON_NAME, common_name))
        alternatives = [general_name(name) for name in names]
        server, client = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
        purposes = [server, client] if is_peer else [server if alternatives else client]
        # Valid whenever the CA is, so that a host whose clock is behind accepts a new certificate.
        issuer, since = self._cert.subject, self._cert.not_valid_before_utc
        builder = (
            new_certificate(x509.Name(attributes), issuer, key, self._now, self._rng, since)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(sign_certs=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()),
                critical=False,
            )
        )
        if alternatives:
            builder = builder.add_extension(
                x509.SubjectAlternativeName(alternatives), critical=False
            )
        return self._sign(builder)


def find_issued(
    directory: Path, file_names: Iterable[str], host: str, now: datetime.datetime
) -> CertificateFiles | None:
    """The first of these certificates with which a server at ``host`` can run; needs no CA key."""
    ca = read_certificate(directory / "ca.crt")
    for name in file_names:
        pair = CertificateFiles(directory / f"{name}.crt", directory / f"{name}.key")
        cert, key = read_certificate(pair.cert), read_key(pair.key)
        if (
            ca
            and cert
            and key
            and _fits(cert, key, [host], ca)
            and is_valid_for(cert, now, datetime.timedelta())
        ):
            return pair
    return None


def _fits(
    cert: x509.Certificate, key: ec.EllipticCurvePrivateKey, names: list[str], ca: x509.Certificate
) -> bool:
    """True if ``ca`` signed the certificate, and it has this key and all of ``names``."""
    try:
        cert.verify_directly_issued_by(ca)
    except ValueError, TypeError, InvalidSignature:
        return False
    return cert.public_key() == key.public_key() and has_names(cert, names)


def _usage(*, sign_certs: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=not sign_certs,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=sign_certs,
        crl_sign=sign_certs,
        encipher_only=False,
        decipher_only=False,
    )
