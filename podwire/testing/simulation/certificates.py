"""Accepts the TLS certificates that are valid by either the real or the virtual clock.

OpenSSL reads only the real clock, by which a certificate issued during the test may have expired.
"""

from __future__ import annotations

import ssl
import time
from typing import Any, Final

from podwire.testing.patches.installer import PatchSet
from podwire.testing.simulation.membership import THREAD, member_of

# OpenSSL's X509_V_FLAG_NO_CHECK_TIME, X509_V_ERR_CERT_NOT_YET_VALID and …_HAS_EXPIRED.
_NO_CHECK_TIME: Final = 0x200000
_NOT_YET_VALID: Final = (9, "certificate is not yet valid")
_EXPIRED: Final = (10, "certificate has expired")


def _wrap_bio(real: Any, /, context: Any, *args: Any, **options: Any) -> Any:
    simulation, flags = THREAD.simulation, int(context.verify_flags)
    if simulation is None or flags & _NO_CHECK_TIME:
        return real(context, *args, **options)
    context.verify_flags = flags | _NO_CHECK_TIME  # the connection copies them
    try:
        connection = real(context, *args, **options)
    finally:
        context.verify_flags = flags
    connection._podwire_clock = simulation.world.clock
    return connection


def _do_handshake(real: Any, connection: Any) -> None:
    real(connection)
    clock = getattr(connection, "_podwire_clock", None)
    # Empty if the certificate is not verified.
    if clock is not None and connection.getpeercert():
        _check_dates(connection, clock.time())


def _check_dates(connection: Any, virtual: float) -> None:
    with member_of(None):
        real = time.time()
    chain = connection._sslobj.get_verified_chain() or ()
    for info in [each.get_info() for each in chain] or [connection.getpeercert()]:
        first, last = (ssl.cert_time_to_seconds(info[key]) for key in ("notBefore", "notAfter"))
        if not (first <= real <= last or first <= virtual <= last):
            code, message = _EXPIRED if virtual > last else _NOT_YET_VALID
            error = ssl.SSLCertVerificationError(
                ssl.SSL_ERROR_SSL,
                f"[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: {message}",
            )
            error.verify_code, error.verify_message = code, message
            error.library, error.reason = "SSL", "CERTIFICATE_VERIFY_FAILED"
            raise error


PATCHES: Final = PatchSet(
    {"ssl.SSLContext: wrap_bio": _wrap_bio, "ssl.SSLObject: do_handshake": _do_handshake}
)
