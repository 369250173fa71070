"""Applies the filters of a rule, and of the chosen backend, to a request and its response.

A request passes the rule's filters in their order, and then those of its backend.  A mirror copies
the request as it is at that point.  The response travels back, so the rule has the last word on its
headers.  ``backend_index`` is the position in ``backendRefs``, or None if no backend is chosen.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.matching import escaped_path, header_values, prefix_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.matching import Match, Request
    from podwire.emulator.kube.gateway.mirrors import Mirror

_Headers = tuple[tuple[str, str], ...]
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_DEFAULT_REDIRECT_STATUS: Final = 302


class Redirect(NamedTuple):
    """The response of a RequestRedirect filter."""

    status: int
    location: str


def apply_filters(
    match: Match, request: Request, backend_index: int | None = None
) -> Request | Redirect:
    """Return the request for the backend, or the redirect that replaces it.

    The path is normalized even if there are no filters, and the query never changes.
    """
    return _apply(_chain(match.rule, backend_index), match, request)


def mirrored_requests(
    match: Match, request: Request, backend_index: int | None
) -> Iterator[tuple[Mirror, Request]]:
    """Yield the mirrors that a request passes, each with its copy; a redirect ends the passage."""
    filters = _chain(match.rule, backend_index)
    for mirror in match.mirrors:
        position = mirror.place.filter_index
        if mirror.place.backend_index is not None:
            if mirror.place.backend_index != backend_index:
                continue
            position += len(items(match.rule, "filters"))
        copy = _apply(filters[:position], match, request)
        if not isinstance(copy, Redirect):
            yield mirror, copy


def response_headers(rule: Object, backend_index: int | None, headers: _Headers) -> _Headers:
    """Return the headers of any response to a rule's request, after its ResponseHeaderModifiers."""
    for each_filter in reversed(_chain(rule, backend_index)):
        if (modifier := each_filter.get("responseHeaderModifier")) is not None:
            # Several values of Set-Cookie cannot share a line.
            headers = _modified_headers(headers, modifier, joins_values=False)
    return headers


def is_redirected(rule: Object, backend_index: int) -> bool:
    """Return whether a redirect replaces all requests to one of a rule's backends."""
    return any(dig(each, "requestRedirect") is not None for each in _chain(rule, backend_index))


def _chain(rule: Object, backend_index: int | None) -> list[Object]:
    """Return the filters that a request passes, in their order."""
    if backend_index is None:
        return items(rule, "filters")
    return [*items(rule, "filters"), *items(rule["backendRefs"][backend_index], "filters")]


def _apply(filters: Sequence[Object], match: Match, request: Request) -> Request | Redirect:
    _, question_mark, parameters = request.target.partition("?")
    query = question_mark + parameters
    host, path, headers = request.host, request.path, request.headers
    for rule_filter in filters:
        if (modifier := rule_filter.get("requestHeaderModifier")) is not None:
            headers = _modified_headers(headers, modifier, joins_values=True)
        elif (rewrite := rule_filter.get("urlRewrite")) is not None:
            path = _new_path(rewrite, match, path, request.path)
            if "hostname" in rewrite:
                host = rewrite["hostname"]
                headers = (*_without_header(headers, "Host"), ("Host", host))
        elif (redirect := rule_filter.get("requestRedirect")) is not None:
            origin = _redirect_origin(redirect, match, host, request.port)
            location = origin + _new_path(redirect, match, path, request.path) + query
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


def _new_path(settings: Object, match: Match, path: str, matched_path: str) -> str:
    """Return the path after a rewrite or a redirect; an earlier one may have changed ``path``."""
    modifier = settings.get("path") or {}
    if "replaceFullPath" in modifier:
        path = modifier["replaceFullPath"]
    elif "replacePrefixMatch" in modifier:
        after_prefix = matched_path[len(prefix_of(match.match)) :]
        path = modifier["replacePrefixMatch"].rstrip("/") + after_prefix
    # A replacement is any text, but must not break the request line or a header.
    return "/" + escaped_path(path.removeprefix("/"))


def _modified_headers(headers: _Headers, modifier: Object, *, joins_values: bool) -> _Headers:
    """Return the headers after the ``set``, ``add`` and ``remove`` of a header modifier."""
    for entry in _first_of_each_name(items(modifier, "set")):
        name = entry["name"]
        headers = (*_without_header(headers, name), (name, entry["value"]))
    for entry in _first_of_each_name(items(modifier, "add")):
        name = entry["name"]
        if joins_values:
            joined = ",".join([*header_values(headers, name), entry["value"]])
            headers = (*_without_header(headers, name), (name, joined))
        else:
            headers = (*headers, (name, entry["value"]))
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
