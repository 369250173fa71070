"""Reads and validates the certificates of Gateways, for the controller and for the proxy."""

from __future__ import annotations

import base64
import functools
import ssl
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.tls.support import HAS_TLS, NO_TLS
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.userland.workloads.tls_files import tls_context

if TYPE_CHECKING:
    from podwire.emulator.kube.client.store import Lister

TLS_SECRETS: Final = "type=kubernetes.io/tls"
# Each change of any object validates all certificates again, and one takes about a millisecond.
MAX_CACHED_CERTIFICATES: Final = 256


class Certificates:
    """Reads certificates from a cache of the Secrets that match TLS_SECRETS."""

    def __init__(self, secrets: Lister) -> None:
        self._secrets = secrets
        self._is_valid = functools.lru_cache(MAX_CACHED_CERTIFICATES)(_is_valid)

    def pem(self, namespace: str, name: str) -> bytes:
        """Return a Secret's certificate, followed by its key."""
        data = dig(self._secrets.get(namespace, name), "data") or {}
        return b"\n".join(base64.b64decode(data.get(key) or "") for key in ("tls.crt", "tls.key"))

    def problem(self, namespace: str, name: str) -> str:
        """Return why a Secret cannot be used, or ""."""
        if self._secrets.get(namespace, name) is None:
            return "does not exist, or is not of type kubernetes.io/tls"
        if not HAS_TLS:
            return f"cannot be used: {NO_TLS}"
        if not self._is_valid(self.pem(namespace, name)):
            return "has no matching certificate and key in PEM format"
        return ""


def _is_valid(pem: bytes) -> bool:
    try:
        tls_context(pem, pem)
    except ssl.SSLError:
        return False
    return True
