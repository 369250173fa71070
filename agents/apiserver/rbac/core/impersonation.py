"""Impersonation: ``kubectl --as``, ``--as-group`` and ``--as-uid``.

Source: k8s.io/apiserver pkg/endpoints/filters/impersonation.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote

from podwire.agents.apiserver.config import UserInfo
from podwire.agents.apiserver.rbac.core.attributes import Attributes
from podwire.agents.apiserver.rbac.core.defaults import AUTHENTICATED, UNAUTHENTICATED
from podwire.agents.apiserver.rbac.core.policy import ACCOUNT_PREFIX
from podwire.emulator.kube.apimachinery.status import StatusError

if TYPE_CHECKING:
    from collections.abc import Iterable

USER: Final = "impersonate-user"
_GROUP: Final = "impersonate-group"
_UID: Final = "impersonate-uid"
_EXTRA: Final = "impersonate-extra-"
_ANONYMOUS: Final = "system:anonymous"
_AUTHENTICATION: Final = "authentication.k8s.io"


class Impersonation(NamedTuple):
    """The user to become, and everything that the real one must be allowed for it."""

    user: UserInfo
    needs: tuple[Attributes, ...]


def impersonation(headers: Iterable[tuple[str, str]]) -> Impersonation | None:
    """What the headers of a request ask for, None for nothing; StatusError 500 without a user."""
    name = uid = ""
    groups: list[str] = []
    extra: dict[str, tuple[str, ...]] = {}
    for header, value in headers:
        key = header.lower()
        if key == USER:
            name = value
        elif key == _UID:
            uid = value
        elif key == _GROUP:
            groups.append(value)
        elif key.startswith(_EXTRA):
            what = unquote(key.removeprefix(_EXTRA))
            extra[what] = (*extra.get(what, ()), value)
    if not name:
        if groups or uid or extra:
            text = "Internal Server Error: requested groups, a uid or extra without a user"
            raise StatusError(500, "InternalError", text)
        return None
    needs = [_of_user(name)]
    needs += [Attributes("impersonate", "", "groups", name=group) for group in groups]
    needs += [
        Attributes("impersonate", _AUTHENTICATION, "userextras", key, value)
        for key, values in extra.items()
        for value in values
    ]
    if uid:
        needs.append(Attributes("impersonate", _AUTHENTICATION, "uids", name=uid))
    user = UserInfo(name, _groups(name, groups), uid, tuple(extra.items()))
    return Impersonation(user, tuple(needs))


def account_of(user: str) -> tuple[str, str] | None:
    """Namespace and name of the service account that a user is, None for other users."""
    if not user.startswith(ACCOUNT_PREFIX):
        return None
    namespace, colon, name = user.removeprefix(ACCOUNT_PREFIX).partition(":")
    return (namespace, name) if colon and namespace and name and ":" not in name else None


def groups_of_account(namespace: str) -> tuple[str, str]:
    """The groups of a namespace's service accounts."""
    return "system:serviceaccounts", f"system:serviceaccounts:{namespace}"


def _of_user(name: str) -> Attributes:
    account = account_of(name)
    if account is None:
        return Attributes("impersonate", "", "users", name=name)
    return Attributes("impersonate", "", "serviceaccounts", name=account[1], namespace=account[0])


def _groups(name: str, requested: list[str]) -> tuple[str, ...]:
    """The groups asked for, or those that a user has by his name."""
    account = account_of(name)
    groups = tuple(requested) or (groups_of_account(account[0]) if account else ())
    if name == _ANONYMOUS:
        return groups if UNAUTHENTICATED in groups else (*groups, UNAUTHENTICATED)
    if AUTHENTICATED in groups or UNAUTHENTICATED in groups:
        return groups
    return (*groups, AUTHENTICATED)
