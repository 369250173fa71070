"""Tokens of the cluster's own programs, each of which names its user.

Nodes come and go, so their tokens are not listed anywhere: any holder of the key can make and check
them.
"""

from __future__ import annotations

import base64
import binascii
import functools
import hashlib
import hmac
from typing import Final

from podwire.agents.apiserver.config import UserInfo

_PREFIX: Final = b"component."
# Users whose tokens are remembered, so that a request does not cost a signature: a few a node.
_REMEMBERED: Final = 4096


def component_token(key: str, user: str) -> str:
    """The token of a user."""
    name = base64.urlsafe_b64encode(user.encode())
    return (_PREFIX + name + b"." + _signature(key, name)).decode()


def _signature(key: str, name: bytes) -> bytes:
    return hmac.new(key.encode(), name, hashlib.sha256).hexdigest().encode()


class ComponentTokens:
    """Finds the user of a component's token."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._named = functools.lru_cache(_REMEMBERED)(self._check)

    def user(self, token: bytes) -> UserInfo | None:
        """The user; None for an invalid token."""
        return self._named(token) if token.startswith(_PREFIX) else None

    def _check(self, token: bytes) -> UserInfo | None:
        from podwire.agents.apiserver.rbac.core.impersonation import account_of, groups_of_account
        from podwire.agents.apiserver.rbac.core.nodes import GROUP, PREFIX

        name, _, signature = token.removeprefix(_PREFIX).partition(b".")
        if not self._key or not hmac.compare_digest(signature, _signature(self._key, name)):
            return None
        try:
            user = base64.urlsafe_b64decode(name).decode()
        except binascii.Error, UnicodeDecodeError:
            return None
        account = account_of(user)
        if account is not None:
            return UserInfo(user, groups_of_account(account[0]))
        return UserInfo(user, (GROUP,) if user.startswith(PREFIX) else ())
