"""Authentication by bearer token, service account token or client certificate.

Without RBAC every authenticated user may do everything, and anonymous requests reach health and
version endpoints only; with it, ``rbac/`` judges what a user asks for.
"""

from __future__ import annotations

import base64
import binascii
import hmac
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import UserInfo
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.status import bad_request, unauthorized

if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Protocol

    from aiohttp import web

    from podwire.emulator.kube.apimachinery.objects import Obj
    from podwire.emulator.kube.apimachinery.resources import User

    class SignedTokens(Protocol):
        """Checks tokens that are not listed."""

        def user(self, token: bytes) -> UserInfo | None:
            """The user; None for an invalid token."""


# What system:public-info-viewer may see.
OPEN_PATHS: Final = ("/healthz", "/livez", "/readyz", "/version", "/version/")
ANONYMOUS: Final = UserInfo("system:anonymous", ("system:unauthenticated",))
_AUTHENTICATED: Final = "system:authenticated"
_WS_TOKEN: Final = "base64url.bearer.authorization.k8s.io."


class Authenticator:
    """Finds the user of a request."""

    def __init__(
        self,
        tokens: Mapping[str, UserInfo],
        accounts: SignedTokens | None = None,
        *,
        is_judged: bool = False,
    ) -> None:
        """``is_judged``: what anonymous requests may do is decided elsewhere."""
        self._is_judged = is_judged
        self._accounts = accounts
        self._tokens = {
            token.encode(): UserInfo(user.name, (*user.groups, _AUTHENTICATED))
            for token, user in tokens.items()
        }

    def user(self, request: web.BaseRequest) -> UserInfo:
        """The user; StatusError 401 for invalid credentials.

        A request without credentials is from ``system:anonymous``: StatusError 403 unless its path
        is open to everybody.
        """
        token = self._token(request)
        if token is not None:
            user = self._user_of(token)
            if user is None:
                raise unauthorized()
            return user
        user_of_certificate = _certificate_user(request)
        if user_of_certificate is not None:
            return user_of_certificate
        if self._is_judged or request.path in OPEN_PATHS:
            return ANONYMOUS
        from podwire.agents.apiserver.rbac.core.attributes import attributes_of, refusal

        raise refusal(ANONYMOUS, attributes_of(request.method, request.path, request.query))

    def _user_of(self, token: bytes) -> UserInfo | None:
        for known, user in self._tokens.items():
            if hmac.compare_digest(known, token):
                return user
        account = None if self._accounts is None else self._accounts.user(token)
        if account is None:
            return None
        return replace(account, groups=(*account.groups, _AUTHENTICATED))

    def review(self, obj: Obj, _: User) -> Obj:
        """The status of a TokenReview: whose token it has."""
        text = dig(obj, "spec", "token")
        if not text:
            raise bad_request("token is required for TokenReview in authentication")
        user = self._user_of(str(text).encode())
        if user is None:
            return {"user": {}, "error": "[invalid bearer token, unknown token]"}
        status: Obj = {"authenticated": True, "user": user_object(user)}
        if asked := items(obj, "spec", "audiences"):
            status["audiences"] = asked
        return status

    @staticmethod
    def _token(request: web.BaseRequest) -> bytes | None:
        kind, _, value = request.headers.get("Authorization", "").partition(" ")
        if kind.lower() == "bearer" and value.strip():
            return value.strip().encode()
        for protocol in request.headers.get("Sec-WebSocket-Protocol", "").split(","):
            name = protocol.strip()
            if name.startswith(_WS_TOKEN):
                text = name.removeprefix(_WS_TOKEN)
                try:
                    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
                except binascii.Error:
                    return b""
        return None


def user_object(user: UserInfo) -> Obj:
    """A user as reviews show him."""
    info: Obj = {"username": user.name}
    if user.uid:
        info["uid"] = user.uid
    info["groups"] = list(user.groups)
    if user.extra:
        info["extra"] = {key: list(values) for key, values in user.extra}
    return info


def _certificate_user(request: web.BaseRequest) -> UserInfo | None:
    if request.transport is None:
        return None
    certificate = request.transport.get_extra_info("peercert")
    if not certificate:
        return None
    name = ""
    groups: list[str] = []
    for part in certificate.get("subject", ()):
        for key, value in part:
            if key == "commonName":
                name = value
            elif key == "organizationName":
                groups.append(value)
    return UserInfo(name, (*groups, _AUTHENTICATED)) if name else None
