"""Authentication by bearer token, service account token or client certificate."""

from __future__ import annotations

import hmac
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.authentication.claims import ISSUER, InvalidTokenError
from podwire.agents.apiserver.config import UserInfo
from podwire.emulator.base.text import base64url
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.status import bad_request, unauthorized
from podwire.emulator.kube.changes.protocol import RUN_SEPARATOR, RUNS_GROUP

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Protocol

    from podwire.agents.apiserver.authentication.tokens import ServiceAccountTokens
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User

    class SignedTokens(Protocol):
        """Checks the tokens of the cluster's own programs, which are not listed."""

        def user(self, token: bytes) -> UserInfo | None:
            """The user; None for an invalid token."""


ANONYMOUS: Final = UserInfo("system:anonymous", ("system:unauthenticated",))
_AUTHENTICATED: Final = "system:authenticated"
_INVALID: Final = "invalid bearer token"
_WS_TOKEN: Final = "base64url.bearer.authorization.k8s.io."
_RUN: Final = re.compile(rb"[0-9a-f]{8}-[0-9]{1,9}")


class Authenticator:
    """Finds the user of a request."""

    def __init__(
        self,
        tokens: Mapping[str, UserInfo],
        components: SignedTokens,
        accounts: ServiceAccountTokens | None = None,
    ) -> None:
        self._components, self._accounts = components, accounts
        self._tokens = {
            token.encode(): replace(user, groups=(*user.groups, _AUTHENTICATED))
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
        """Return the user of a token for the API server, or None."""
        try:
            return self._verify(token, (ISSUER,))[0]
        except InvalidTokenError:
            return None

    def _verify(self, token: bytes, wanted: Sequence[str]) -> tuple[UserInfo, list[str]]:
        """Return a token's user, and which wanted audiences it has; raises InvalidTokenError."""
        audiences = [ISSUER]
        if ISSUER in wanted and (user := self._listed_user(token)):
            return user, audiences
        if ISSUER not in wanted or not (user := self._components.user(token)):
            if self._accounts is None:
                raise InvalidTokenError
            user, audiences = self._accounts.verify(token, wanted)
        return UserInfo(user.name, (*user.groups, _AUTHENTICATED), user.uid, user.extra), audiences

    def _listed_user(self, token: bytes) -> UserInfo | None:
        """Return the user of a listed token, which may name an attached test's run."""
        listed, separator, run = token.partition(RUN_SEPARATOR.encode())
        for known, user in self._tokens.items():
            if not hmac.compare_digest(known, listed):
                continue
            if not separator:
                return user
            groups = (*user.groups, RUNS_GROUP, f"{RUNS_GROUP}:{run.decode(errors='replace')}")
            return replace(user, groups=groups) if _RUN.fullmatch(run) else None
        return None

    def review(self, obj: Object, _: User) -> Object:
        """Return the status of a TokenReview: the token's user, or why the token is invalid."""
        text = dig(obj, "spec", "token")
        if not text:
            raise bad_request("token is required for TokenReview in authentication")
        wanted = [str(each) for each in items(obj, "spec", "audiences")] or [ISSUER]
        try:
            user, audiences = self._verify(str(text).encode(errors="replace"), wanted)
        except InvalidTokenError as error:
            why = f"[{_INVALID}, {error}]" if error.args else _INVALID
            return {"user": {}, "error": why}
        return {"authenticated": True, "user": user_object(user), "audiences": audiences}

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
