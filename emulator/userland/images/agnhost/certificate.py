"""The certificate of agnhost's servers over TLS."""

from __future__ import annotations

import posixpath
import ssl
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.tls.support import HAS_TLS, NO_TLS
from podwire.emulator.userland.images.agnhost.http_client import os_reason
from podwire.emulator.userland.workloads.tls_files import self_signed, tls_context

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

# The files that the image has; upstream's certificate is for the same names.
CERT_FILE: Final = "/localhost.crt"
KEY_FILE: Final = "/localhost.key"
NAMES: Final = ("example.com", "127.0.0.1")


class CertificateError(Exception):
    """A file is missing or wrong; the message is Go's."""


def server_context(ctx: ContainerContext, cert_file: str, key_file: str) -> ssl.SSLContext:
    """The TLS context for a certificate and key in the container; raises CertificateError."""
    names = [posixpath.join("/", each) for each in (cert_file, key_file)]
    if names[0] == CERT_FILE and not ctx.files.exists(CERT_FILE):
        # Generated on first use: few containers need it, and a key must not be shared.
        certificate, key = self_signed("O=Acme Co", NAMES, ctx.clock.time())
        try:
            ctx.files.write(CERT_FILE, certificate)
            ctx.files.write(KEY_FILE, key)
        except OSError:  # the user is not root, or the root file system is read-only
            return tls_context(certificate, key)
    parts = []
    for name in names:
        try:
            parts.append(ctx.files.read(name))
        except OSError as error:
            raise CertificateError(f"open {name}: {os_reason(error)}") from None
    try:
        return tls_context(*parts)
    except ssl.SSLError, OSError:
        if not HAS_TLS:
            raise CertificateError(NO_TLS) from None
        raise CertificateError(
            f"tls: failed to find any PEM data in certificate input: {', '.join(names)}"
        ) from None
