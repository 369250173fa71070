"""The authorization attributes of a request: a verb on a resource or on a path.

Source: k8s.io/apiserver pkg/endpoints/request/requestinfo.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.status import StatusError, forbidden

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.apiserver.config import UserInfo

_VERBS: Final = {
    "POST": "create",
    "GET": "get",
    "HEAD": "get",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
# Old paths that begin with what to do: ``/api/v1/watch/pods``.
_VERBS_IN_PATHS: Final = ("proxy", "watch")
# What follows a namespace's name and is no resource in it.
_OF_NAMESPACES: Final = ("status", "finalize")
# In messages, so that no browser takes a name for a tag.
_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


class Attributes(NamedTuple):
    """``path`` is set for what is no resource, all others for a resource."""

    verb: str
    group: str = ""
    resource: str = ""
    subresource: str = ""
    name: str = ""
    namespace: str = ""
    path: str = ""
    # The field selector of a list or watch.
    fields: str = ""

    @property
    def full_resource(self) -> str:
        """``pods/log``, as rules name it."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource

    @property
    def what(self) -> str:
        """The end of "User x cannot …"."""
        if self.path:
            return f'{self.verb} path "{self.path}"'
        where = f'in the namespace "{self.namespace}"' if self.namespace else "at the cluster scope"
        return f'{self.verb} resource "{self.full_resource}" in API group "{self.group}" {where}'


def attributes_of(method: str, path: str, query: Mapping[str, str]) -> Attributes:
    """The attributes of an HTTP request."""
    parts = [part for part in path.split("/") if part]
    fixed = {"api": 2, "apis": 3}.get(parts[0] if parts else "", 0)
    if not fixed or len(parts) <= fixed:
        return Attributes(method.lower(), path=path)
    group = parts[1] if fixed == 3 else ""
    rest, verb = parts[fixed:], _VERBS.get(method, "")
    in_path = rest[0] in _VERBS_IN_PATHS and len(rest) > 1
    if in_path:
        verb, *rest = rest
    namespace = ""
    if rest[0] == "namespaces" and len(rest) > 1:
        namespace = rest[1]
        if len(rest) > 2 and rest[2] not in _OF_NAMESPACES:
            rest = rest[2:]
    resource, name, subresource = (*rest, "", "")[:3]
    if verb == "proxy":
        subresource = ""
    if name:
        return Attributes(verb, group, resource, subresource, name, namespace)
    selector = ""
    if verb == "get":
        verb = "watch" if query.get("watch") in ("true", "1") else "list"
    if verb in ("list", "watch"):
        selector = query.get("fieldSelector") or ""
        name = selected(selector, "metadata.name")
    elif verb == "delete":
        verb = "deletecollection"
    return Attributes(verb, group, resource, subresource, name, namespace, fields=selector)


def selected(selector: str, field: str) -> str:
    """The value that a field selector requires of a field, "" if it allows several."""
    for term in selector.split(","):
        key, equals, value = term.partition("=")
        if equals and key.strip() == field:
            return value.removeprefix("=").strip()
    return ""


def forbidden_error(user: UserInfo, attributes: Attributes, reason: str = "") -> StatusError:
    """403 with upstream's words (responsewriters/errors.go)."""
    text = f'User "{user.name}" cannot {attributes.what}'.translate(_ESCAPES)
    if reason:
        text += f": {reason}"
    if attributes.path:
        return StatusError(403, "Forbidden", f"forbidden: {text}", {})
    return forbidden(attributes.resource, attributes.group, attributes.name, text)
