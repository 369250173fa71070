"""The signing requests of a joining machine, and their certificates.  No private key is sent."""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from podwire.cluster.multihost.link.greeting import greeting
from podwire.cluster.multihost.link.identity import (
    MACHINE,
    MACHINE_CA,
    Identity,
    fingerprint,
)
from podwire.cluster.state.authority import Authority
from podwire.cluster.state.credentials import NODE
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.certificates import make_key, read_key

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from podwire.cluster.multihost.core.messages import Application

# The limit of a certificate's common name.
MAX_NAME_BYTES: Final = 64


@dataclass(frozen=True, slots=True)
class Signed:
    """The certificates of a member, by file name, and the fingerprint for the roster."""

    fingerprint: str
    files: dict[str, bytes]


def make_first_identity(pki: Path, name: str) -> Identity:
    """Create the machines' CA and the first machine's certificate, unless they exist."""
    _machine_authority(pki).issue(MACHINE, _checked_name(name), is_peer=True)
    return Identity.load(pki)


def make_application(pki: Path, machine: str, nodes: int | None, port: int) -> Application:
    """Create the keys that are missing, and request certificates for them."""
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    return {
        **greeting(),
        "machine": machine,
        "nodes": nodes,
        "port": port,
        "request": _make_request(pki / f"{MACHINE}.key"),
        "kubelet_request": _make_request(pki / "kubelet.key"),
    }


def sign_application(pki: Path, application: Application, kubelet_hosts: Iterable[str]) -> Signed:
    """Certify the keys of an application; raises UsageError for an invalid request.

    ``kubelet_hosts`` are the addresses of the member's nodes, including those it may get later.
    """
    name = _checked_name(application["machine"])
    key, kubelet_key = _key_of(application["request"]), _key_of(application["kubelet_request"])
    machines, cluster = _machine_authority(pki), Authority(pki, _now())
    # Without any address it would be a user's certificate.
    hosts = [*dict.fromkeys(kubelet_hosts)] or ["kubelet.invalid"]
    certificate = machines.certify(key, name, is_peer=True).public_bytes(Encoding.PEM)
    files = {
        f"{MACHINE}.crt": certificate,
        "kubelet.crt": cluster.certify(kubelet_key, NODE, names=hosts).public_bytes(Encoding.PEM),
        **{each.ca.cert.name: each.ca.cert.read_bytes() for each in (machines, cluster)},
    }
    return Signed(fingerprint(certificate), files)


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


def _machine_authority(pki: Path) -> Authority:
    # With a space, so that no machine has the same name.
    return Authority(pki, _now(), MACHINE_CA, "podwire machines")


def _checked_name(name: str) -> str:
    if not 0 < len(name.encode()) <= MAX_NAME_BYTES:
        raise UsageError(f"invalid machine name {name!r}: expected 1 to {MAX_NAME_BYTES} bytes")
    return name


def _make_request(key_path: Path) -> bytes:
    # The first machine decides all names, so a request has none.
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    key = read_key(key_path) or make_key(key_path)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)


def _key_of(pem: bytes) -> ec.EllipticCurvePublicKey:
    try:
        request = x509.load_pem_x509_csr(pem)
        key = request.public_key() if request.is_signature_valid else None
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        key = None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise UsageError("invalid certificate signing request: expected one signed by a P-256 key")
    return key
