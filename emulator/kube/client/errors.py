"""Errors of the client: a failure Status, or no response from the API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import PeerError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.base.tls.failures import TlsFailure


class ApiError(PeerError):
    """The API server responded with a failure Status.

    ``status`` is the HTTP code, ``reason`` the machine-readable reason (``NotFound``,
    ``AlreadyExists``, ``Conflict``, ``Expired``, ``Invalid``…), ``details`` the Status' details
    (may be empty), ``retry_after_s`` the Retry-After header, None if there was none.
    """

    def __init__(
        self,
        status: int,
        reason: str,
        message: str,
        details: Mapping[str, Any] | None = None,
        retry_after_s: float | None = None,
    ) -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason
        self.message = message
        self.details: Mapping[str, Any] = details or {}
        self.retry_after_s = retry_after_s

    @property
    def is_not_found(self) -> bool:
        """The object, its namespace or its kind does not exist."""
        return self.status == 404

    @property
    def lacks_role(self) -> bool:
        """No role allows the request; only the message differs from a rejection by admission.

        It is False if the Node authorizer denies an object of a pod that was just deleted.
        """
        is_denied = self.status == 403 and 'forbidden: User "' in self.message
        return is_denied and "no relationship found" not in self.message

    @property
    def is_already_exists(self) -> bool:
        """An object with the same name exists."""
        return self.status == 409 and self.reason == "AlreadyExists"

    @property
    def is_conflict(self) -> bool:
        """The object has changed since it was read, or was replaced: read it again and retry."""
        if self.status == 422:  # a patch names the uid of the object that it means
            return any(
                each.get("field") == "metadata.uid" for each in self.details.get("causes") or ()
            )
        return self.status == 409 and self.reason != "AlreadyExists"

    @property
    def is_namespace_terminating(self) -> bool:
        """The namespace of a created object is being deleted: retrying does not help."""
        causes = self.details.get("causes") or ()
        return any(cause.get("reason") == "NamespaceTerminating" for cause in causes)

    @property
    def is_version_too_large(self) -> bool:
        """The requested resourceVersion is newer than the server's data, which was restored."""
        causes = self.details.get("causes") or ()
        return any(cause.get("reason") == "ResourceVersionTooLarge" for cause in causes)

    @property
    def is_expired(self) -> bool:
        """The resourceVersion or continue token is too old (compacted): list again."""
        return self.status == 410 or self.reason in ("Expired", "Gone")


class ApiUnreachableError(PeerError):
    """No answer: the connection could not be made, broke, or timed out.

    ``sent`` is False if the request certainly did not reach the server; ``logged`` is True if the
    client has already logged that the server does not answer.  ``errno`` is that of the socket, if
    it had one.  ``tls_failure`` is set if the server accepted the connection, but TLS failed.
    """

    def __init__(
        self,
        message: str,
        *,
        sent: bool,
        logged: bool = False,
        errno: int | None = None,
        tls_failure: TlsFailure | None = None,
    ) -> None:
        super().__init__(message)
        self.errno = errno
        self.tls_failure = tls_failure
        self.sent = sent
        self.logged = logged
