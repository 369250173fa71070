"""Basic authorization (RFC 7617) for curl and wget."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING
from urllib.parse import unquote_to_bytes

from podwire.emulator.base.http_head import to_bytes
from podwire.emulator.base.http_urls import split_url

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.http import Url


def _basic(login: bytes) -> str:
    return f"Basic {base64.b64encode(login).decode()}"


def basic_authorization(userinfo: str) -> str:
    """Return the Authorization header's value for the percent-encoded userinfo of a URL."""
    return _basic(unquote_to_bytes(to_bytes(userinfo)))


def with_hidden_password(url: str) -> str:
    """Return a URL as GNU wget logs it."""
    _, authority, _ = split_url(url)
    userinfo, _, host = authority.rpartition("@")
    user, colon, _ = userinfo.partition(":")
    return url.replace(authority, f"{user}:*password*@{host}", 1) if colon else url


class CurlCredentials:
    """The credentials of one curl transfer, which only the origin of its first URL receives."""

    def __init__(self, user_option: str) -> None:
        self._from_option = _basic(to_bytes(user_option)) if user_option else ""
        self._from_url = ""
        self._first: Url | None = None
        self.is_first_origin = True

    def visit(self, url: Url) -> None:
        """Record the URL of the next request."""
        self._first = self._first or url
        self.is_first_origin = url.origin == self._first.origin
        if url.userinfo is not None:
            user, _, password = url.userinfo.partition(":")
            self._from_url = basic_authorization(f"{user}:{password}")

    @property
    def authorization(self) -> str:
        """The Authorization header's value for the next request, or ""."""
        return (self._from_option or self._from_url) if self.is_first_origin else ""
