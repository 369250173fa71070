"""Applies a rule's filters to a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.gateway.matching import escaped_path, prefix_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.matching import Match, Request

_Headers = tuple[tuple[str, str], ...]
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class Redirect(NamedTuple):
    """The response of a RequestRedirect filter."""

    status: int
    location: str


def apply_filters(match: Match, request: Request) -> Request | Redirect:
    """Return the request for the backend, or the redirect that replaces it."""
    _, mark, query = request.target.partition("?")
    host, path, headers = request.host, request.path, request.headers
    for each in items(match.rule, "filters"):
        if (modifier := each.get("requestHeaderModifier")) is not None:
            headers = _modified(headers, modifier)
        elif (rewrite := each.get("urlRewrite")) is not None:
            path = _new_path(rewrite, match, path)
            if "hostname" in rewrite:
                host = rewrite["hostname"]
                headers = _modified(headers, {"set": [{"name": "Host", "value": host}]})
        elif (redirect := each.get("requestRedirect")) is not None:
            scheme = redirect.get("scheme") or match.listener.protocol.lower()
            implied = _DEFAULT_PORTS[scheme] if "scheme" in redirect else request.port
            port = redirect.get("port", implied)
            origin = f"{scheme}://{redirect.get('hostname', host)}"
            origin += "" if port == _DEFAULT_PORTS[scheme] else f":{port}"
            location = origin + _new_path(redirect, match, path) + mark + query
            return Redirect(redirect.get("statusCode", 302), location)
    return request._replace(host=host, target=path + mark + query, headers=headers)


def _new_path(settings: Object, match: Match, path: str) -> str:
    modifier = settings.get("path") or {}
    if "replaceFullPath" in modifier:
        path = modifier["replaceFullPath"]
    elif "replacePrefixMatch" in modifier:
        path = modifier["replacePrefixMatch"].rstrip("/") + path[len(prefix_of(match.match)) :]
    # A replacement is any text, but must not break the request line or a header.
    return "/" + escaped_path(path.removeprefix("/"))


def _modified(headers: _Headers, modifier: Object) -> _Headers:
    # Header names ignore case, and only the first entry for each counts.
    found = [*headers]
    for action in ("set", "add"):
        entries = {each["name"].lower(): each for each in reversed(items(modifier, action))}
        for name, entry in reversed(entries.items()):
            kept = [value for key, value in found if key.lower() == name and action == "add"]
            found = [each for each in found if each[0].lower() != name]
            found.append((entry["name"], ",".join((*kept, entry["value"]))))
    removed = {name.lower() for name in items(modifier, "remove")}
    return tuple(each for each in found if each[0].lower() not in removed)
