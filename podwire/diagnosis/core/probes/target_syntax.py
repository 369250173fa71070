"""Parses the argument TO of ``podwire trace``: a URL, ``KIND/NAME`` or ``NAME[:PORT]``."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlsplit

from podwire.diagnosis.core.model.attempt import Destination
from podwire.diagnosis.core.servers.redirects import DEFAULT_PORTS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.resource import INGRESSES
from podwire.emulator.kube.gateway.kinds import GATEWAYS, ROUTES
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource

# The kinds that stand for HTTP requests, by their names.
_ROUTING: Final = {
    **dict.fromkeys(("ingress", "ingresses", "ing"), INGRESSES),
    **dict.fromkeys(("gateway", "gateways", "gtw"), GATEWAYS),
    **dict.fromkeys(("httproute", "httproutes"), ROUTES),
}
# A host name that is safe in an HTTP header and in a DNS question.
HOST_NAME: Final = re.compile(r"(?=.{1,253}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)
# An IPv6 address that is followed by %DEVICE, also in brackets or in a URL.
SCOPED_ADDRESS: Final = re.compile(r"(\w+://\[|\[)?[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*%", re.IGNORECASE)


def routing_kind_of(reference: str) -> Resource | None:
    """Return the kind of ``KIND[.GROUP]/NAME`` if it stands for HTTP requests, otherwise None."""
    kind, slash, _ = reference.partition("/")
    if not slash:
        return None
    return _ROUTING.get(kind.lower().partition(".")[0])


def split_port(label: str) -> tuple[str, str, str]:
    """Return a target's name, ":" or "", and port; an IPv6 address needs brackets for a port."""
    if label.startswith("["):
        name, bracket, rest = label[1:].partition("]")
        colon, port = rest[:1], rest[1:]
        is_ipv6 = ":" in name and address_or_none(name) is not None
        if bracket and is_ipv6 and colon in ("", ":"):
            return name, colon, port
    elif label.count(":") < 2:
        return label.partition(":")
    elif address_or_none(label) is not None:
        return label, "", ""
    raise UsageError(f"TO: {label!r} is not an IPv6 address such as fd00::1 or [fd00::1]:80")


def parse_url(text: str) -> Destination:
    """Parse an HTTP or HTTPS URL, or raise UsageError."""
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError as error:
        raise UsageError(f"TO: {text!r} is not a valid URL: {error}") from None
    if parts.scheme not in DEFAULT_PORTS:
        raise UsageError(f"TO: {text!r} is not an http or https URL; use HOST:PORT")
    host = parts.hostname or ""
    if not (HOST_NAME.fullmatch(host) or address_or_none(host)) or port == 0 or "@" in parts.netloc:
        raise UsageError(f"TO: {text!r} is not a URL of the form {parts.scheme}://HOST[:PORT]/PATH")
    path = parts.path or "/"
    if parts.query:
        path += f"?{parts.query}"
    return Destination(
        label=text,
        host=host,
        port=port or DEFAULT_PORTS[parts.scheme],
        protocol="tcp",
        scheme=parts.scheme,
        path=quote(path, safe="%/?&=:;,+@!$'()*", errors="replace"),
    )
