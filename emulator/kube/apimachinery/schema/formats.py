"""The formats of strings that schemas of custom resources may name; unknown ones are ignored.

Source: k8s.io/kube-openapi pkg/validation/strfmt.
"""

from __future__ import annotations

import base64
import binascii
import datetime
import re
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.emulator.net.addr import address_or_none, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Callable

_DATE_TIME: Final = re.compile(
    r"\d{4}-\d\d-\d\d[Tt]([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d+)?([Zz]|[+-]\d\d:?\d\d)?", re.ASCII
)
_DURATION: Final = re.compile(r"-?(\d+(\.\d*)?|\.\d+)\s*[a-zµ]+((\d+(\.\d*)?|\.\d+)\s*[a-zµ]+)*|0")
_EMAIL: Final = re.compile(r"[^@\s]+@[^@\s]+")
_HEX: Final = "[0-9a-fA-F]"
_MAC: Final = re.compile(rf"{_HEX}{{2}}([:-]{_HEX}{{2}}){{5,7}}|{_HEX}{{4}}(\.{_HEX}{{4}}){{2,3}}")
_LABEL: Final = r"[a-zA-Z0-9_]([-a-zA-Z0-9_]{0,61}[a-zA-Z0-9_])?"
_HOST: Final = re.compile(rf"{_LABEL}(\.{_LABEL})*\.?")
_UUID: Final = re.compile(rf"{_HEX}{{8}}-?({_HEX}{{4}}-?){{3}}{_HEX}{{12}}")


def _raises_nothing(read: Callable[[str], object]) -> Callable[[str], bool]:
    def check(text: str) -> bool:
        try:
            read(text)
        except ValueError, binascii.Error:
            return False
        return True

    return check


def _is_moment(text: str) -> bool:
    return bool(_DATE_TIME.fullmatch(text)) and _is_date(text[:10])


def _is_uri(text: str) -> bool:
    """An absolute URI, or a path from the root (Go's url.ParseRequestURI)."""
    try:
        return text.startswith("/") or bool(urlsplit(text).scheme)
    except ValueError:
        return False


def _is_network(text: str) -> bool:
    return "/" in text and prefix_or_none(text, strict=False) is not None


_is_date: Final = _raises_nothing(datetime.date.fromisoformat)

FORMATS: Final[dict[str, Callable[[str], bool]]] = {
    "byte": _raises_nothing(lambda text: base64.b64decode(text, validate=True)),
    "cidr": _is_network,
    "date": lambda text: _is_moment(f"{text}T00:00:00Z"),
    "date-time": _is_moment,
    "duration": lambda text: bool(_DURATION.fullmatch(text)),
    "email": lambda text: bool(_EMAIL.fullmatch(text)),
    "hostname": lambda text: len(text) < 256 and bool(_HOST.fullmatch(text)),
    "ipv4": lambda text: ":" not in text and address_or_none(text) is not None,
    "ipv6": lambda text: ":" in text and address_or_none(text) is not None,
    "mac": lambda text: bool(_MAC.fullmatch(text)),
    "uri": _is_uri,
    "uuid": lambda text: bool(_UUID.fullmatch(text)),
}
