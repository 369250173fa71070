"""The files with which a machine proves who it is: its certificate, and the token for joining.

Machines have their own CA, so that their certificates and those of Kubernetes users are not
interchangeable.
"""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import os
import re
import ssl
import time
from typing import TYPE_CHECKING, Final, Literal

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.values import value_class

if TYPE_CHECKING:
    from pathlib import Path

MACHINE: Final = "machine"
MACHINE_CA: Final = "machine-ca"
TOKEN_FILE: Final = "join-token"
# The digests of the tokens that ``new_token`` replaced, one per line.
REPLACED_TOKENS_FILE: Final = "join-token.replaced"
NONCE_BYTES: Final = 32
# 22 random letters and digits have 128 bits.
MIN_TOKEN_CHARS: Final = 22
MAX_TOKEN_CHARS: Final = 256


def fingerprint_of_der(der: bytes) -> str:
    return hashlib.sha256(der).hexdigest()


def fingerprint(pem: bytes) -> str:
    """The SHA-256 hash of a certificate, in hexadecimal."""
    return fingerprint_of_der(ssl.PEM_cert_to_DER_cert(pem.decode()))


@value_class
class Identity:
    """A machine's certificate and key, loaded for both roles."""

    name: str
    fingerprint: str
    client: ssl.SSLContext
    server: ssl.SSLContext

    @classmethod
    def load(cls, pki: Path) -> Identity:
        """Raises UsageError if a file is missing or invalid."""
        from cryptography import x509

        cert = pki / f"{MACHINE}.crt"
        client, server = new_context(ssl.PROTOCOL_TLS_CLIENT), new_context(ssl.PROTOCOL_TLS_SERVER)
        # An applicant has no certificate yet.
        server.verify_mode = ssl.CERT_OPTIONAL
        server.num_tickets = 0
        try:
            pem = cert.read_bytes()
            subject = x509.load_pem_x509_certificate(pem).subject
            (name,) = subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
            for context in (client, server):
                context.load_cert_chain(cert, pki / f"{MACHINE}.key")
                context.load_verify_locations(pki / f"{MACHINE_CA}.crt")
        except (OSError, ValueError) as error:
            raise UsageError(
                f"{pki}: cannot load this machine's certificate ({error}); join the cluster again"
            ) from None
        return cls(str(name.value), fingerprint(pem), client, server)


def new_context(protocol: int) -> ssl.SSLContext:
    """TLS 1.3.  A peer is identified by its certificate's fingerprint, not by its address."""
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    return context


def check_clock(authority: bytes) -> None:
    """Raise UsageError if this host's clock is outside the validity of a CA's certificate."""
    context, now = new_context(ssl.PROTOCOL_TLS_CLIENT), time.time()
    with contextlib.suppress(ssl.SSLError, ValueError):  # ``Identity.load`` reports a damaged one
        context.load_verify_locations(cadata=authority.decode())
    for found in context.get_ca_certs():
        start, end = str(found["notBefore"]), str(found["notAfter"])
        if not ssl.cert_time_to_seconds(start) <= now <= ssl.cert_time_to_seconds(end):
            raise UsageError(
                f"this host's clock shows {time.strftime('%b %e %T %Y GMT', time.gmtime(now))}, "
                f"but the cluster's certificates are valid from {start} to {end}; synchronize the "
                "clocks of this host and the first machine"
            )


def prove(
    token: str, role: Literal["applicant", "first"], nonces: tuple[bytes, bytes], server: str
) -> bytes:
    """The proof that ``role`` knows the token.

    ``server`` is the fingerprint of the server's certificate, so a proof is useless to a server in
    the middle.
    """
    message = b"\0".join((b"podwire join", role.encode(), *nonces, server.encode()))
    return hmac.digest(token.encode(errors="replace"), message, "sha256")


def check_token(text: str) -> str:
    """Return the token without surrounding white space; raises UsageError if it is invalid."""
    token = text.strip()
    if not re.fullmatch(f"[A-Za-z0-9]{{{MIN_TOKEN_CHARS},{MAX_TOKEN_CHARS}}}", token):
        raise UsageError(
            f"invalid token: expected {MIN_TOKEN_CHARS} to {MAX_TOKEN_CHARS} letters and digits, "
            "such as the output of `podwire machines token` or `openssl rand -hex 16`"
        )
    return token


def read_token(pki: Path) -> str:
    """Raises UsageError if there is none."""
    try:
        return check_token((pki / TOKEN_FILE).read_text(errors="replace"))
    except FileNotFoundError:
        raise UsageError(
            "no token here: only the first machine of a cluster started with --listen has one"
        ) from None


def new_token(pki: Path) -> str:
    """Replace the token permanently.  Machines that have joined keep their certificates."""
    with contextlib.suppress(UsageError):  # there is no valid token to replace
        digests = [*_replaced_digests(pki), _token_digest(read_token(pki)), ""]
        replace_file(pki / REPLACED_TOKENS_FILE, "\n".join(digests).encode())
    return ensure_token(pki, os.urandom(16).hex())


def ensure_token(pki: Path, given: str | None = None) -> str:
    """Store and return ``given``; if it is None or replaced, the stored token or a new one."""
    if given is None or _token_digest(check_token(given)) in _replaced_digests(pki):
        return read_token(pki) if (pki / TOKEN_FILE).exists() else new_token(pki)
    token = check_token(given)
    pki.mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file(pki / TOKEN_FILE, f"{token}\n".encode())
    return token


def _token_digest(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


def _replaced_digests(pki: Path) -> list[str]:
    try:
        return (pki / REPLACED_TOKENS_FILE).read_text(errors="replace").split()
    except FileNotFoundError:
        return []
