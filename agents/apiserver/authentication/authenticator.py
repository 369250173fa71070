"""Authentication by bearer token, service account token or client certificate."""

from __future__ import annotations

import hmac
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.config import UserInfo
from podwire.emulator.base.text import base64url
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.status import bad_request, unauthorized
from podwire.emulator.kube.changes.protocol import RUN_SEPARATOR, RUNS_GROUP

if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Protocol

    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User

    class SignedTokens(Protocol):
        """Checks tokens that are not listed."""

        def user(self, token: bytes) -> UserInfo | None:
            """The user; None for an invalid token."""


ANONYMOUS: Final = UserInfo("system:anonymous", ("system:unauthenticated",))
_AUTHENTICATED: Final = "system:authenticated"
_WS_TOKEN: Final = "base64url.bearer.authorization.k8s.io."
_RUN: Final = re.compile(rb"[0-9a-f]{8}-[0-9]{1,9}")


class Authenticator:
    """Finds the user of a request."""

    def __init__(
        self,
        tokens: Mapping[str, UserInfo],
        accounts: SignedTokens | None = None,
    ) -> None:
        self._accounts = accounts
        self._tokens = {
            token.encode(): UserInfo(user.name, (*user.groups, _AUTHENTICATED))
            for token, user in tokens.items()
        }

    def user(self, request: Request) -> UserInfo:
        """Return the user, ANONYMOUS without credentials; StatusError 401 for invalid ones."""
        token = self._token(request)
        if token is not None:
            user = self.user_of(token)
            if user is None:
                raise unauthorized()
            return user
        return _certificate_user(request) or ANONYMOUS

    def user_of(self, token: bytes) -> UserInfo | None:
        """Return the user of a token, or None.  A listed token may name an attached test's run."""
        listed, separator, run = token.partition(RUN_SEPARATOR.encode())
        for known, user in self._tokens.items():
            if not hmac.compare_digest(known, listed):
                continue
            if not separator:
                return user
            groups = (*user.groups, RUNS_GROUP, f"{RUNS_GROUP}:{run.decode(errors='replace')}")
            return replace(user, groups=groups) if _RUN.fullmatch(run) else None
        account = None if self._accounts is None else self._accounts.user(token)
        if account is None:
            return None
        return UserInfo(account.name, (*account.groups, _AUTHENTICATED), account.uid, account.extra)

    def review(self, obj: Object, _: User) -> Object:
        """The status of a TokenReview: whose token it has."""
        text = dig(obj, "spec", "token")
        if not text:
            raise bad_request("token is required for TokenReview in authentication")
        user = self.user_of(str(text).encode())
        if user is None:
            return {"user": {}, "error": "[invalid bearer token, unknown token]"}
        status: Object = {"authenticated": True, "user": user_object(user)}
        if requested := items(obj, "spec", "audiences"):
            status["audiences"] = requested
        return status

    @staticmethod
    def _token(request: Request) -> bytes | None:
        kind, _, value = request.headers.get("Authorization", "").partition(" ")
        if kind.lower() == "bearer" and value.strip():
            return value.strip().encode()
        for protocol in request.headers.get("Sec-WebSocket-Protocol", "").split(","):
            name = protocol.strip()
            if name.startswith(_WS_TOKEN):
                text = name.removeprefix(_WS_TOKEN)
                try:
                    return base64url.decode(text)
                except ValueError:
                    return b""
        return None


def user_object(user: UserInfo) -> Object:
    """Return a user in the form that reviews use."""
    info: Object = {"username": user.name}
    if user.uid:
        info["uid"] = user.uid
    info["groups"] = list(user.groups)
    if user.extra:
        info["extra"] = {key: list(values) for key, values in user.extra}
    return info


def _certificate_user(request: Request) -> UserInfo | None:
    certificate = request.peer_certificate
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
