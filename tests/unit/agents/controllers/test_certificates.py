"""CertificateSigningRequests: rejection, automatic approval and signing."""

from __future__ import annotations

import base64
import datetime
from typing import TYPE_CHECKING, Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from podwire.agents.controllers.certificatesigningrequest import core
from podwire.agents.controllers.certificatesigningrequest.core import (
    CLIENT,
    KUBELET_CLIENT,
    KUBELET_SERVING,
    Requested,
)
from podwire.agents.controllers.certificatesigningrequest.signing import SigningRequest
from podwire.cluster.state.authority import Authority
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.meta import format_time

if TYPE_CHECKING:
    from pathlib import Path

NOW = 1_800_000_000.0
NODE = Requested("system:node:n1", ("system:nodes",))
HANDSHAKE = ["digital signature", "key encipherment"]


def request(signer: str = CLIENT, *usages: str, **spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": "me", "creationTimestamp": format_time(NOW)},
        "spec": {"signerName": signer, "usages": list(usages or ("client auth",)), **spec},
        "status": {},
    }


def decided(found: dict[str, Any], kind: str, at: float = NOW) -> dict[str, Any]:
    return {**found, "status": core.with_condition(found, kind, "Test", "", at)}


@pytest.mark.parametrize(
    ("found", "requested", "why"),
    [
        (request(), Requested("jane"), ""),
        (request(CLIENT, "client auth", *HANDSHAKE), Requested("jane", ("dev",)), ""),
        (request(CLIENT, "digital signature"), Requested("jane"),
         "missing required usage for client certificate: client auth"),
        (request(CLIENT, "client auth", "server auth"), Requested("jane"),
         "invalid usage for client certificate: server auth"),
        (request(), Requested("jane", ("system:masters",)), "system:masters group is not allowed"),
        (request(KUBELET_CLIENT, "client auth", *HANDSHAKE), NODE, ""),
        (request(KUBELET_CLIENT, "client auth", "digital signature"), NODE, ""),
        (request(KUBELET_CLIENT, "client auth"), NODE,
         "usages did not match [client auth digital signature key encipherment]"),
        (request(KUBELET_CLIENT, "client auth", *HANDSHAKE), NODE._replace(dns_names=1),
         "DNS subjectAltNames are not allowed"),
        (request(KUBELET_CLIENT, "client auth", *HANDSHAKE), Requested("jane"),
         "subject organization is not system:nodes"),
        (request(KUBELET_SERVING, "server auth", *HANDSHAKE), NODE._replace(ip_addresses=1), ""),
        (request(KUBELET_SERVING, "server auth", *HANDSHAKE), NODE,
         "DNS or IP subjectAltName is required"),
    ],
)  # fmt: skip
def test_signers_reject_the_same_requests_as_upstream(
    found: dict[str, Any], requested: Requested, why: str
) -> None:
    said = core.complaint(found, requested)
    assert said.endswith(why) if why else not said


def test_only_approved_requests_of_own_signers_are_signed() -> None:
    assert not core.is_to_sign(request())
    assert core.is_to_sign(decided(request(), "Approved"))
    assert not core.is_to_sign(decided(request("example.com/mine"), "Approved"))
    assert not core.is_to_sign(decided(decided(request(), "Approved"), "Denied"))
    done = decided(request(), "Approved")
    done["status"]["certificate"] = "…"
    assert not core.is_to_sign(done)


def test_a_kubelet_request_for_its_own_identity_is_approved() -> None:
    own = request(KUBELET_CLIENT, "client auth", *HANDSHAKE, username="system:node:n1")
    assert core.is_self_request(own, NODE)
    assert not core.is_self_request(own, NODE._replace(common_name="system:node:n2"))
    assert not core.is_self_request(decided(own, "Denied"), NODE)


def test_old_requests_are_deleted() -> None:
    assert core.deleted_at(request()) == NOW + core.PENDING_S
    assert core.deleted_at(decided(request(), "Denied", NOW + 5)) == NOW + 5 + core.DECIDED_S
    assert core.deleted_at(decided(request(), "Approved", NOW + 5)) == NOW + core.PENDING_S


def test_a_certificate_has_what_was_asked_for(tmp_path: Path) -> None:
    authority = Authority(tmp_path, datetime.datetime.fromtimestamp(NOW, datetime.UTC))
    key = rsa.generate_private_key(65537, 2048)
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "jane")])
    asked = x509.CertificateSigningRequestBuilder().subject_name(name).sign(key, hashes.SHA256())
    pem = base64.b64encode(asked.public_bytes(serialization.Encoding.PEM)).decode()
    found = SigningRequest(request(request=pem, expirationSeconds=86400))
    assert found.requested == Requested("jane")
    made = x509.load_pem_x509_certificate(
        base64.b64decode(found.sign(authority.ca.cert, authority.ca.key, NOW))
    )
    made.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.ca.cert.read_bytes()))
    assert made.subject == name
    assert made.public_key() == key.public_key()
    assert made.not_valid_after_utc.timestamp() == NOW + 86400
    purposes = made.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(purposes) == [ExtendedKeyUsageOID.CLIENT_AUTH]
    with pytest.raises(x509.ExtensionNotFound):  # nothing is forbidden
        made.extensions.get_extension_for_class(x509.KeyUsage)
    with pytest.raises(PodwireError, match="unable to parse"):
        SigningRequest(request(request=base64.b64encode(b"nothing").decode()))
    with pytest.raises(PodwireError, match="cannot sign certificates without"):
        found.sign(tmp_path / "none", authority.ca.key, NOW)
