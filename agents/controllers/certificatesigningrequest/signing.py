"""Reads signing requests, and issues certificates with the cluster's CA.

Import this module only when there is a request: the library behind it takes 4 MiB of memory.
"""

from __future__ import annotations

import base64
import datetime
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from podwire.agents.controllers.certificatesigningrequest.core import (
    CLIENT_AUTH,
    HANDSHAKE,
    Requested,
    valid_s,
)
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.tls.certificates import BACKDATE, read_certificate, read_key

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.kube.apimachinery.objects import Object


class SigningRequest:
    """The signing request in an object."""

    def __init__(self, request: Object) -> None:
        """Raises PodwireError for one that cannot be read."""
        try:
            pem = base64.b64decode(request["spec"].get("request") or "")
            self._csr = x509.load_pem_x509_csr(pem)
            if not self._csr.is_signature_valid:
                raise PodwireError("unable to verify the signature of the request")
            self._names = self._alternative_names()
        except ValueError as error:
            raise PodwireError(f"unable to parse the request: {error}") from None
        self._request = request

    def _alternative_names(self) -> x509.SubjectAlternativeName | None:
        try:
            extension = self._csr.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        except x509.ExtensionNotFound:
            return None
        return extension.value

    @property
    def requested(self) -> Requested:
        """What the signers look at."""
        subject = self._csr.subject

        def texts(oid: x509.ObjectIdentifier) -> tuple[str, ...]:
            return tuple(str(each.value) for each in subject.get_attributes_for_oid(oid))

        def number(kind: type[x509.GeneralName]) -> int:
            return sum(isinstance(each, kind) for each in self._names or ())

        return Requested(
            next(iter(texts(NameOID.COMMON_NAME)), ""),
            texts(NameOID.ORGANIZATION_NAME),
            number(x509.DNSName),
            number(x509.IPAddress),
            number(x509.RFC822Name),
            number(x509.UniformResourceIdentifier),
        )

    def sign(self, ca: Path, ca_key: Path, now: float) -> str:
        """The certificate as ``status.certificate`` has it; PodwireError without the CA's key."""
        issuer, key = read_certificate(ca), read_key(ca_key)
        if issuer is None or key is None:
            raise PodwireError(f"cannot sign certificates without {ca} and {ca_key}")
        usages = self._request["spec"].get("usages") or ()
        at = datetime.datetime.fromtimestamp(now, datetime.UTC)
        ends = at + datetime.timedelta(seconds=valid_s(self._request))
        purpose = (
            ExtendedKeyUsageOID.CLIENT_AUTH
            if CLIENT_AUTH in usages
            else ExtendedKeyUsageOID.SERVER_AUTH
        )
        builder = (
            x509.CertificateBuilder()
            .subject_name(self._csr.subject)
            .issuer_name(issuer.subject)
            .public_key(self._csr.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(at - BACKDATE)
            .not_valid_after(min(ends, issuer.not_valid_after_utc))
            .add_extension(x509.ExtendedKeyUsage([purpose]), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()),
                critical=False,
            )
        )
        if set(usages) & set(HANDSHAKE):
            # An empty one would forbid all uses.
            builder = builder.add_extension(_key_usage(usages), critical=True)
        if self._names is not None:
            builder = builder.add_extension(self._names, critical=False)
        made = builder.sign(key, hashes.SHA256())
        return base64.b64encode(made.public_bytes(serialization.Encoding.PEM)).decode()


def _key_usage(usages: tuple[str, ...]) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature="digital signature" in usages,
        content_commitment=False,
        key_encipherment="key encipherment" in usages,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
