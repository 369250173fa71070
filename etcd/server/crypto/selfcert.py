"""The self-signed certificate of etcd --auto-tls.

Clients that verify it are given the certificate itself.  It is kept as long as possible, and
renewed at a start before it expires; etcd's own lasts a year and has to be removed by hand then.
"""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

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
    from collections.abc import Iterable
    from pathlib import Path

# Shorter than for the cluster's CA (podwire/cluster/state/authority.py), because a client that
# trusts the old certificate does not trust the new one.  A server seldom runs for longer than this.
RENEW_BEFORE: Final = datetime.timedelta(days=90)


def self_signed(directory: Path, hosts: Iterable[str], now_s: float) -> tuple[Path, Path]:
    """Return the PEM files (certificate, key) in a directory.

    Missing ones are created; the certificate is created again if it lacks one of ``hosts`` or
    expires soon.  ``now_s`` is Unix time.  Raises OSError when the directory cannot be written.
    """
    cert_file, key_file = directory / "cert.pem", directory / "key.pem"
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    names, now = list(hosts), datetime.datetime.fromtimestamp(now_s, datetime.UTC)
    key = read_key(key_file) or make_key(key_file)
    found = read_certificate(cert_file)
    if (
        found is not None
        and found.public_key() == key.public_key()
        and is_valid_for(found, now, RENEW_BEFORE)
        and has_names(found, names)
    ):
        return cert_file, key_file
    owner = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    usage = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
    alternatives = x509.SubjectAlternativeName([general_name(name) for name in names])
    certificate = (
        new_certificate(owner, owner, key.public_key(), now)
        .add_extension(alternatives, critical=False)
        .add_extension(x509.ExtendedKeyUsage(usage), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    write_certificate(cert_file, certificate)
    return cert_file, key_file
