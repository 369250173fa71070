"""Parses what a request is about: a verb, and a resource or one of its objects.

Authorization, routing and a machine's hub all use the result, so they cannot disagree.

Source: k8s.io/apiserver pkg/endpoints/request/requestinfo.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.query import decode

if TYPE_CHECKING:
    from multidict import MultiMapping

_VERBS: Final = {
    "POST": "create",
    "GET": "get",
    "HEAD": "get",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
# Old paths that begin with their verb: ``/api/v1/watch/pods``.
_VERBS_IN_PATHS: Final = ("proxy", "watch")
# What follows a namespace's name and is no resource in it.
_OF_NAMESPACES: Final = ("status", "finalize")


class Route(NamedTuple):
    """A request's verb and target.

    ``namespace`` is "" for a cluster-wide request, and ``name`` is "" for a collection.
    """

    verb: str
    group: str
    version: str
    resource: str
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    # The segments that follow, which only a proxy accepts.
    rest: tuple[str, ...] = ()
    # Of a request for a collection.
    field_selector: str = ""


class _Scope(NamedTuple):
    """The list options that decide on permissions, which are checked before the other options."""

    watch: bool = False
    field_selector: str = ""


def route_of(method: str, path: str, query: MultiMapping[str]) -> Route | None:
    """Return what a request is about, or None if its path names no resource."""
    match [part for part in path.split("/") if part]:
        case ["api", version, *rest] if rest:
            group = ""
        case ["apis", group, version, *rest] if rest:
            pass
        case _:
            return None
    verb, namespace = _VERBS.get(method, ""), ""
    if rest[0] in _VERBS_IN_PATHS and len(rest) > 1:
        verb, *rest = rest
    if rest[0] == "namespaces" and len(rest) > 2 and rest[2] not in _OF_NAMESPACES:
        namespace, rest = rest[1], rest[2:]
    if verb == "proxy":
        rest.insert(2, "proxy")
    resource, name, subresource = (*rest, "", "")[:3]
    if name:
        return Route(verb, group, version, resource, namespace, name, subresource, tuple(rest[3:]))
    scope = decode(_Scope, query)
    if verb == "get":
        verb = "watch" if scope.watch else "list"
    elif verb == "delete":
        verb = "deletecollection"
    return Route(verb, group, version, resource, namespace, field_selector=scope.field_selector)
