"""The headers by which an extension server learns who has asked.

It trusts them from any client that shows the front proxy's certificate; the ConfigMap
``extension-apiserver-authentication`` configures that.
Source: k8s.io/client-go transport/round_trippers.go, k8s.io/apiserver pkg/authentication.
"""

from __future__ import annotations

import json
import string
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from podwire.agents.apiserver.config import UserInfo

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

USER: Final = "X-Remote-User"
GROUP: Final = "X-Remote-Group"
EXTRA: Final = "X-Remote-Extra-"
CONFIG_MAP: Final = "extension-apiserver-authentication"
CLIENT_NAME: Final = "front-proxy-client"
# The prefixes of the headers that name a user.
_OF_USERS: Final = ("x-remote-", "impersonate-")
_PROTOCOLS: Final = "sec-websocket-protocol"
_TOKEN: Final = "base64url.bearer.authorization.k8s.io."
# What names of headers may have (RFC 9110 section 5.6.2); the percent sign escapes the others.
_LEGAL: Final = frozenset((string.ascii_letters + string.digits + "!#$&'*+-.^_`|~").encode())


def user_headers(user: UserInfo) -> list[tuple[str, str]]:
    """The headers that identify a user."""
    found = [(USER, user.name), *((GROUP, group) for group in user.groups)]
    for key, values in user.extra:
        found += [(EXTRA + _escaped(key), value) for value in values]
    return found


def user_of(headers: Iterable[tuple[str, str]]) -> UserInfo | None:
    """Return the user that a front proxy's headers identify, or None."""
    name = ""
    groups: list[str] = []
    extra: dict[str, tuple[str, ...]] = {}
    for header, value in headers:
        header = header.lower()
        if header == USER.lower():
            name = value
        elif header == GROUP.lower():
            groups.append(value)
        elif header.startswith(EXTRA.lower()):
            key = unquote(header[len(EXTRA) :])
            extra[key] = (*extra.get(key, ()), value)
    return UserInfo(name, tuple(groups), extra=tuple(extra.items())) if name else None


def _escaped(key: str) -> str:
    return "".join(chr(b) if b in _LEGAL else f"%{b:02X}" for b in key.encode())


def passed_on(headers: Iterable[tuple[str, str]], user: UserInfo) -> list[tuple[str, str]]:
    """A request's headers as the extension server gets them.

    Credentials stay here, and what a client says about itself is replaced.
    """
    kept = []
    for name, value in headers:
        key = name.lower()
        if key == "authorization" or key.startswith(_OF_USERS):
            continue
        if key == _PROTOCOLS:
            spoken = [each.strip() for each in value.split(",")]
            value = ", ".join(each for each in spoken if not each.startswith(_TOKEN))
        if value or key != _PROTOCOLS:
            kept.append((name, value))
    return kept + user_headers(user)


def trust(client_ca: str, front_proxy_ca: str) -> Object:
    """The ConfigMap that extension servers read; both are PEM."""
    return {
        "metadata": {"name": CONFIG_MAP},
        "data": {
            "client-ca-file": client_ca,
            "requestheader-allowed-names": json.dumps([CLIENT_NAME]),
            "requestheader-client-ca-file": front_proxy_ca,
            "requestheader-extra-headers-prefix": json.dumps([EXTRA]),
            "requestheader-group-headers": json.dumps([GROUP]),
            "requestheader-username-headers": json.dumps([USER]),
        },
    }
