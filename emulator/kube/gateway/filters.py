"""Applies a rule's filters to a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.gateway.matching import escaped_path, header_values, prefix_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.matching import Match, Request

_Headers = tuple[tuple[str, str], ...]
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_DEFAULT_REDIRECT_STATUS: Final = 302


class Redirect(NamedTuple):
    """The response of a RequestRedirect filter."""

    status: int
    location: str


def apply_filters(match: Match, request: Request) -> Request | Redirect:
    """Return the request for the backend, or the redirect that replaces it.

    The filters of the matched rule apply in their order.  The path is normalized even if there are
    none, and the query never changes.
    """
    _, question_mark, parameters = request.target.partition("?")
    query = question_mark + parameters
    host, path, headers = request.host, request.path, request.headers
    for rule_filter in items(match.rule, "filters"):
        if (modifier := rule_filter.get("requestHeaderModifier")) is not None:
            headers = _modified_headers(headers, modifier)
        elif (rewrite := rule_filter.get("urlRewrite")) is not None:
            path = _new_path(rewrite, match, path)
            if "hostname" in rewrite:
                host = rewrite["hostname"]
                headers = (*_without_header(headers, "Host"), ("Host", host))
        elif (redirect := rule_filter.get("requestRedirect")) is not None:
            origin = _redirect_origin(redirect, match, host, request.port)
            location = origin + _new_path(redirect, match, path) + query
            return Redirect(redirect.get("statusCode", _DEFAULT_REDIRECT_STATUS), location)
    return request._replace(host=host, target=path + query, headers=headers)


def _redirect_origin(redirect: Object, match: Match, host: str, port: int) -> str:
    """Return the scheme, host and port of a redirect, which default to those of the request."""
    scheme = redirect.get("scheme") or match.listener.protocol.lower()
    host = redirect.get("hostname", host)
    if "port" in redirect:
        port = redirect["port"]
    elif "scheme" in redirect:
        port = _DEFAULT_PORTS[scheme]
    if port == _DEFAULT_PORTS[scheme]:
        return f"{scheme}://{host}"
    return f"{scheme}://{host}:{port}"


def _new_path(settings: Object, match: Match, path: str) -> str:
    """Return the path after a rewrite or a redirect with these settings."""
    modifier = settings.get("path") or {}
    if "replaceFullPath" in modifier:
        path = modifier["replaceFullPath"]
    elif "replacePrefixMatch" in modifier:
        after_prefix = path[len(prefix_of(match.match)) :]
        path = modifier["replacePrefixMatch"].rstrip("/") + after_prefix
    # A replacement is any text, but must not break the request line or a header.
    return "/" + escaped_path(path.removeprefix("/"))


def _modified_headers(headers: _Headers, modifier: Object) -> _Headers:
    """Return the headers after the ``set``, ``add`` and ``remove`` of a RequestHeaderModifier."""
    for entry in _first_of_each_name(items(modifier, "set")):
        name = entry["name"]
        headers = (*_without_header(headers, name), (name, entry["value"]))
    for entry in _first_of_each_name(items(modifier, "add")):
        name = entry["name"]
        joined = ",".join([*header_values(headers, name), entry["value"]])
        headers = (*_without_header(headers, name), (name, joined))
    for name in items(modifier, "remove"):
        headers = _without_header(headers, name)
    return headers


def _first_of_each_name(entries: list[Object]) -> Iterable[Object]:
    """Return the entries that count: the first for each header name, whatever its case."""
    by_name = {entry["name"].lower(): entry for entry in reversed(entries)}
    return reversed(by_name.values())


def _without_header(headers: _Headers, name: str) -> _Headers:
    name = name.lower()
    return tuple((key, value) for key, value in headers if key.lower() != name)
