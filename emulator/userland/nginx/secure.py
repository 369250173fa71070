"""TLS for emulated nginx: each server's certificate, and its selection for a client."""

from __future__ import annotations

import contextlib
import ssl
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.tls_files import tls_context

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.nginx.core.config import Config, Server
    from podwire.emulator.userland.nginx.core.syntax import Directive, Files

    Choose = Callable[[str], ssl.SSLContext | None]

_NO_FILE: Final = (
    "BIO_new_file() failed (SSL: error:80000002:system library::No such file or directory:calling "
    "fopen({}, r) error:10000080:BIO routines::no such file)"
)
_NO_PEM: Final = "PEM_read_bio_{}() failed (SSL: error:0480006C:PEM routines::no start line{})"
# Python does not expose a client's SNI after the handshake.
_server_names: Final[weakref.WeakKeyDictionary[ssl.SSLObject, str]] = weakref.WeakKeyDictionary()


def load_certificates(config: Config, files: Files) -> dict[Server, ssl.SSLContext]:
    """The TLS contexts of the servers that have one; raises ConfigError with nginx's words."""
    return {
        server: _context(config, server, files)
        for server in config.servers
        if server.secure and server.all("ssl_certificate")
    }


def _context(config: Config, server: Server, files: Files) -> ssl.SSLContext:
    certificate, keys = server.all("ssl_certificate")[0], server.all("ssl_certificate_key")
    path = config.path(certificate.args[0])
    if not keys:
        text = f'no "ssl_certificate_key" is defined for certificate "{path}"'
        raise certificate.error(text)
    key_path = config.path(keys[0].args[0])
    data = _read(files, path, certificate, "certificate")
    key = _read(files, key_path, keys[0], "certificate key")
    try:
        return tls_context(data, key)
    except ssl.SSLError as error:
        if "KEY_VALUES_MISMATCH" in str(error):
            text = (
                f'SSL_CTX_use_PrivateKey("{key_path}") failed (SSL: error:05800074:x509 '
                "certificate routines::key values mismatch)"
            )
            raise keys[0].error(text) from None
        if b"-----BEGIN CERTIFICATE" in data:
            what = _NO_PEM.format("PrivateKey", "")
            raise keys[0].error(f'cannot load certificate key "{key_path}": {what}') from None
        what = _NO_PEM.format("X509_AUX", ":Expecting: TRUSTED CERTIFICATE")
        raise certificate.error(f'cannot load certificate "{path}": {what}') from None


def _read(files: Files, path: str, directive: Directive, what: str) -> bytes:
    try:
        return files.read(path)
    except OSError:
        text = f'cannot load {what} "{path}": {_NO_FILE.format(path)}'
        raise directive.error(text) from None


def server_name_of(connection: ssl.SSLObject) -> str:
    """Return the name that the client sent in its handshake (SNI), or ""."""
    return _server_names.get(connection, "")


def allow_protocols(context: ssl.SSLContext, server: Server) -> None:
    """Apply the ``ssl_protocols`` of an address's default server, as nginx does before SNI.

    The image's OpenSSL accepts no version before TLS 1.2, so with only those no handshake succeeds.
    """
    names = {name.lower() for each in server.all("ssl_protocols") for name in each.args}
    old, new = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
    context.minimum_version = old if not names or "tlsv1.2" in names else new
    context.maximum_version = new if not names or "tlsv1.3" in names else old


def choosing_context(choose: Choose) -> ssl.SSLContext:
    """A context that takes the certificate of another one, by the name a client asks for.

    ``choose`` gets that name, or "".  Without a certificate the handshake fails.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    def by_name(connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> int | None:
        _server_names[connection] = name or ""
        found = choose((name or "").lower())
        if found is None:
            return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME if name else None
        connection.context = found
        return None

    with contextlib.suppress(ValueError):  # a Python whose OpenSSL has no such names
        context.sni_callback = by_name
    return context
